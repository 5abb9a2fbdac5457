// Marks and `process`: whatever the handlers do, no commit passes a record that is not done. Also the
// calls that programs of other clients depend on.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')

const { numbers, setup } = require('./setup.js')

const T0 = { topic: 't', partition: 0 }

const keyed = (producer, keys) => producer().sendAll('t', Array.from(keys, (key, index) => ({ key, value: String(index) })))

function signal() {
  let resolve
  return Object.assign(new Promise((it) => { resolve = it }), { resolve })
}

test('commits stop at the first record that is not marked', async (t) => {
  const { consumer, fill, committed } = await setup(t)
  await fill(5)
  const c = consumer({ enableAutoOffsetStore: false })
  const records = await c.poll()
  for (const [offset, expected] of [[1, 0], [0, 2], [4, 2], [2, 3]]) {
    c.markDone(records[offset])
    await c.commit()
    assert.deepEqual(await committed(), [expected])
  }
  await c.close()
  assert.deepEqual(await committed(), [3])
})

test('handlers run at once and keep the order of each key', async (t) => {
  const { consumer, producer, committed } = await setup(t)
  await keyed(producer, 'abcdefgh'.repeat(20))
  const [c, running, seen] = [consumer(), new Set(), []]
  let most = 0
  await c.process(async ({ key, offset }) => {
    assert.ok(!running.has(String(key)) && (offset < 8 || seen.includes(offset - 8)))
    most = Math.max(most, running.add(String(key)).size)
    await sleep(offset % 3)
    running.delete(String(key))
    if (seen.push(offset) === 160) c.stop()
  }, { concurrency: 5 })
  await c.close()
  assert.deepEqual([most, new Set(seen).size, await committed()], [5, 160, [160]])
})

test('handlers that never wait let timers run', async (t) => {
  const { consumer, fill } = await setup(t)
  await fill(2000)
  const c = consumer()
  let count = 0
  await c.process(() => {
    if (count++ === 0) setTimeout(() => c.stop(), 1)
    for (const end = performance.now() + 1; performance.now() < end; );
  })
  assert.ok(count < 1000, `${count} handlers ran before the timer`)
})

test('a failure drains, rejects and is not committed', async (t) => {
  const { consumer, producer, committed } = await setup(t)
  await keyed(producer, 'abcbd')
  const [c, seen] = [consumer(), []]
  const handle = ({ offset }) => assert.notEqual(seen[seen.push(offset) - 1], 1)
  await assert.rejects(c.process(handle, { retries: 2, backoff: 1 }), assert.AssertionError)
  assert.deepEqual(seen.sort(), [0, 1, 1, 1, 2, 4])
  await c.close()
  assert.deepEqual(await committed(), [1])
})

test('a record is committed only if its dead letter is stored', async (t) => {
  const { kafka, consumer, producer, committed } = await setup(t, ['t', 'dead'])
  await keyed(producer, 'aaa')
  const c = consumer()
  const handle = ({ offset }) => (offset === 1 ? Promise.reject(new Error('bad')) : offset === 2 && c.stop())
  await kafka.refuse('Produce', 'TOPIC_AUTHORIZATION_FAILED', { topic: 'dead', times: 1 })
  await assert.rejects(c.process(handle, { deadLetter: 'dead' }), { code: 'TOPIC_AUTHORIZATION_FAILED' })
  await c.commit()
  assert.deepEqual(await committed(), [1])
  await c.process(handle, { deadLetter: 'dead' })
  await c.close()
  const [letter, ...others] = await kafka.records('dead')
  assert.deepEqual([String(letter.key), String(letter.value), others, await committed()], ['a', '1', [], [3]])
  assert.match(JSON.stringify(letter.headers), /__dlq.errors.offset/)
})

test('a stuck handler holds the commit, and close does not wait for it', async (t) => {
  const { consumer, producer, committed } = await setup(t)
  await keyed(producer, numbers(100))
  const [c, others, stuck] = [consumer(), signal(), signal()]
  let count = 0
  const running = c.process(({ offset }) => (offset === 10 ? stuck : ++count === 99 && others.resolve()))
  await others
  await c.close({ timeout: 1_000 })
  await running
  assert.deepEqual(await committed(), [10])
})

