// `chaos`: its options, and the ways to cancel it. runners/chaos.cjs finds a violation.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { existsSync, mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { describe, test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { Worker } = require('node:worker_threads')

const { ChaosError, chaos } = require('../index.js')

/** The options for a service that never connects, and a function that resolves to its process id once it runs. */
function idleService(t) {
  const reportDir = mkdtempSync(join(tmpdir(), 'ottla-'))
  t.after(() => rmSync(reportDir, { recursive: true }))
  const file = join(reportDir, 'pid')
  const command = ['sh', '-c', 'echo $$ > "$0.new"; mv "$0.new" "$0"; exec sleep 600', file]
  async function started() {
    while (!existsSync(file)) await sleep(10, undefined, { signal: t.signal })
    return Number(readFileSync(file, 'utf8'))
  }
  return { options: { command, input: 'orders', output: 'invoices', reportDir }, started }
}

const program = (options) => `require(${JSON.stringify(require.resolve('../index.js'))}).chaos(${JSON.stringify(options)})`
const assertEnded = (pid) => assert.throws(() => process.kill(pid, 0), { code: 'ESRCH' })

describe('chaos', { concurrency: true, timeout: 60_000 }, () => {
  test('an invalid option is named', async (t) => {
    const { options } = idleService(t)
    await assert.rejects(chaos({ ...options, command: 'node billing.js' }), /^TypeError: options.command must be an array/)
    await assert.rejects(chaos({ ...options, expect: 'exactly-twice' }), /^TypeError: options.expect must be one of .*, not 'exactly-twice'/)
    await assert.rejects(chaos({ ...options, time: -1 }), /^RangeError: options.time must be/)
    await assert.rejects(chaos({ ...options, ouput: 'invoices' }), /^TypeError: options has the unknown property 'ouput'/)
  })

  test('the engine accepts every option, and without check the report is returned', async (t) => {
    const { options } = idleService(t)
    const missing = join(options.reportDir, 'missing')
    const report = await chaos({
      ...options, output: ['invoices', 'refunds'], expect: ['at-most-once', 'order'], records: missing, schema: missing, id: 'key',
      outputId: 'header.id', outputsPerInput: 1, transactionalInput: true, partitions: 1, instances: 1, stored: 'true', setup: 'true',
      time: 60_000, patience: 1500, outage: 1000, seed: 2 ** 32 - 1, plan: missing, env: { lowerCase: '1' }, check: false,
      input: ['orders', 'payments'], feed: 'true', checkCommand: 'true', ignoreField: 'key', inject: ['repeat'], dependency: 'A=127.0.0.1:1',
      scramPassword: 'secret', jobs: 1, keepGoing: true, skip: 'kill', accept: ['freeze'], config: missing, junit: `${missing}.xml`,
    })
    assert.ok(existsSync(`${missing}.xml`))
    assert.deepEqual([report.verdict, report.passed], ['undecided', false])
    assert.ok(report.summary.includes(missing), report.summary)
  })

  test('a service that exits is undecided', async (t) => {
    const error = await chaos({ ...idleService(t).options, command: ['sh', '-c', 'exit 3'], time: 10_000 }).catch((error) => error)
    assert.ok(error instanceof ChaosError)
    assert.deepEqual([error.report.verdict, error.message], ['undecided', error.report.text])
    assert.doesNotMatch(error.message, /must be/, 'the options are valid')
  })

  test('an abort rejects after the service has ended', async (t) => {
    const { options, started } = idleService(t)
    const controller = new AbortController()
    const running = chaos({ ...options, signal: controller.signal })
    const pid = await started()
    controller.abort()
    await assert.rejects(running, { name: 'AbortError' })
    assertEnded(pid)
  })

  test('an exception from onProgress cancels the test', async (t) => {
    await assert.rejects(chaos({ ...idleService(t).options, onProgress: () => assert.fail('enough') }), { message: 'enough' })
  })

  test('terminating the worker thread ends the service', async (t) => {
    const { options, started } = idleService(t)
    const worker = new Worker(program(options), { eval: true })
    const pid = await started()
    await worker.terminate()
    assertEnded(pid)
  })

  for (const [name, handler, ending] of [
    ['SIGTERM ends the service, and then the process', '', [null, 'SIGTERM']],
    ['process.exit ends the service', `process.on('SIGUSR2', () => process.exit(7));`, [7, null]],
  ]) {
    test(name, async (t) => {
      const { options, started } = idleService(t)
      const child = spawn(process.execPath, ['-e', handler + program(options)], { stdio: 'inherit' })
      const exited = once(child, 'exit')
      const pid = await started()
      child.kill(handler ? 'SIGUSR2' : 'SIGTERM')
      assert.deepEqual(await exited, ending)
      assertEnded(pid)
    })
  }
})
