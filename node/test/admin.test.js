// The admin operations that the shared scenarios do not cover, and their JavaScript names.

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { test } = require('node:test')

const { Admin } = require('../index.js')
const { setup } = require('./setup.js')

const read = (path) => readFileSync(join(__dirname, path), 'utf8')
const found = (text, pattern) => Array.from(text.matchAll(pattern), ([, name]) => name.replace(/[._]([a-z])/g, (_, letter) => letter.toUpperCase())).sort()

test('every operation of the Rust client has a typed method', () => {
  const operations = found(read('../../crates/client/src/admin.rs'), /^ {4}"(\w+)" \w+,$/gm)
  const methods = Object.getOwnPropertyNames(Admin.prototype).filter((name) => !['constructor', 'metrics', 'status', 'close'].includes(name))
  assert.deepEqual(methods.sort(), operations)
  assert.deepEqual(found(read('../client/admin.d.ts'), /^ {2}(\w+)\(\s*request/gm), operations)
})

test('every setting of the Rust client has a type', () => {
  const table = read('../../core/client/src/config/table.rs')
  const [ignored] = table.match(/^const IGNORED:[^;]+;/m)
  const settings = found(table.replace(ignored, ''), /^ +"(?:all|producer|consumer)" "([a-z.]+)"/gm)
  const typed = [...found(read('../client/options.d.ts'), /^ {2}(\w+)\?:/gm), 'bootstrapServers']
  assert.ok(settings.includes('lingerMs'))
  assert.deepEqual(settings.filter((name) => !typed.includes(name)), [])
  // An editor should not suggest a setting without an effect. Its type is the signature for names with a dot.
  assert.match(read('../client/options.d.ts'), /^ {2}\[kafkaName: `\$\{string\}\.\$\{string\}`\]/m)
  assert.deepEqual(found(ignored, /^ +"\w+" "([^."]+)"/gm), [])
})

test('fields are in camel case, and config names are unchanged', async (t) => {
  const { admin } = await setup(t, [])
  await admin.createTopic({ topic: 'checked', validateOnly: true })
  await admin.createTopic({ topic: 't', replicationFactor: 1, partitions: undefined, configs: { 'retention.ms': 86_400_000 } })
  assert.deepEqual((await admin.listTopics()).map(({ name }) => name), ['t'])
  const configs = await admin.describeConfigs({ resource: { topic: 't' } })
  const expected = { name: 'retention.ms', value: '86400000', source: 'topic', readOnly: false, sensitive: false }
  assert.deepEqual(configs.find(({ name }) => name === 'retention.ms'), expected)
  assert.equal(typeof (await admin.describeCluster()).clusterId, 'string')
  assert.deepEqual(await admin.listOffsets({ topic: 't', at: { timestamp: new Date() } }), [{ topic: 't', partition: 0, offset: -1 }])
  assert.deepEqual(await admin.electLeaders(), [])
  await admin.reassignPartition({ topic: 't', partition: 0, replicas: [1] })
})

test('transactions can be inspected, aborted and fenced', async (t) => {
  const { admin, producer } = await setup(t)
  const transaction = await producer({ transactionalId: 'x' }).begin()
  await transaction.send('t', 'v')
  const partition = { topic: 't', partition: 0 }
  const [{ producerId, producerEpoch, transactionStartOffset }] = await admin.describeProducers(partition)
  assert.equal(transactionStartOffset, 0)
  assert.deepEqual(await admin.listTransactions(), [{ transactionalId: 'x', producerId, state: 'Ongoing' }])
  assert.deepEqual((await admin.describeTransaction({ transactionalId: 'x' })).partitions, [partition])
  await admin.abortTransaction({ ...partition, producerId, producerEpoch, coordinatorEpoch: 0 })
  assert.equal((await admin.describeProducers(partition))[0].transactionStartOffset, null)
  await admin.fenceProducer({ transactionalId: 'x' })
  await assert.rejects(transaction.commit(), { code: 'PRODUCER_FENCED' })
})

test('a signal and close end the calls that are waiting', async (t) => {
  const { admin, kafka } = await setup(t)
  await kafka.stop()
  await assert.rejects(admin.listTopics({}, { signal: AbortSignal.timeout(10) }), { name: 'TimeoutError' })
  await Promise.all([assert.rejects(admin.listTopics(), { kind: 'stopped' }), admin.close()])
  await assert.rejects(admin.listTopics(), { kind: 'stopped' })
})

test('wrong arguments get errors with JavaScript names', async (t) => {
  const { admin } = await setup(t)
  await assert.rejects(admin.deleteTopic('t'), { name: 'TypeError', message: /^request must be an object/ })
  await assert.rejects(admin.createTopic({ topic: 'u', numPartitions: 3 }), { kind: 'invalid', message: /createTopic: unknown field `numPartitions`.*`replicationFactor`/ })
  await assert.rejects(admin.createTopic({ topic: 'u', partitions: Number.NaN }), { message: /^request\.partitions must be/ })
})
