// Takes records from the native consumer, and tracks which of them the application has seen.
//
// The native consumer treats everything that it has handed out as finished at the next poll. When
// the application iterates over single records, the reader therefore puts the unread ones back
// before any call that depends on the position.

const { AsyncLocalStorage } = require('node:async_hooks')
const { performance } = require('node:perf_hooks')
const { setImmediate } = require('node:timers')

const { KafkaError, invalid } = require('../errors.js')
const { Decoding } = require('./decoding.js')
const { unpack } = require('./fetched.js')
const { Link } = require('./link.js')

/**
 * How long the reader hands out records before it lets the event loop run. It also returns to the
 * native consumer then, so that a slow loop delays neither commits nor rebalances.
 */
const SLICE_MS = 5

const NONE = Object.freeze([])

class Reader {
  #link
  #callbacks
  #deserializers
  #maxRecords
  #isPolling = false
  /** Whether a poll is waiting for `onRevoked`. */
  #isRevoking = false
  /** Marks the code that the callbacks of `leave` run. */
  #leaving = new AsyncLocalStorage()
  /** When the event loop last ran, as far as the reader knows. */
  #yieldedAt = 0
  /** The records that are being handed out one by one, and the index of the next. */
  #records = NONE
  #next = 0
  /** The index of the record that the application is working on, until it is finished or committed. */
  #current = -1
  /** How many records to take for `nextRecord`. It follows the application's speed. */
  #readAhead = 16
  /** The last batch that the application has got. */
  batch

  constructor(link, callbacks, deserializers) {
    this.#link = link
    this.#callbacks = callbacks
    this.#deserializers = deserializers
    this.#maxRecords = link.call((consumer) => consumer.maxPollRecords())
  }

  /** Returns the unread records to the native consumer. */
  putBack() {
    if (this.#next < this.#records.length) this.#link.call((consumer) => consumer.putBack(this.#next))
    this.#records = NONE
  }

  /** Prepares a commit, after which the position must not move back to the current record. */
  beforeCommit() {
    this.putBack()
    this.#current = -1
  }

  /** Marks the records before the current one as finished. */
  beforeClose() {
    this.putBack()
    if (this.#current <= 0) return
    this.#link.call((consumer) => consumer.putBack(this.#current))
    this.#finish()
  }

  /** Runs the callbacks for the partitions that `close` gives up. Unless they succeed in time, it commits nothing. */
  async leave(timeout) {
    const deadline = performance.now() + timeout
    // Waiting for the callback would deadlock if it is the caller of `close`.
    if (this.#isRevoking) this.#link.call((consumer) => consumer.failRebalance())
    const next = () => this.#link.call((consumer) => consumer.rebalanceBeforeClose())
    try {
      for (let change = next(); change; change = next()) {
        const done = this.#leaving.run(true, () => this.#callbacks[change.kind]?.(change.partitions))
        if (typeof done?.then === 'function' && !(await Link.within(Promise.resolve(done), Math.max(0, deadline - performance.now())))) {
          throw new KafkaError({ kind: 'timed-out', message: `${change.kind} did not finish within ${timeout} ms, so close has not committed` })
        }
      }
    } finally {
      // An enabled storage slows down every promise of the process.
      this.#leaving.disable()
    }
  }

  /** Whether the caller is a callback that `leave` waits for. */
  get isInsideLeave() {
    return this.#leaving.getStore() === true
  }

  /** Makes the next poll return the unfinished record or batch again. */
  startLoop() {
    if (this.#link.isClosed || this.#isPolling) return
    const first = this.batch === undefined ? Math.max(0, this.#next - 1) : 0
    this.#link.call((consumer) => consumer.repeatUnfinished(first))
  }

  #finish() {
    this.#current = -1
    this.#link.call((consumer) => consumer.finish())
  }

  /** Resolves to a batch, or to null after the timeout, `stop` or `close`. */
  nextBatch(most, timeout, signal) {
    return this.#poll(most ?? this.#maxRecords, timeout, signal, (records) => {
      this.batch = records
      return records
    })
  }

  /** The next record if it is at hand, or else undefined. */
  tryRecord() {
    if (this.#next >= this.#records.length || performance.now() - this.#yieldedAt > SLICE_MS) return undefined
    this.#current = this.#next
    return this.#records[this.#next++]
  }

  /** Resolves to a record, or to null after `stop` or `close`. */
  nextRecord(signal) {
    this.#readAhead = Math.min(this.#maxRecords, Math.max(2 * this.#next, Math.ceil(this.#readAhead / 2)))
    return this.#poll(this.#readAhead, Number.POSITIVE_INFINITY, signal, (records) => {
      this.#records = records
      this.#current = 0
      this.#next = 1
      return records[0]
    })
  }

  /** `hand` runs in the same step as the native call, so that no other call comes in between. */
  async #poll(most, timeout, signal, hand) {
    if (this.#link.isClosed) return null
    if (this.#isPolling) throw invalid('the consumer is already waiting for records: only one loop may poll it')
    this.#isPolling = true
    try {
      this.putBack()
      this.#finish()
      const deadline = performance.now() + timeout
      if (performance.now() - this.#yieldedAt > SLICE_MS) await this.#yield(new Promise((resolve) => setImmediate(resolve)))
      const decoding = Decoding.of(this.#deserializers)
      while (!this.#link.isClosed) {
        signal?.throwIfAborted()
        const taken = this.#link.call((consumer) => consumer.take(most))
        if (taken.kind === 'records') {
          this.batch = undefined
          const records = unpack(taken, decoding)
          const request = decoding?.load(records)
          if (request === undefined) return hand(records)
          // A failure, an abort or a commit during the request must not finish these records.
          this.#link.call((consumer) => consumer.putBack(0))
          this.#next = 0
          await this.#yield(this.#link.loaded(request, signal))
          continue
        }
        if (taken.kind === 'stopped') break
        if (taken.kind !== 'empty') await this.callBack(taken)
        else if (!(await this.#readable(deadline, signal))) break
      }
      return null
    } finally {
      this.#isPolling = false
    }
  }

  async callBack({ kind, partitions }) {
    try {
      const done = this.#callbacks[kind]?.(partitions)
      this.#isRevoking = kind === 'onRevoked' && typeof done?.then === 'function'
      await done
    } catch (error) {
      if (!this.#link.isReleased) this.#link.call((consumer) => consumer.failRebalance())
      throw error
    } finally {
      this.#isRevoking = false
    }
  }

  async #readable(deadline, signal) {
    const left = deadline - performance.now()
    if (left <= 0) return false
    try {
      return await this.#yield(this.#link.run((consumer) => consumer.readable(left), signal))
    } catch (error) {
      // `close` ends a waiting loop, which is not an error.
      if (this.#link.isClosed && error?.kind === 'stopped') return false
      throw error
    }
  }

  async #yield(promise) {
    const result = await promise
    this.#yieldedAt = performance.now()
    return result
  }
}

module.exports = { Reader, SLICE_MS }