test('a handler that times out is aborted and has failed', async (t) => {
  const { consumer, fill, committed } = await setup(t)
  await fill(1)
  const [c, signals, errors] = [consumer(), [], []]
  const hang = (_, attempt) => signals.push(attempt.signal) && signal()
  await c.process(hang, { timeout: 20, retries: 1, backoff: 0, deadLetter: (_, error) => errors.push(error.name) && c.stop() })
  await c.close()
  assert.deepEqual([signals.map(({ aborted }) => aborted), errors, await committed()], [[true, true], ['TimeoutError'], [1]])
})

test('a temporary failure makes no dead letter', async (t) => {
  const { consumer, fill, committed } = await setup(t)
  await fill(1)
  const c = consumer()
  let attempts = 0
  const handle = () => (++attempts < 4 ? Promise.reject(new Error('no customer', { cause: { recovery: 'retry' } })) : c.stop())
  await c.process(handle, { backoff: 0, deadLetter: () => assert.fail('a dead letter') })
  await c.close()
  assert.deepEqual(await committed(), [1])
})

test('a record is not done until all returned deliveries succeed', async (t) => {
  const { kafka, consumer, producer, fill, committed } = await setup(t, ['t', 'out', 'denied'])
  await fill(1)
  await kafka.refuse('Produce', 'TOPIC_AUTHORIZATION_FAILED', { topic: 'denied' })
  const [c, p] = [consumer(), producer()]
  await assert.rejects(c.process(() => c.stop() ?? [p.send('out', 'v'), p.send('denied', 'v')]), { code: 'TOPIC_AUTHORIZATION_FAILED' })
  await c.close()
  assert.deepEqual((await committed()).filter(Boolean), [])
})

test('a dead-letter topic takes a large compressed record, and must not be subscribed', async (t) => {
  const { kafka, consumer, producer } = await setup(t, ['t', 'dead'])
  const looping = consumer({ group: 'other', topics: undefined, pattern: '.*' })
  looping.stop()
  await assert.rejects(looping.process(() => {}, { deadLetter: 'dead' }), /its own dead-letter topic/)
  await producer({ compressionType: 'zstd', maxRequestSize: 2_000_000 }).send('t', Buffer.alloc(1_200_000))
  const c = consumer()
  await c.process(() => c.stop() ?? assert.fail('bad'), { deadLetter: 'dead' })
  assert.deepEqual((await kafka.records('dead')).map(({ value }) => value.length), [1_200_000])
})

for (const groupProtocol of ['classic', 'consumer']) {
  test(`rebalances of the ${groupProtocol} protocol neither repeat nor reorder records`, async (t) => {
    const { kafka, consumer, producer } = await setup(t, { t: 4 })
    const [p, seen] = [producer(), []]
    const member = (limit) => {
      const busy = [0, 0, 0, 0]
      const onRevoked = (partitions) => assert.ok(partitions.every(({ partition }) => busy[partition] === 0))
      const c = consumer({ groupProtocol, heartbeatIntervalMs: groupProtocol === 'classic' ? 20 : undefined, onRevoked })
      let count = 0
      const handle = async ({ partition, value }) => {
        busy[partition] += 1
        await sleep(Number(value) % 17)
        seen.push(Number(value))
        busy[partition] -= 1
        if (++count === limit) c.stop()
      }
      return { c, ended: c.process(handle, { concurrency: 8 }).finally(() => c.close()) }
    }
    const first = member()
    let [second, sent, hasLeft] = [undefined, 0, false]
    while (!hasLeft) {
      for (; sent < seen.length + 100; sent++) p.send('t', { key: String(sent % 30), value: String(sent) })
      if (seen.length > 0) second ??= member(50).ended.finally(() => { hasLeft = true })
      await Promise.race([first.ended, sleep(10)])
    }
    await Promise.all([second, p.flush()])
    await kafka.waitUntilCaughtUp('g')
    first.c.stop()
    await first.ended
    const byKey = (all) => all.sort((a, b) => (a % 30) - (b % 30))
    assert.deepEqual(byKey(seen), byKey(numbers(sent).map(Number)))
  })
}

