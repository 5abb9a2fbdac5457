import * as ottla from './index.js'

export * from './index.js'

declare const all: Pick<typeof ottla, 'Broker' | 'KafkaError'>
export default all
