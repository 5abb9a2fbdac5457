// The result of `send` or `sendAll`. It is a promise that knows whether a caller has looked at it:
// looking ends the linger, and a failure that no caller has seen is reported by `flush` or `close`.
// A record that is never awaited costs no native promise.

const { errorOf } = require('../errors.js')

/** Bounds the failed deliveries that are retained to find an unseen error. */
const MAX_SAMPLES = 64

/** The failed records that no caller has seen. */
class Failures {
  #count = 0
  #unknown = 0
  #samples = new Map()
  #last
  /** The failures after a flush has reported these. */
  next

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

  /** One error for these failures and the later ones, or undefined if there are none. */
  summary() {
    let [count, unknown, error] = [0, 0, undefined]
    for (let it = this; it !== undefined; it = it.next) {
      count += it.#count
      unknown += it.#unknown
      if (it.#count > 0) error ??= it.#samples.values().next().value ?? it.#last
    }
    if (count === 0) return undefined
    const what = count === 1 ? '1 record was not delivered' : `${count} records were not delivered; the first error`
    return errorOf({ ...error, message: `${what}: ${error.message}`, outcome: unknown > 0 ? 'unknown' : 'not-written' })
  }

  /** Returns the collection for further failures. */
  reported() {
    if (this.#count === 0) return this
    this.next = new Failures()
    return this.next
  }
}

class Delivery {
  /** Is told when the delivery is awaited, and when it fails unseen. */
  #owner
  /** The number of records without a result. */
  #left
  /** A position, or for `sendAll` an array of them. */
  #result
  #promise
  /** Settles the promise. It is set only while a caller is waiting. */
  #resolve
  #signal
  #failure
  #observer

  /** `count` is undefined for a single record. */
  constructor(owner, count) {
    this.#owner = owner
    this.#left = count ?? 1
    if (count !== undefined) this.#result = new Array(count)
  }

  static succeed(delivery, index, partition, offset) {
    if (delivery.#result === undefined) delivery.#result = { partition, offset }
    else delivery.#result[index] = { partition, offset }
    if (--delivery.#left === 0 && (delivery.#resolve !== undefined || delivery.#failure !== undefined || delivery.#observer !== undefined)) delivery.#end()
  }

  static fail(delivery, error, count = 1) {
    delivery.#failure ??= { error, count: 0, mayBeWritten: false, retract: undefined }
    const failure = delivery.#failure
    failure.count += count
    failure.mayBeWritten ||= error.outcome === 'unknown'
    delivery.#left -= count
    if (delivery.#left === 0) delivery.#end()
  }

  static isAwaited(delivery) {
    return delivery.#resolve !== undefined
  }

  /** Calls `observer(error, result)` at the end. Unlike `then`, this neither ends the linger nor reports a failure. */
  static observe(delivery, observer) {
    if (delivery.#left === 0) observer(delivery.#failure?.error, delivery.#result)
    else delivery.#observer = observer
  }

  /** Makes the delivery reject when the signal is aborted. Its records are still sent. */
  static abortOn(delivery, signal) {
    delivery.#signal = signal
  }

  #end() {
    const failure = this.#failure
    if (failure !== undefined && this.#result !== undefined) {
      const { error, count, mayBeWritten } = failure
      const total = this.#result.length
      // Sending all of them again is safe only if none of them is stored.
      const outcome = mayBeWritten || count < total ? 'unknown' : 'not-written'
      failure.error = errorOf({ ...error, message: `${count} of ${total} records failed: ${error.message}`, outcome })
    }
    this.#observer?.(failure?.error, this.#result)
    if (this.#resolve) this.#resolve(this.#outcome())
    else if (failure) failure.retract = this.#owner.onUnseenFailure(this, failure)
  }

  #outcome() {
    return this.#failure ? Promise.reject(this.#failure.error) : this.#result
  }

  #observe() {
    if (this.#promise !== undefined) return this.#promise
    if (this.#left === 0) {
      this.#failure?.retract?.()
      this.#promise = Promise.resolve(this.#outcome())
    } else {
      this.#promise = new Promise((resolve) => {
        this.#resolve = resolve
      })
      if (this.#signal !== undefined) this.#listen(this.#signal, this.#resolve)
      this.#owner.onAwaited()
    }
    return this.#promise
  }

  #listen(signal, resolve) {
    const abort = () => {
      // No caller is waiting any longer, so a failure counts as unseen.
      this.#resolve = undefined
      resolve(Promise.reject(signal.reason))
    }
    if (signal.aborted) return abort()
    signal.addEventListener('abort', abort, { once: true })
    this.#resolve = (outcome) => {
      signal.removeEventListener('abort', abort)
      resolve(outcome)
    }
  }

  // biome-ignore lint/suspicious/noThenProperty: a delivery is meant to be awaited
  then(onFulfilled, onRejected) {
    return this.#observe().then(onFulfilled, onRejected)
  }

  catch(onRejected) {
    return this.#observe().catch(onRejected)
  }

  finally(onFinally) {
    return this.#observe().finally(onFinally)
  }

  get [Symbol.toStringTag]() {
    return 'Delivery'
  }
}

module.exports = { Delivery, Failures }
