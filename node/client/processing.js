// Runs the handlers of `Consumer.process`. The native processor decides which record each gets, and
// what is committed.

const { performance } = require('node:perf_hooks')
const { setImmediate } = require('node:timers/promises')

const { count, object, optional, positive, reject } = require('../arguments.js')
const { attempt } = require('../errors.js')
const native = require('../native.js')
const { Decoding } = require('./decoding.js')
const { unpack } = require('./fetched.js')
const { signal } = require('./options.js')
const { SLICE_MS } = require('./reader.js')

/** The prefix that brokers use for the dead letters of share groups (KIP-1191). */
const HEADER = '__dlq.errors.'

const processOptions = object({
  concurrency: optional(positive),
  order: optional((name, value) => (['key', 'partition', 'none'].includes(value) ? value : reject(name, "'key', 'partition' or 'none'", value))),
  retries: optional(count),
  backoff: optional(count),
  drainTimeout: optional(count),
  deadLetter: optional((name, value) => (['string', 'function'].includes(typeof value) ? value : reject(name, 'a topic or a function', value))),
  signal,
})

function deadLetterOf(record, error, group, attempts) {
  const { topic, partition, offset } = record
  const fields = { topic, partition, offset, group: group ?? '', 'delivery.count': attempts, message: String(error).slice(0, 1000) }
  const own = record.headerList.filter(([name]) => !name.startsWith(HEADER))
  return { key: record.rawKey, value: record.rawValue, headers: [...own, ...Object.entries(fields).map(([name, it]) => [HEADER + name, String(it)])] }
}

class Processing {
  #link
  #reader
  #deserializers
  #processor
  #handler
  #giveUp
  #workers = new Set()
  /** The reason the processing has stopped early, in an array because anything can be thrown. */
  #failure
  #hasEnded = false
  /** Since when handlers have ended without a turn of the event loop, and a promise of its next turn. */
  #slice

  /** `giveUp(record, error, attempts)` gets a record without retries left. */
  constructor({ link, reader, deserializers }, handler, giveUp, { concurrency, order, retries, backoff, drainTimeout }) {
    this.#link = link
    this.#reader = reader
    this.#deserializers = deserializers
    this.#handler = handler
    this.#giveUp = giveUp
    const settings = JSON.stringify({ concurrency, order, retries, backoff_ms: backoff, drain_ms: drainTimeout })
    this.#processor = link.call((consumer) => new native.Processor(consumer, settings))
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
    }
    await Promise.all(this.#workers)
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
      const [id, attempts] = taken.job
      try {
        const decoding = Decoding.of(this.#deserializers)
        const records = unpack(taken, decoding)
        // An outage of the Schema Registry is no reason for a dead letter.
        const request = decoding?.load(records)
        if (request !== undefined) await request
        if (!(await this.#attempt(records[0], id, attempts)) || this.#hasEnded) return
        taken = attempt(() => this.#processor.complete(id))
      } catch (error) {
        this.stop(error)
        if (!this.#hasEnded) this.#processor.abandon(id)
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
  async #attempt(record, id, attempts) {
    try {
      await this.#handler(record)
    } catch (error) {
      this.#link.log('warn', `attempt ${attempts} to process ${record.topic}-${record.partition} at offset ${record.offset} has failed: ${error}`)
      if (this.#hasEnded || this.#processor.fail(id)) return false
      await this.#giveUp(record, error, attempts)
    }
    return true
  }
}

module.exports = { Processing, deadLetterOf, processOptions }
