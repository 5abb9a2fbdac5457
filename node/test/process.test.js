// How clients affect the process: when it exits, and in worker threads.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { once } = require('node:events')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')
const { Worker } = require('node:worker_threads')

const { setup, values } = require('./setup.js')

const program = (kafka, code) => `
  const { Admin, Consumer, Producer } = require(${JSON.stringify(require.resolve('../index.js'))})
  const servers = '${kafka.bootstrap}'
  const main = async () => { ${code} }
  main()`

const run = (kafka, code, env) => promisify(execFile)(process.execPath, ['-e', program(kafka, code)], { timeout: 60_000, env: { ...process.env, ...env } })

describe('processes', { concurrency: true }, () => {
  test('idle clients let the process exit, but only after its records are acknowledged', async (t) => {
    const { kafka } = await setup(t)
    const { stderr } = await run(kafka, `
      await new Admin(servers).listTopics()
      await new Consumer(servers, { group: 'g', topics: ['t'] }).ready()
      const producer = new Producer(servers, { lingerMs: 100 })
      producer.send('t', 'not awaited')
      producer.send('bad name', 'not awaited')`)
    assert.deepEqual(values(await kafka.records('t')), ['not awaited'])
    assert.match(stderr, /^ottla: 1 record was not delivered/)
  })

  test('waiting consumers keep the process alive and leave the libuv pool free', async (t) => {
    const { kafka } = await setup(t, ['t', 'waiting'])
    const code = `
      const consumers = [1, 2, 3].map(() => new Consumer(servers, { assign: [{ topic: 't', partition: 0 }] }))
      const polls = consumers.map((consumer) => consumer.poll())
      await require('node:fs/promises').stat('.')
      await new Producer(servers).send('waiting', '')
      console.log((await Promise.all(polls)).map(([record]) => String(record.value)).join())`
    const child = run(kafka, code, { UV_THREADPOOL_SIZE: '1' })
    await kafka.records('waiting', { count: 1 })
    await kafka.produce('t', 'v')
    assert.equal((await child).stdout, 'v,v,v\n')
  })

  test('worker threads can use clients, and be terminated while they do', async (t) => {
    const { kafka, producer } = await setup(t)
    const start = (code) => new Worker(program(kafka, code), { eval: true })
    const finished = once(start(`await new Producer(servers).send('t', 'worker')`), 'exit')
    const busy = start(`
      const producer = new Producer(servers, { transactionalId: 'x' })
      for await (const batch of new Consumer(servers, { group: 'g', topics: ['t'] }).batches()) {
        await producer.transaction(batch, (tx) => tx.send('t', 'again'))
        require('node:worker_threads').parentPort.postMessage(String(batch[0].value))
      }`)
    assert.deepEqual(await once(busy, 'message'), ['worker'])
    await busy.terminate()
    assert.deepEqual(await finished, [0])
    assert.ok((await producer().send('t', 'main')).offset > 1)
  })
})
