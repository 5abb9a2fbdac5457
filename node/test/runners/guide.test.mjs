// Runs the examples of docs/client/node.md and node/README.md as programs.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { after, describe, test } from 'node:test'
import { promisify } from 'node:util'

import { Admin, Broker } from 'ottla'

const kafka = await Broker.start({ topics: { orders: 1, invoices: 1, events: 2, uploads: 1, signups: 1, 'signups.dead': 1 } })
after(() => kafka.close())

const env = { ...process.env, KAFKA_BROKERS: kafka.bootstrap, PORT: '0' }
const run = (name) => promisify(execFile)(process.execPath, [name], { env, timeout: 60_000, killSignal: 'SIGKILL' })
const firstOutput = async (program) => (await Promise.race([once(program.child.stdout, 'data'), program]))[0]

describe('the examples', { concurrency: true }, () => {
  test('the first ones print their record', async () => {
    assert.equal((await run('hello.mjs')).stdout, 'en: hello\n')
    assert.equal((await run('readme.mjs')).stdout, 'order 7 is paid\n')
  })

  test('the loader stores all records', async () => {
    await run('load.mjs')
    assert.equal((await kafka.records('events')).length, 10_000)
  })

  test('the queue retries a job and writes dead letters', async () => {
    const admin = new Admin(kafka)
    await admin.upgradeFeature({ feature: 'share.version', level: 2 })
    await admin.createTopic({ topic: 'dlq.uploads', configs: { 'errors.deadletterqueue.group.enable': true } })
    const configs = { 'share.auto.offset.reset': 'earliest', 'errors.deadletterqueue.topic.name': 'dlq.uploads' }
    await admin.alterConfigs({ resource: { group: 'scanners' }, configs })
    await admin.close()
    for (const value of ['{', '{"path": ""}', '{"path": "/dev/null"}']) await kafka.produce('uploads', value)
    const program = run('queue.mjs')
    assert.equal(await firstOutput(program), '0\n')
    await kafka.records('dlq.uploads', { count: 2 })
    program.child.kill('SIGTERM')
    await program
  })

  test('the pool writes a dead letter and commits on SIGTERM', async () => {
    for (const value of ['{', '{"name": "Ada"}']) await kafka.produce('signups', { key: 'a', value })
    const program = run('pool.mjs')
    assert.equal(await firstOutput(program), 'welcome, Ada\n')
    program.child.kill('SIGTERM')
    await program
    assert.deepEqual([(await kafka.groups()).mailing.offsets[0].offset, (await kafka.records('signups.dead')).length], [2, 1])
  })

  test('an order passes the service and both workers, which then shut down cleanly', async () => {
    const programs = ['service.mjs', 'worker.mjs', 'invoices.mjs'].map(run)
    const [listening, shipping] = programs.slice(0, 2).map(firstOutput)
    const port = (await listening).match(/\d+/)[0]
    const response = await fetch(`http://127.0.0.1:${port}/7`, { method: 'POST', body: 'Ada' })
    assert.deepEqual(await response.json(), { partition: 0, offset: 0 })
    assert.equal(await shipping, 'shipping order 7 to Ada\n')
    const [invoice] = await kafka.records('invoices', { count: 1, state: 'committed' })
    assert.equal(String(invoice.value), 'invoice for Ada')
    for (const { child } of programs) child.kill('SIGTERM')
    await Promise.all(programs)
    const { billing, shipping: shippers } = await kafka.groups()
    assert.deepEqual([billing, shippers].map(({ state, offsets }) => [state, offsets[0].offset]), [['Empty', 1], ['Empty', 1]])
  })
})
