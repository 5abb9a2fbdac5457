// The share consumer, pattern subscriptions and admin calls for the groups of Kafka 4.

const assert = require('node:assert/strict')
const { test } = require('node:test')

const { KafkaError } = require('../index.js')
const { setup, values } = require('./setup.js')

const T0 = { topic: 't', partition: 0 }

/** The topic `t` has three records, which the share group `g` reads from the start. */
async function withJobs(t) {
  const all = await setup(t, ['t'], { settings: { 'group.share.assignment.interval.ms': 0 } })
  await all.admin.alterShareGroupOffsets({ group: 'g', offsets: [{ ...T0, offset: 0 }] })
  await all.fill(3)
  return all
}

/** Reads `count` records, and returns each as its value and delivery count. */
async function read(queue, count, each = () => {}) {
  const all = []
  for await (const job of queue) {
    all.push(`${job.value}#${job.deliveryCount}`)
    each(job)
    if (all.length === count) break
  }
  return all.sort()
}

test('a released record returns, and accepted and rejected ones do not', async (t) => {
  const { shareConsumer, admin } = await withJobs(t)
  const queue = shareConsumer()
  const work = (job) => {
    if (job.offset === 0 && job.deliveryCount === 1) queue.release(job)
    if (job.offset === 1) queue.reject(job)
  }
  assert.deepEqual(await read(queue, 4, work), ['0#1', '0#2', '1#1', '2#1'])
  assert.deepEqual(await queue.commit(), [])
  assert.equal(await queue.poll({ timeout: 100 }), null)
  const { groupType, members } = await admin.describeGroup({ group: 'g' })
  assert.deepEqual([groupType, members[0].partitions], ['share', [T0]])
})

test('a new loop and close release the record of a loop that threw', async (t) => {
  const { shareConsumer } = await withJobs(t)
  const queue = shareConsumer()
  await assert.rejects(read(queue, 3, () => assert.fail()))
  await assert.rejects(read(queue, 4, ({ offset }) => assert.notEqual(offset, 0)))
  await queue.close()
  assert.deepEqual(await read(shareConsumer(), 1), ['0#3'])
})

test('explicit mode holds records across polls, and a commit reports failures', async (t) => {
  const { kafka, shareConsumer } = await withJobs(t)
  const queue = shareConsumer({ shareAcknowledgementMode: 'explicit' })
  const [first, second] = await queue.poll({ maxRecords: 2 })
  assert.deepEqual(values(await queue.poll()), ['2'])
  queue.renew(second)
  queue.accept(first)
  assert.throws(() => queue.accept(first), /already acknowledged/)
  assert.throws(() => queue.accept('first'), TypeError)
  assert.deepEqual(await queue.commit(), [])
  await kafka.refuse('ShareAcknowledge', 'INVALID_RECORD_STATE', { times: 1 })
  queue.accept(second)
  const [{ error, ...partition }] = await queue.commit()
  assert.deepEqual([partition, error instanceof KafkaError, error.code], [T0, true, 'INVALID_RECORD_STATE'])
})

test('stop, close and a signal end a waiting loop', async (t) => {
  const { shareConsumer } = await setup(t)
  for (const end of ['stop', 'close']) {
    const queue = shareConsumer()
    const loop = read(queue, 1)
    await queue[end]()
    assert.deepEqual(await loop, [])
  }
  await assert.rejects(shareConsumer().poll({ signal: AbortSignal.timeout(10) }), { name: 'TimeoutError' })
})

test('the admin client manages a share group', async (t) => {
  const { admin } = await withJobs(t)
  await admin.alterConfigs({ resource: { group: 'g' }, configs: { 'share.delivery.count.limit': 2 } })
  assert.deepEqual(await admin.listGroupLag({ group: 'g' }), [{ ...T0, offset: 0, lag: 3 }])
  await admin.deleteShareGroupOffsets({ group: 'g', topics: ['t'] })
  assert.deepEqual(await admin.listGroupOffsets({ group: 'g' }), [])
})

test('a consumer subscribes to a pattern', async (t) => {
  const { consumer, fill } = await setup(t)
  await fill(1)
  assert.deepEqual(values(await consumer({ topics: undefined, pattern: '[s-u]', groupProtocol: 'consumer' }).poll()), ['0'])
  assert.throws(() => consumer({ pattern: 't' }), TypeError)
})
