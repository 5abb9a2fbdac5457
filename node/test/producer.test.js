// The behavior of the producer that is specific to Node.

const assert = require('node:assert/strict')
const { test } = require('node:test')

const { Producer } = require('../index.js')
const { numbers, setup, values } = require('./setup.js')

test('sends that are not awaited keep their order under backpressure', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ bufferMemory: 4096 })
  const deliveries = numbers(5000).map((value) => p.send('t', value))
  await p.flush()
  assert.deepEqual(values(await kafka.records('t')), numbers(5000))
  assert.deepEqual((await Promise.all(deliveries)).map(({ offset }) => String(offset)), numbers(5000))
})

test('sendAll resolves to the position of each record', async (t) => {
  const { kafka, producer } = await setup(t, { t: 3 })
  const p = producer()
  const positions = await p.sendAll('t', new Set(numbers(3000).map((value) => ({ key: value, value }))))
  const stored = new Map((await kafka.records('t')).map(({ value, partition, offset }) => [String(value), { partition, offset }]))
  assert.deepEqual(positions, numbers(3000).map((value) => stored.get(value)))
  assert.deepEqual(await p.sendAll('t', []), [])
})

test('send copies bytes and strings of any size', async (t) => {
  const { kafka, producer } = await setup(t)
  const [p, bytes, large] = [producer(), new Uint8Array([0, 1, 2, 3]), '€'.repeat(100_000)]
  p.send('t', { key: bytes.subarray(2), value: bytes, headers: { a: '😀', b: undefined }, timestamp: new Date(1_700_000_000_000) })
  bytes.fill(9)
  p.send('t', large)
  p.send('t', null)
  await p.close()
  const [first, second, third] = await kafka.records('t')
  assert.deepEqual([[...first.key], [...first.value], first.timestamp], [[2, 3], [0, 1, 2, 3], 1_700_000_000_000])
  assert.deepEqual(first.headers, { a: Buffer.from('😀'), b: null })
  assert.deepEqual([String(second.value), third.value], [large, null])
})

test('awaiting a delivery ends the linger', async (t) => {
  const { producer } = await setup(t)
  const p = producer({ lingerMs: 3_600_000, deliveryTimeoutMs: 7_200_000 })
  assert.equal((await p.send('t', 'before the metadata')).offset, 0)
  const later = p.send('t', 'awaited later')
  await p.drain()
  assert.equal(p.status().partitions[0].bufferedRecords, 1)
  assert.equal((await later).offset, 1)
})

test('memory is bounded for a caller that never awaits', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ bufferMemory: 100_000, maxQueuedBytes: 100_000 })
  await p.send('t', 'first')
  await kafka.stop()
  for (let count = 0; count < 2000; count++) p.send('t', Buffer.alloc(1000))
  assert.ok(p.needsDrain)
  assert.ok(p.status().bufferedBytes < 300_000)
  await assert.rejects(p.send('t', 'seen'), { kind: 'full', recovery: 'retry', outcome: 'not-written', message: /maxQueuedBytes/ })
  await kafka.start()
  const error = await p.flush().catch((error) => error)
  assert.equal(error.kind, 'full')
  assert.equal((await kafka.records('t')).length - 1 + Number.parseInt(error.message, 10), 2000)
})

test('a caller that awaits drain loses nothing', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ bufferMemory: 100_000, maxQueuedBytes: 100_000 })
  for (let count = 0; count < 2000; count++) {
    p.send('t', Buffer.alloc(1000))
    if (p.needsDrain) await p.drain()
  }
  await p.close()
  assert.equal((await kafka.records('t')).length, 2000)
})

test('a missing topic does not delay other topics, and times out', async (t) => {
  const { producer } = await setup(t)
  const p = producer({ topicMetadataPropagationMaxMs: 3_600_000 })
  p.send('missing', 'waits')
  assert.equal((await p.send('t', 'passes')).offset, 0)
  await assert.rejects(p.flush(10), { kind: 'timed-out', message: /missing/ })
  await assert.rejects(p.close(10), { kind: 'timed-out', outcome: 'not-written', message: /^1 record was not delivered/ })
  const impatient = producer({ topicMetadataPropagationMaxMs: 3_600_000, maxBlockMs: 20 })
  await assert.rejects(impatient.sendAll('missing', ['a', 'b']), { kind: 'timed-out', outcome: 'not-written', message: /2 of 2 .*max\.block\.ms/ })
})

test('a failure that no caller sees is logged, and flush reports it once', async (t) => {
  const { producer } = await setup(t)
  let log
  const logged = new Promise((resolve) => {
    log = resolve
  })
  const p = producer({ logger: { error: log } })
  const seenLate = p.send('bad name', 'a')
  p.send('bad name', 'b')
  assert.match(await logged, /^2 records were not delivered/)
  await assert.rejects(seenLate, { kind: 'invalid' })
  await assert.rejects(p.flush(), { kind: 'invalid', message: /^1 record was not delivered/ })
  await p.flush()
})

test('sendAll has an unknown outcome if only some records fail', async (t) => {
  const { producer } = await setup(t)
  await assert.rejects(producer().sendAll('t', ['stored', Buffer.alloc(2_000_000)]), { kind: 'invalid', outcome: 'unknown', message: /^1 of 2 records/ })
})

test('an aborted wait does not recall the record or hide its failure', async (t) => {
  const { kafka, producer } = await setup(t)
  const [p, controller] = [producer(), new AbortController()]
  const waits = ['kept', Buffer.alloc(2_000_000)].map((value) => p.send('t', value, { signal: controller.signal }).catch((error) => error.name))
  controller.abort()
  assert.deepEqual(await Promise.all(waits), ['AbortError', 'AbortError'])
  await assert.rejects(p.send('t', 'never sent', { signal: controller.signal }), { name: 'AbortError' })
  await assert.rejects(p.flush(), { message: /^1 record was not delivered/ })
  assert.deepEqual(values(await kafka.records('t')), ['kept'])
})

