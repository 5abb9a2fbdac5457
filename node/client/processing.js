// Runs the handlers of `Consumer.process`. The native processor decides which record each gets, and
// what is committed.

const { performance } = require('node:perf_hooks')
const { setImmediate } = require('node:timers/promises')

const { count, object, optional, positive, reject } = require('../arguments.js')
const { attempt } = require('../errors.js')
const native = require('../native.js')
const { isSetupFault, isTemporary } = require('./dead-letters.js')
const { Decoding } = require('./decoding.js')
const { Delivery } = require('./delivery.js')
const { unpack } = require('./fetched.js')
const { Link } = require('./link.js')
const { signal } = require('./options.js')
const { SLICE_MS } = require('./reader.js')

/** How long `process` waits for the handlers whose results no longer count. */
const LAST_WAIT_MS = 1_000

const processOptions = object({
  concurrency: optional(positive),
  order: optional((name, value) => (['key', 'partition', 'none'].includes(value) ? value : reject(name, "'key', 'partition' or 'none'", value))),
  retries: optional(count),
  backoff: optional(count),
  drainTimeout: optional(count),
  timeout: optional((name, value) => (value === Number.POSITIVE_INFINITY ? undefined : positive(name, value))),
  deadLetter: optional((name, value) => (['string', 'function'].includes(typeof value) ? value : reject(name, 'a topic or a function', value))),
  signal,
})

/** Waits for the deliveries and promises in a function's result, and then throws the first failure. */
async function finish(result) {
  if (!Array.isArray(result) && !(result instanceof Set)) return
  const unfinished = [...result].flat(Number.POSITIVE_INFINITY).filter((it) => typeof it?.then === 'function')
  // Each failure is read here, or it would be reported again by the producer or as unhandled.
  const ended = await Promise.allSettled(unfinished.map(async (it) => finish(await it)))
  const failed = ended.find(({ status }) => status === 'rejected')
  if (failed !== undefined) throw failed.reason
}

class Processing {
  #link
  #reader
  #deserializers
  #processor
  #handler
  #timeout
  #span
  #deadLetter
  #letters
  #workers = new Set()
  /** The controllers of the running attempts that have a timeout. */
  #timed = new Set()
  /** The reason the processing has stopped early, in an array because anything can be thrown. */
  #failure
  #hasEnded = false
  /** Since when handlers have ended without a turn of the event loop, and a promise of its next turn. */
  #slice

  /** `span(record, work)` surrounds an attempt. `letters` is the `DeadLetterTopic`, if `deadLetter` is a topic. */
  constructor({ link, reader, deserializers, span, letters }, handler, { concurrency, order, retries, backoff, drainTimeout, timeout, deadLetter }) {
    this.#link = link
    this.#reader = reader
    this.#deserializers = deserializers
    this.#span = span
    this.#letters = letters
    this.#handler = handler
    this.#timeout = timeout
    this.#deadLetter = deadLetter
    const settings = JSON.stringify({ concurrency, order, retries, backoff_ms: backoff, drain_ms: drainTimeout })
    this.#processor = link.call((consumer) => new native.Processor(consumer, settings))
    try {
      this.#checkDeadLetterTopic()
    } catch (error) {
      this.#processor.end()
      throw error
    }
  }

  /** It is called again for each dead letter, because the subscription can change. */
  #checkDeadLetterTopic() {
    if (this.#letters !== undefined) attempt(() => this.#processor.checkDeadLetterTopic(this.#deadLetter))
  }

