// The result of `send` or `sendAll`. It is a promise that knows whether a caller has looked at it:
// looking ends the linger, and a failure that no caller has seen is reported by `flush` or `close`.
// A record that is never awaited costs no native promise.

const { KafkaError } = require('../errors.js')

/** Bounds the failed deliveries that are retained to find an unseen error. */
const MAX_SAMPLES = 64

/** The failed records that no caller has seen. */
class Failures {
  #count = 0
  #unknown = 0
  #samples = new Map()
  #last

  /** Returns a function that takes the failure back, for a caller that looks later. */
  add(delivery, error, count) {
    const unknown = error.outcome === 'unknown' ? 1 : 0
    this.#count += count
    this.#unknown += unknown
    this.#last = error
    if (this.#samples.size < MAX_SAMPLES) this.#samples.set(delivery, error)
    return () => {
      this.#count -= count
      this.#unknown -= unknown
      this.#samples.delete(delivery)
    }
  }

  /** One error for all the failures, or undefined if there are none. */
  summary() {
    if (this.#count === 0) return undefined
    const [error = this.#last] = this.#samples.values()
    const what = this.#count === 1 ? '1 record was not delivered' : `${this.#count} records were not delivered; the first error`
    return new KafkaError({ ...error, message: `${what}: ${error.message}`, outcome: this.#unknown > 0 ? 'unknown' : 'not-written' })
  }
}

class Delivery {
  /** Is told when the delivery is awaited, and when it fails unseen. */
  #owner
  /** The number of records without a result. */
  #left
  /** A position, or for `sendAll` an array of them. */
  #result
  /** The state that most deliveries never need. */
  #wait
  #failure

  /** `count` is undefined for a single record. */
  constructor(owner, count) {
    this.#owner = owner
    this.#left = count ?? 1
    if (count !== undefined) this.#result = new Array(count)
  }

  static succeed(delivery, index, partition, offset) {
    if (delivery.#result === undefined) delivery.#result = { partition, offset }
    else delivery.#result[index] = { partition, offset }
    if (--delivery.#left === 0 && (delivery.#wait !== undefined || delivery.#failure !== undefined)) delivery.#end()
  }

  static fail(delivery, error, count = 1) {
    delivery.#failure ??= { error, count: 0, mayBeWritten: false, retract: undefined }
    const failure = delivery.#failure
    failure.count += count
    failure.mayBeWritten ||= error.outcome === 'unknown'
    delivery.#left -= count
    if (delivery.#left === 0) delivery.#end()
  }

  /** Makes the delivery reject when the signal is aborted. Its records are still sent. */
  static abortOn(delivery, signal) {
    delivery.#wait = { signal, promise: undefined, settle: undefined }
  }

  #end() {
    const failure = this.#failure
    if (failure !== undefined && this.#result !== undefined) {
      const { error, count, mayBeWritten } = failure
      const total = this.#result.length
      // Sending all of them again is safe only if none of them is stored.
      const outcome = mayBeWritten || count < total ? 'unknown' : 'not-written'
      failure.error = new KafkaError({ ...error, message: `${count} of ${total} records failed: ${error.message}`, outcome })
    }
    if (this.#wait?.settle) this.#wait.settle()
    else if (failure) failure.retract = this.#owner.onUnseenFailure(this, failure)
  }

  #promise() {
    this.#wait ??= { signal: undefined, promise: undefined, settle: undefined }
    const wait = this.#wait
    wait.promise ??= new Promise((resolve, reject) => {
      const settle = () => (this.#failure ? reject(this.#failure.error) : resolve(this.#result))
      if (this.#left === 0) {
        this.#failure?.retract?.()
        return settle()
      }
      wait.signal?.throwIfAborted()
      wait.settle = wait.signal ? abortable(wait, settle, reject) : settle
      this.#owner.onAwaited()
    })
    return wait.promise
  }

  // biome-ignore lint/suspicious/noThenProperty: a delivery is meant to be awaited
  then(onFulfilled, onRejected) {
    return this.#promise().then(onFulfilled, onRejected)
  }

  catch(onRejected) {
    return this.#promise().catch(onRejected)
  }

  finally(onFinally) {
    return this.#promise().finally(onFinally)
  }

  get [Symbol.toStringTag]() {
    return 'Delivery'
  }
}

/** Wraps `settle`. After an abort, no caller is waiting, so a failure counts as unseen. */
function abortable(wait, settle, reject) {
  const abort = () => {
    wait.settle = undefined
    reject(wait.signal.reason)
  }
  wait.signal.addEventListener('abort', abort, { once: true })
  return () => {
    wait.signal.removeEventListener('abort', abort)
    settle()
  }
}

module.exports = { Delivery, Failures }
