import ottla from './index.js'

export const { Broker, KafkaError } = ottla
export default ottla