test('close ends by its timeout and settles every delivery', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ bufferMemory: 2048 })
  await p.send('t', 'first')
  await kafka.stop()
  const results = Promise.allSettled(numbers(5).map(() => p.send('t', Buffer.alloc(1000))))
  await assert.rejects(p.close({ timeout: 20 }), { kind: 'timed-out', recovery: 'fatal' })
  assert.deepEqual((await results).map(({ reason }) => reason.kind), Array(5).fill('timed-out'))
  await p.close()
  assert.equal(p.status().state, 'closed')
  await assert.rejects(p.flush(), { kind: 'stopped' })
})

test('a transaction aborts if its work throws or any record fails', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ transactionalId: 'x' })
  let leaked
  const throws = (tx) => {
    leaked = tx
    tx.send('t', 'thrown')
    throw new RangeError('mine')
  }
  await assert.rejects(p.transaction(throws), RangeError)
  const ignoresFailure = (tx) => void tx.sendAll('t', ['partial', Buffer.alloc(2_000_000)])
  await assert.rejects(p.transaction(ignoresFailure), { kind: 'invalid', outcome: 'not-written', message: /cannot commit.*max\.request\.size/ })
  const result = await p.transaction(async (tx) => {
    await assert.rejects(leaked.send('t', 'late'), { message: /already ended/ })
    tx.send('t', 'committed')
  })
  assert.equal(result, 'committed')
  await p.close()
  assert.deepEqual(values(await kafka.records('t', { count: 1, state: 'committed' })), ['committed'])
})

test('wrong arguments get clear errors and send nothing', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer()
  for (const [call, message] of [
    [() => p.send({ topic: 't', messages: [] }), /^topic must be a string/],
    [() => p.send('t'), /^message must be/],
    [() => p.send('t', { id: 7 }), /unknown property 'id'/],
    [() => p.send('t', { key: 'k' }), /^message\.value must be/],
    [() => p.send('t', { key: 7, value: '' }), /^message\.key must be/],
    [() => p.send('t', new Float64Array(1)), /^message\.value must be/],
    [() => p.send('t', { value: '', headers: { h: 1 } }), /^message\.headers\['h'\] must be/],
    [() => p.send('t', { value: '', headers: ['h'] }), /\[name, value\] pair/],
    [() => p.send('t', { value: '', partition: -1 }), /^message\.partition must be between/],
    [() => p.send('t', { value: '', timestamp: new Date('never') }), /^message\.timestamp must be/],
    [() => p.send('t', '', { signal: true }), /AbortSignal/],
    [() => p.sendAll('t', 'abc'), /^messages must be an array/],
    [() => p.sendAll('t', ['valid', 7]), /^messages\[1\] must be/],
    [() => p.transaction([], () => {}), /^batch must be/],
    [() => p.close(-1), /at least 0/],
  ]) {
    await assert.rejects(call, { message })
  }
  await p.close()
  assert.deepEqual(await kafka.records('t'), [])
  assert.throws(() => new Producer({ brokers: [] }), { name: 'TypeError', message: /^servers must be/ })
  assert.throws(() => producer({ lingrMs: 1 }), { kind: 'invalid', message: /did you mean linger\.ms/ })
  assert.throws(() => producer({ lingerMs: 1, 'linger.ms': 2 }), { message: /twice/ })
  assert.throws(() => producer({ logger: console.log }), { message: /^options\.logger must be/ })
})

test('every flush that waits for a failed record rejects', async (t) => {
  const { kafka, producer } = await setup(t)
  await kafka.refuse('Produce', 'INVALID_RECORD')
  const p = producer()
  const request = (value) => {
    p.send('t', value)
    return p.flush().catch(({ code }) => code)
  }
  assert.deepEqual(await Promise.all(numbers(5).map(request)), Array(5).fill('INVALID_RECORD'))
  await p.flush()
})

test('headers and timestamps may have the forms of KafkaJS', async (t) => {
  const { consumer, producer } = await setup(t)
  await producer().send('t', { value: 'v', timestamp: '1700000000000', headers: { h: ['1', Buffer.from('2')], i: '3' } })
  const [{ timestamp, headerList }] = await consumer().poll()
  assert.deepEqual([timestamp, headerList.map(String)], [1_700_000_000_000, ['h,1', 'h,2', 'i,3']])
})

test('close delivers lingering records while it waits for another topic', async (t) => {
  const { kafka, producer } = await setup(t)
  const p = producer({ lingerMs: 60_000, topicMetadataPropagationMaxMs: 600_000 })
  await p.send('t', 'first')
  p.send('t', 'second')
  p.send('missing', 'v')
  await assert.rejects(p.close(500), /1 record was not delivered/)
  assert.deepEqual(values(await kafka.records('t')), ['first', 'second'])
})

test('a logger that sends to a rejecting topic does not feed on its own failures', async (t) => {
  const { producer } = await setup(t, { logs: { settings: { 'cleanup.policy': 'compact' } } })
  const lines = []
  let hasEnded = false
  await new Promise((resolve) => {
    const ship = (line) => {
      hasEnded ||= lines.push(line) === 100 || line.includes('repeats are not logged')
      if (hasEnded) resolve()
      else p.send('logs', line)
    }
    const p = producer({ logger: { warn: ship, error: ship } })
    ship('one line')
  })
  assert.ok(lines.length < 100, lines.at(-1))
})
