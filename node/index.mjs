import ottla from './index.js'

export const { Admin, Broker, Consumer, KafkaError, Producer, ShareConsumer } = ottla
export default ottla