  /** Drains. `run` then throws the first `failure`. */
  stop(...failure) {
    if (failure.length > 0 && this.#failure !== undefined) this.#link.log('error', `another error while the processing stops: ${failure[0]}`)
    if (failure.length > 0) this.#failure ??= failure
    if (!this.#hasEnded) this.#processor.stop()
  }

  async run() {
    try {
      await this.#dispatch()
    } finally {
      this.#hasEnded = true
      this.#processor.end()
      for (const controller of this.#timed) controller.abort()
    }
    await Link.within(Promise.all(this.#workers), LAST_WAIT_MS)
    if (this.#failure !== undefined) throw this.#failure[0]
  }

  async #dispatch() {
    let hasConsumerFailed = false
    while (!this.#link.isReleased) {
      try {
        const next = this.#link.call((consumer) => this.#processor.next(consumer))
        if (next.kind === 'drained') return
        if (next.kind === 'records') this.#start(next)
        else if (next.kind === 'empty') await this.#link.run(() => this.#processor.ready())
        else await this.#reader.callBack(next).catch((error) => this.stop(error))
      } catch (error) {
        // A consumer that is closed or fenced repeats its error instead of draining.
        if (hasConsumerFailed || this.#link.isClosed) return
        hasConsumerFailed = true
        this.stop(error)
      }
    }
  }

  #start(job) {
    const worker = this.#work(job).finally(() => this.#workers.delete(worker))
    this.#workers.add(worker)
  }

  async #work(first) {
    for (let taken = first; taken !== null; ) {
      const [id] = taken.job
      try {
        if (!(await this.#attempt(taken)) || this.#hasEnded) return
        taken = attempt(() => this.#processor.complete(id))
      } catch (error) {
        if (this.#hasEnded) return
        this.stop(error)
        this.#processor.abandon(id)
        return
      }
      // Handlers that never wait must not starve timers and signals.
      this.#slice ??= this.#startSlice()
      if (taken !== null && performance.now() - this.#slice.start > SLICE_MS) await this.#slice.ended
    }
  }

  #startSlice() {
    const end = () => {
      this.#slice = undefined
    }
    return { start: performance.now(), ended: setImmediate().then(end) }
  }

  /** Resolves to whether the record is done. */
  async #attempt(taken) {
    const [id, attempts] = taken.job
    const decoding = Decoding.of(this.#deserializers)
    const records = unpack(taken, decoding)
    const [record] = records
    try {
      // The time for this does not count against the handler.
      const request = decoding?.load(records)
      if (request !== undefined) await request
      await this.#span(record, this.#call)
    } catch (error) {
      this.#link.log('warn', `attempt ${attempts} to process ${record.topic}-${record.partition} at offset ${record.offset} has failed: ${error}`)
      if (this.#hasEnded || this.#isRetried(id, error)) return false
      this.#checkDeadLetterTopic()
      await finish(await (this.#letters?.send(record, error, attempts) ?? this.#deadLetter.call(undefined, record, error)))
    }
    return true
  }

  /** Reports a failed attempt. Returns false if the record becomes a dead letter, and throws if it can be neither retried nor given up. */
  #isRetried(id, error) {
    if (this.#deadLetter !== undefined && isTemporary(error)) {
      this.#processor.postpone(id)
      return true
    }
    if (this.#processor.fail(id)) return true
    if (this.#deadLetter === undefined || isSetupFault(error)) throw error
    return false
  }

  #call = async (record) => {
    const handler = this.#handler
    const result = await (this.#timeout === undefined ? handler(record) : this.#callWithin(record))
    if (result !== undefined) await finish(result)
  }

  async #callWithin(record) {
    const handler = this.#handler
    const controller = new AbortController()
    const result = handler(record, { signal: controller.signal })
    // A delivery has a timeout of its own, after which the failure counts as temporary.
    if (result instanceof Delivery) return result
    const running = Promise.resolve(result)
    this.#timed.add(controller)
    const hasEnded = await Link.within(running, this.#timeout, controller.signal).finally(() => this.#timed.delete(controller))
    if (hasEnded) return running
    controller.abort(new DOMException(`the handler has not ended within ${this.#timeout} ms`, 'TimeoutError'))
    throw controller.signal.reason
  }
}

module.exports = { Processing, processOptions }