test('commits carry metadata and need no wait', async (t) => {
  const { kafka, consumer, fill } = await setup(t)
  await fill(3)
  const c = consumer({ enableAutoCommit: false, topics: undefined, pattern: 't.*' })
  assert.deepEqual([await c.watermarks(T0), await c.committed(T0)], [{ start: 0, end: 3 }, null])
  await c.poll()
  await c.commit([{ ...T0, offset: 1, metadata: 'note' }])
  assert.deepEqual(await c.committed(T0), { ...T0, offset: 1, metadata: 'note' })
  c.commitNowait()
  await kafka.waitUntilCaughtUp('g')
  assert.deepEqual([c.subscription(), c.metrics().recordsConsumed], [['t'], 3])
  c.unsubscribe()
  while ((await kafka.groups()).g.members.length > 0) assert.equal(await c.poll({ timeout: 20 }), null)
})

test('a transaction commits explicit offsets, or rewinds the consumer', async (t) => {
  const { consumer, producer, fill, committed } = await setup(t)
  await fill(3)
  const [c, p] = [consumer(), producer({ transactionalId: 'x' })]
  for (const [end, expected] of [['abort', 0], ['commit', 0], ['abort', 1], ['commit', 1]]) {
    const transaction = await p.begin(c)
    const [{ offset }] = await c.poll({ maxRecords: 1 })
    assert.equal(offset, expected)
    transaction.sendOffsets([{ ...T0, offset: offset + 1 }])
    await transaction[end]()
  }
  assert.deepEqual(await committed(), [2])
})

test('a custom partitioner chooses unless the message does', async (t) => {
  const { producer } = await setup(t, { t: 3 })
  const p = producer({ partitioner: (_topic, key, count) => key.length % count })
  for (const _ of ['before the metadata', 'after it']) {
    const positions = await p.sendAll('t', [...['', 'k', 'kk', 'kkk'].map((key) => ({ key, value: 'v' })), { key: 'k', value: 'v', partition: 2 }])
    assert.deepEqual(positions.map(({ partition }) => partition), [0, 1, 2, 0, 2])
  }
  assert.deepEqual([await p.partitionCount('t'), p.metrics().recordsSent], [3, 10])
  await assert.rejects(producer({ partitioner: () => 3 }).send('t', 'v'), /partitioner/)
})

test('the admin client manages users and quotas, and batches calls', async (t) => {
  const { admin } = await setup(t)
  await admin.setScramPassword({ user: 'alice', mechanism: 'SCRAM-SHA-512', password: 'secret', iterations: 5000 })
  assert.deepEqual(await admin.listScramCredentials(), [{ user: 'alice', mechanism: 'SCRAM-SHA-512', iterations: 5000 }])
  const quota = { entity: { 'client-id': 'shop' }, quotas: { producerByteRate: 1e6 } }
  await admin.alterQuotas(quota)
  assert.deepEqual(await admin.listQuotas(), [quota])
  const created = await admin.createTopics({ topics: [{ topic: 't' }, { topic: 'new', partitions: 2 }] })
  assert.deepEqual(Object.fromEntries(created.map(({ key, error }) => [key, error?.code])), { t: 'TOPIC_ALREADY_EXISTS', new: undefined })
  await admin.alterResourceConfigs({ changes: [[{ topic: 't' }, { 'retention.ms': 5 }]] })
  const [{ value: configs }] = await admin.describeResourceConfigs({ resources: [{ topic: 't' }], names: ['retention.ms'] })
  const [{ value: end }] = await admin.listPartitionOffsets({ at: [[T0, 'latest']] })
  const [{ value: dirs }] = await admin.describeLogDirs({ brokers: [1] })
  assert.deepEqual([configs[0].value, end.offset, dirs.length, (await admin.describeQuorum()).leader], ['5', 0, 1, 1])
  assert.ok((await admin.describeFeatures()).some(({ feature, maxSupported }) => feature === 'metadata.version' && maxSupported > 0))
})
