// The instrumentation events of one client.

const { KafkaJSNonRetriableError } = require('kafkajs')

const NETWORK = { REQUEST: 'network.request', REQUEST_TIMEOUT: 'network.request_timeout', REQUEST_QUEUE_SIZE: 'network.request_queue_size' }

let lastId = 0
/** The events for which the process has logged that they never occur. */
const reported = new Set()

class Events {
  /** The type of each event, by its name. */
  types
  #listeners = new Map()
  #logger
  #role

  /** The `silent` events and those of the network never occur. */
  constructor(role, emitted, silent, logger) {
    const named = [...emitted, ...silent].map((name) => [name, name.toLowerCase()])
    this.types = Object.fromEntries([...named, ...Object.entries(NETWORK)].map(([name, type]) => [name, `${role}.${type}`]))
    for (const name of emitted) this.#listeners.set(this.types[name], new Set())
    this.#role = role
    this.#logger = logger
  }

  on(type, listener) {
    if (!Object.values(this.types).includes(type)) {
      const names = Object.keys(this.types).map((name) => `${this.#role}.events.${name}`)
      throw new KafkaJSNonRetriableError(`Event name should be one of ${names.join(', ')}`)
    }
    const listeners = this.#listeners.get(type)
    if (listeners === undefined) {
      // This must not throw, because OpenTelemetry listens to REQUEST for one of its metrics.
      if (!reported.has(type)) this.#logger.warn(`Ottla's client never emits the event ${type}`)
      reported.add(type)
      return () => {}
    }
    const entry = { listener }
    listeners.add(entry)
    return () => void listeners.delete(entry)
  }

  has(name) {
    return this.#listeners.get(this.types[name]).size > 0
  }

  emit(name, payload) {
    const type = this.types[name]
    for (const { listener } of this.#listeners.get(type)) {
      const call = async () => listener({ id: lastId++, type, timestamp: Date.now(), payload })
      call().catch((error) => this.#logger.error(`Failed to execute listener: ${error.message}`, { eventName: type, stack: error.stack }))
    }
  }
}

module.exports = { Events }
