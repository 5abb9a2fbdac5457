import ottla from './index.js'

export const { Admin, Broker, Consumer, KafkaError, Producer } = ottla
export default ottla
