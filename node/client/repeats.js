// A logger that sends to a failing topic turns each logged failure into the next one. Dropping a
// repeated line ends that loop.

const { performance } = require('node:perf_hooks')

const LIMIT = 3
const WINDOW_SECONDS = 10

/** Admits each line `LIMIT` times in a window. */
class Repeats {
  #counts = new Map()
  #end = 0

  /** Returns the text to log, or undefined. */
  admit(line) {
    const now = performance.now()
    if (now >= this.#end) {
      this.#counts.clear()
      this.#end = now + WINDOW_SECONDS * 1000
    }
    const count = (this.#counts.get(line) ?? 0) + 1
    this.#counts.set(line, count)
    if (count === LIMIT) return `${line} (repeats are not logged for up to ${WINDOW_SECONDS} seconds)`
    return count < LIMIT ? line : undefined
  }
}

module.exports = { Repeats }
