// The parts of the package that a project uses without a broker.

const assert = require('node:assert/strict')
const { test } = require('node:test')

const { KafkaError, SchemaError, version } = require('../index.js')

test('the package reports its version', async () => {
  assert.equal(version, require('../../package.json').version)
  assert.equal((await import('../index.mjs')).version, version)
})

test('a mock constructs errors from a message', () => {
  const fields = ({ message, kind, code, recovery, outcome }) => [message, kind, code, recovery, outcome]
  assert.deepEqual(fields(new KafkaError('down')), ['down', 'kafka', null, 'fatal', 'not-written'])
  assert.deepEqual(fields(new KafkaError('slow', { kind: 'timed-out', outcome: 'unknown' })), ['slow', 'timed-out', null, 'fatal', 'unknown'])
  assert.equal(new KafkaError().message, '')
  const { message, kind, reason } = new SchemaError('bad')
  assert.deepEqual([message, kind, reason], ['bad', 'schema', 'data'])
})
