// The async iterator of both consumers.

/** One loop over a consumer. Unlike a generator, it can be ended while it waits. */
class Iteration {
  #controller = new AbortController()
  #signal
  #tryNext
  #next
  #onEnd
  #isDone = false
  #abort = () => this.#controller.abort(this.#signal.reason)

  constructor(signal, { tryNext, next, onEnd }) {
    this.#signal = signal
    this.#tryNext = tryNext
    this.#next = next
    this.#onEnd = onEnd
    if (signal?.aborted) this.#abort()
    else signal?.addEventListener('abort', this.#abort)
  }

  [Symbol.asyncIterator]() {
    return this
  }

  next() {
    if (this.#isDone) return this.return()
    const value = this.#signal?.aborted ? undefined : this.#tryNext?.()
    return value === undefined ? this.#wait() : Promise.resolve({ value, done: false })
  }

  async #wait() {
    try {
      const value = await this.#next(this.#controller.signal)
      if (value !== null) return { value, done: false }
    } catch (error) {
      if (error !== RETURNED) {
        await this.return()
        throw error
      }
    }
    return this.return()
  }

  async return() {
    if (!this.#isDone) {
      this.#isDone = true
      this.#signal?.removeEventListener('abort', this.#abort)
      this.#controller.abort(RETURNED)
      this.#onEnd()
    }
    return { value: undefined, done: true }
  }
}

/** The reason for ending a wait whose loop has ended. */
const RETURNED = Symbol('returned')

module.exports = { Iteration }
