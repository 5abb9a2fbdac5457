// Serializes a producer's messages. It holds those that wait for the Schema Registry, and the later
// ones that must not overtake them.

const { KafkaError } = require('../errors.js')
const { Pending, Serializer } = require('./serializers.js')
const { measure, toMessage } = require('./stage.js')

const copy = (data) => (ArrayBuffer.isView(data) ? Buffer.from(data) : data)
const waitingBytes = (data) => (data instanceof Pending ? data.json.length : 0)

function serialize(serializer, topic, data, isKey) {
  if (serializer === undefined || data === undefined || data === null) return data
  return typeof serializer === 'function' ? serializer(data) : Serializer.start(serializer, topic, data, isKey)
}

/** The caller may change its objects once `send` returns. */
function snapshot({ key, value, headers, timestamp, partition }) {
  const pairs = Array.isArray(headers) ? headers : Object.entries(headers ?? {})
  return { key: copy(key), value: copy(value), headers: pairs.map(([name, it]) => [name, copy(it)]), timestamp: timestamp && Number(timestamp), partition }
}

async function encode(messages) {
  for (const message of messages) {
    if (message.key instanceof Pending) message.key = await message.key.encode()
    if (message.value instanceof Pending) message.value = await message.value.encode()
  }
  return messages.map((message) => ({ message, size: measure('message', message) }))
}

class Backlog {
  /** The approximate size of the waiting messages. It is 0 only if there are none. */
  bytes = 0
  #keySerializer
  #valueSerializer
  #write
  #fail
  #entries = new Set()
  #isRunning = false

  /** `write(topic, measured, delivery)` and `fail(delivery, error, count)` receive the results in order. */
  constructor({ keySerializer, valueSerializer }, write, fail) {
    this.#keySerializer = keySerializer
    this.#valueSerializer = valueSerializer
    this.#write = write
    this.#fail = fail
  }

  /** Validates and serializes a message. `waits` is the size of the key and value that are still `Pending`. */
  prepare(name, topic, given) {
    const plain = toMessage(given)
    if (typeof plain !== 'object' || Array.isArray(plain)) measure(name, plain)
    const [key, value] = [serialize(this.#keySerializer, topic, plain.key, true), serialize(this.#valueSerializer, topic, plain.value, false)]
    // These may be getters, which a spread does not copy.
    const message = { ...plain, key, value, headers: plain.headers, timestamp: plain.timestamp, partition: plain.partition }
    const waits = waitingBytes(key) + waitingBytes(value)
    const known = waits === 0 ? message : { ...message, key: key instanceof Pending ? null : key, value: value instanceof Pending ? null : value }
    return { message, size: measure(name, known), waits }
  }

  /** Writes the results of `prepare`, now if possible. If one of them cannot be encoded, it writes none. */
  add(topic, prepared, delivery) {
    if (this.bytes === 0 && prepared.every(({ waits }) => waits === 0)) return this.#write(topic, prepared, delivery)
    const bytes = prepared.reduce((sum, { size, waits }) => sum + size + waits, 0)
    this.#entries.add({ topic, messages: prepared.map(({ message }) => snapshot(message)), delivery, bytes })
    this.bytes += bytes
    if (!this.#isRunning) this.#run()
  }

  async #run() {
    this.#isRunning = true
    for (const entry of this.#entries) {
      await encode(entry.messages).then(
        (measured) => this.#remove(entry) && this.#write(entry.topic, measured, entry.delivery),
        (error) => this.#remove(entry) && this.#fail(entry.delivery, error, entry.messages.length),
      )
    }
    this.#isRunning = false
  }

  /** Returns false if the entry has been discarded. */
  #remove(entry) {
    if (!this.#entries.delete(entry)) return false
    this.bytes -= entry.bytes
    entry.resolve?.()
    return true
  }

  /** Resolves when all messages so far have been written or have failed. */
  settled() {
    const last = [...this.#entries].at(-1)
    if (last === undefined) return Promise.resolve()
    last.settled ??= new Promise((resolve) => {
      last.resolve = resolve
    })
    return last.settled
  }

  /** Fails the waiting messages. */
  discard(kind, why) {
    const error = new KafkaError({ kind, message: `the record was waiting for the Schema Registry when ${why}` })
    for (const entry of this.#entries) if (this.#remove(entry)) this.#fail(entry.delivery, error, entry.messages.length)
  }
}

module.exports = { Backlog }
