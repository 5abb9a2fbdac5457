import ottla from './index.js'

export const { Admin, Broker, Consumer, KafkaError, Producer, Schema, SchemaError, SchemaRegistry, ShareConsumer } = ottla
export default ottla
