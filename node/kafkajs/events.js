// The instrumentation events of one client.

const { KafkaJSNonRetriableError } = require('kafkajs')

const { unsupported } = require('./settings.js')

const NETWORK = { REQUEST: 'network.request', REQUEST_TIMEOUT: 'network.request_timeout', REQUEST_QUEUE_SIZE: 'network.request_queue_size' }

let lastId = 0

class Events {
  /** The type of each event, by its name. */
  types
  #listeners = new Map()
  #logger

  /** Listening to the `silent` events and to those of the network throws. */
  constructor(role, emitted, silent, logger) {
    const named = [...emitted, ...silent].map((name) => [name, name.toLowerCase()])
    this.types = Object.fromEntries([...named, ...Object.entries(NETWORK)].map(([name, type]) => [name, `${role}.${type}`]))
    for (const name of emitted) this.#listeners.set(this.types[name], new Set())
    this.#logger = logger
  }

  on(type, listener) {
    if (!Object.values(this.types).includes(type)) throw new KafkaJSNonRetriableError(`Event name should be one of ${Object.values(this.types).join(', ')}`)
    const listeners = this.#listeners.get(type)
    if (listeners === undefined) throw unsupported(`the event ${type}`)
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
