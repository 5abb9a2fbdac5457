// Not run: the same for CommonJS.

import ottla = require('ottla')
import test = require('ottla/node-test')

export const kafka: ottla.Broker = test.useKafka()
export const mocked = [new ottla.KafkaError('down', { outcome: 'unknown' }), new ottla.SchemaError(ottla.version, { reason: 'network' })]
