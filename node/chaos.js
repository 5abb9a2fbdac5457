// `ottla chaos` as a function. chaos.d.ts documents it. The engine runs on its own thread, and a
// timer polls it.
//
// The service has its own process groups, which neither Ctrl-C nor the end of this process reaches.
// So this module ends the engine before the process exits or dies of a signal. When a worker thread
// is terminated, the native object's finalizer does that.

const { clearInterval, setInterval } = require('node:timers')
const { inspect } = require('node:util')
const { runInThisContext } = require('node:vm')

const { boolean, integerIn, isObject, milliseconds, object, optional, parameters, positive, reject, string } = require('./arguments.js')
const { callback, list, signal } = require('./client/options.js')
const native = require('./native.js')

const POLL_MS = 50
const FATAL_SIGNALS = ['SIGHUP', 'SIGINT', 'SIGTERM']
const GUARANTEES = ['at-least-once', 'at-most-once', 'exactly-once', 'order']

class ChaosError extends Error {
  constructor(report) {
    super(report.text)
    this.name = 'ChaosError'
    // Test runners would otherwise print every affected record below the message.
    Object.defineProperty(this, 'report', { value: report })
  }
}

const oneOrMore = (each) => optional((name, value) => (Array.isArray(value) ? list(each)(name, value) : [each(name, value)]))

const guarantee = (name, value) => (GUARANTEES.includes(value) ? value : reject(name, `one of '${GUARANTEES.join("', '")}'`, value))

/** Converts milliseconds to the engine's unit. */
function seconds(name, value) {
  if (!Number.isFinite(milliseconds(name, value)) || value < 0) throw new RangeError(`${name} must be finite and at least 0, not ${value}`)
  return value / 1000
}

/** Adds `process.env`, because in Jest and in worker threads it is a copy that the engine cannot see. */
function environment(name, value) {
  if (!isObject(value ?? {})) reject(name, 'an object', value)
  const variables = { ...process.env }
  for (const [key, it] of Object.entries(value ?? {})) {
    if (it !== undefined) variables[key] = string(`${name}[${inspect(key)}]`, it)
  }
  // Jest's copy does not convert what is assigned to it.
  return Object.fromEntries(Object.entries(variables).map(([key, it]) => [key, String(it)]))
}

const chaosOptions = object({
  command: list(string),
  input: oneOrMore(string),
  feed: optional(string),
  output: oneOrMore(string),
  expect: oneOrMore(guarantee),
  records: optional(string),
  schema: optional(string),
  id: optional(string),
  outputId: optional(string),
  outputsPerInput: optional(positive),
  transactionalInput: optional(boolean),
  partitions: optional(positive),
  instances: optional(positive),
  stored: optional(string),
  checkCommand: optional(string),
  ignoreField: oneOrMore(string),
  inject: oneOrMore(string),
  dependency: oneOrMore(string),
  scramPassword: optional(string),
  setup: optional(string),
  jobs: optional(positive),
  keepGoing: optional(boolean),
  skip: oneOrMore(string),
  accept: oneOrMore(string),
  config: optional(string),
  junit: optional(string),
  time: optional(seconds),
  patience: optional(seconds),
  outage: optional(seconds),
  seed: optional(integerIn(0, 2 ** 32 - 1)),
  plan: optional(string),
  reportDir: optional(string),
  env: environment,
  signal,
  onProgress: optional(callback),
  check: optional(boolean),
})

const snakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)

/** Jest discards a test file's sandbox without an event. It passes `jest` to every module that it loads. */
const isSandboxTornDown = () => typeof jest === 'object' && jest.isEnvironmentTornDown?.() === true

/** Calls `end` before the process exits or dies of a signal. Returns a function that undoes this. */
function beforeProcessEnds(end) {
  // In Jest, `process` is a copy that receives no events.
  const host = runInThisContext('process')
  const onSignal = (name) => {
    end()
    // A listener replaces the default action. `end` has removed this one.
    if (host.listenerCount(name) === 0) host.kill(host.pid, name)
  }
  const listeners = [['exit', end], ...FATAL_SIGNALS.map((name) => [name, () => onSignal(name)])]
  // These come first, because some libraries end the process only if no other listener is left.
  for (const [event, listener] of listeners) host.prependListener(event, listener)
  return () => {
    for (const [event, listener] of listeners) host.removeListener(event, listener)
  }
}

/** Resolves to the report as JSON. It settles only after the engine has ended its processes. */
function runEngine(json, { signal, onProgress }) {
  return new Promise((resolve, reject) => {
    const engine = new native.Chaos(json)
    let cancellation
    const cancel = (reason) => {
      cancellation ??= { reason }
      engine.cancel()
    }
    const abort = () => cancel(signal.reason)
    const end = () => {
      clearInterval(timer)
      signal?.removeEventListener('abort', abort)
      try {
        const report = engine.end()
        // The rest of an abandoned test must not run in a sandbox that no longer exists.
        if (isSandboxTornDown()) return
        if (cancellation) reject(cancellation.reason)
        else resolve(report)
      } catch (error) {
        reject(error)
      } finally {
        // Until now, the listeners have kept a second Ctrl-C from interrupting the engine.
        removeListeners()
      }
    }
    const poll = () => {
      if (isSandboxTornDown()) return end()
      // This comes first, so that the last lines are not missed.
      const isFinished = engine.finished
      try {
        for (const line of engine.takeLines()) if (!cancellation) onProgress?.(line)
      } catch (error) {
        cancel(error)
      }
      if (isFinished) end()
    }
    const timer = setInterval(poll, POLL_MS)
    const removeListeners = beforeProcessEnds(end)
    signal?.addEventListener('abort', abort)
  })
}

async function chaos(...given) {
  const [{ signal, onProgress, check = true, checkCommand, input, ...options }] = parameters('chaos', given, { options: chaosOptions })
  signal?.throwIfAborted()
  const fields = Object.entries({ ...options, check: checkCommand, input: input?.join(',') }).map(([name, value]) => [snakeCase(name), value])
  const json = await runEngine(JSON.stringify(Object.fromEntries(fields)), { signal, onProgress })
  const report = JSON.parse(json)
  report.passed = report.verdict === 'passed'
  if (check && !report.passed) throw new ChaosError(report)
  return report
}

module.exports = { ChaosError, chaos }
