import * as ottla from './index.js'

export * from './index.js'

declare const all: Pick<typeof ottla, 'Admin' | 'Broker' | 'Consumer' | 'KafkaError' | 'Producer' | 'Schema' | 'SchemaError' | 'SchemaRegistry' | 'ShareConsumer'>
export default all
