// Runs one NestJS service on KafkaJS and on the drop-in module, and compares what it does.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { test } from 'node:test'

import { Broker } from 'ottla'

const GROUP = 'billing-server'

async function observe(scenario) {
  const kafka = await Broker.start({ topics: { orders: 2, invoices: 3, double: 1, replies: 1 } })
  const children = []
  const start = (library) => {
    const flags = library === 'ottla' ? ['--require', 'ottla/kafkajs/register'] : []
    const env = { ...process.env, KAFKA_BROKERS: kafka.bootstrap, KAFKAJS_NO_PARTITIONER_WARNING: '1' }
    const child = spawn(process.execPath, [...flags, 'nest-service.mjs'], { env, stdio: ['ignore', 'pipe', 'inherit'], timeout: 90_000, killSignal: 'SIGKILL' })
    const [lines, exited] = [createInterface(child.stdout)[Symbol.asyncIterator](), once(child, 'exit')]
    children.push(child)
    return {
      handled: (count) => Promise.all(Array.from({ length: count }, async () => {
        const [isNative, ...handled] = JSON.parse((await lines.next()).value)
        assert.equal(isNative, library === 'ottla')
        return handled
      })),
      terminate: () => child.kill('SIGTERM') && exited,
    }
  }
  const order = (partition, fields) => kafka.produce('orders', { partition, value: JSON.stringify(fields), headers: { source: 'shop' } })
  try {
    const result = await scenario({ kafka, start, order })
    const { offsets, members } = (await kafka.groups())[GROUP]
    const records = async (topic) => (await kafka.records(topic)).map(({ partition, value, headers }) => [partition, String(value), JSON.stringify(headers)]).sort()
    return { result, members, offsets: offsets.map(({ topic, partition, offset }) => [topic, partition, offset]), invoices: await records('invoices'), replies: await records('replies') }
  } finally {
    for (const child of children) child.kill('SIGKILL')
    await kafka.close()
  }
}

test('a request, a handler failure and SIGTERM', async () => {
  const scenario = (library) => async ({ kafka, start, order }) => {
    const service = start(library)
    await kafka.produce('double', { value: '21', headers: { kafka_correlationId: 'c', kafka_replyTopic: 'replies', kafka_replyPartition: '0' } })
    await kafka.records('replies', { count: 1, timeout: 60_000 })
    for (const fields of [{ id: 0 }, { id: 1, fails: true }]) await order(0, fields)
    const handled = await service.handled(3)
    await kafka.waitUntilCaughtUp(GROUP)
    await order(0, { id: 2, takes: 500 })
    return [handled, await service.handled(1), await service.terminate()]
  }
  assert.deepEqual(await observe(scenario('ottla')), await observe(scenario('kafkajs')))
})

test('a rolling switch of a group', async () => {
  const scenario = (from, to) => async ({ kafka, start, order }) => {
    const round = async (id, ...reads) => {
      await Promise.all([order(0, { id }), order(1, { id: id + 1 })])
      const handled = (await Promise.all(reads)).flat().sort()
      await kafka.waitUntilCaughtUp(GROUP)
      return handled
    }
    const old = start(from)
    const rounds = [await round(0, old.handled(2))]
    const next = start(to)
    await kafka.waitForAssignment(GROUP, { members: 2, timeout: 60_000 })
    rounds.push(await round(2, old.handled(1), next.handled(1)))
    await old.terminate()
    rounds.push(await round(4, next.handled(2)))
    await next.terminate()
    return rounds
  }
  const expected = await observe(scenario('kafkajs', 'kafkajs'))
  assert.deepEqual(await observe(scenario('kafkajs', 'ottla')), expected)
  assert.deepEqual(await observe(scenario('ottla', 'kafkajs')), expected)
})
