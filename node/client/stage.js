// Writes outgoing records into one buffer, so that many of them cross into the native module in one
// call. bindings/node/src/client/staged.rs describes the format.
//
// This is the producer's hot path: a valid message without headers allocates nothing here.

const { inspect, types } = require('node:util')

const { count, isObject, reject } = require('../arguments.js')
const { timestamp: checkTimestamp } = require('./options.js')

/** A few hundred small records, which makes the cost of a native call negligible. */
const CAPACITY = 64 * 1024
const FIXED_BYTES = 20
const LENGTH_BYTES = 4
const MAX_RECORD_BYTES = 2 ** 31 - 1

const isBytes = (value) => value instanceof Uint8Array || types.isUint8Array(value)

/** An upper bound of the staged size of a key or a value, or -1 if it has the wrong type. */
function sizeOf(data) {
  if (typeof data === 'string') return LENGTH_BYTES + (data.length < 1024 ? 3 * data.length : Buffer.byteLength(data))
  if (data === null) return LENGTH_BYTES
  return isBytes(data) ? LENGTH_BYTES + data.length : -1
}

function sizeOfField(name, field, data) {
  const size = sizeOf(data)
  return size < 0 ? reject(`${name}${field}`, 'a string, a Uint8Array or null', data) : size
}

/** As in KafkaJS, an array in an object repeats the header's name. */
function pairsOf(headers) {
  if (Array.isArray(headers)) return headers
  const pairs = Object.entries(headers)
  return pairs.some((pair) => Array.isArray(pair[1])) ? pairs.flatMap(([name, all]) => [all].flat().map((it) => [name, it])) : pairs
}

/** KafkaJS has timestamps as strings. */
const fromDigits = (value) => (typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value)

function sizeOfHeaders(name, headers) {
  if (!Array.isArray(headers) && !isObject(headers)) reject(`${name}.headers`, 'an object or an array of [name, value] pairs', headers)
  let size = 0
  for (const pair of pairsOf(headers)) {
    if (!Array.isArray(pair) || pair.length !== 2 || typeof pair[0] !== 'string') reject(`each of ${name}.headers`, 'a [name, value] pair', pair)
    const value = sizeOf(pair[1] ?? null)
    if (value < 0) sizeOfField(name, `.headers[${inspect(pair[0])}]`, pair[1])
    size += sizeOf(pair[0]) + value
  }
  return size
}

/** Turns a plain value into a message. */
function toMessage(message) {
  return typeof message === 'string' || message === null || ArrayBuffer.isView(message) ? { value: message } : message
}

/** Validates a message, and returns an upper bound of its staged size. */
function measure(name, message) {
  if (typeof message !== 'object' || Array.isArray(message)) reject(name, 'a string, a Uint8Array, null or an object with a value', message)
  for (const key in message) {
    if (key !== 'value' && key !== 'key' && key !== 'headers' && key !== 'timestamp' && key !== 'partition') {
      throw new TypeError(`${name} has the unknown property ${inspect(key)}: expected key, value, headers, timestamp, partition`)
    }
  }
  const { key, value, headers, timestamp, partition } = message
  let size = FIXED_BYTES + sizeOfField(name, '.key', key ?? null) + sizeOfField(name, '.value', value)
  if (headers !== undefined && headers !== null) size += sizeOfHeaders(name, headers)
  if (timestamp !== undefined && timestamp !== null) checkTimestamp(`${name}.timestamp`, fromDigits(timestamp))
  if (partition !== undefined && partition !== null) count(`${name}.partition`, partition)
  if (size > MAX_RECORD_BYTES) throw new RangeError(`${name} must be smaller than 2 GiB, not ${size} bytes`)
  return size
}

class Stage {
  #bytes
  #view
  #length = 0
  #topics = []

  constructor() {
    this.#allocate(CAPACITY)
  }

  #allocate(capacity) {
    this.#bytes = Buffer.allocUnsafeSlow(capacity)
    this.#view = new DataView(this.#bytes.buffer)
  }

  fits(size) {
    return this.#length === 0 || this.#length + size <= this.#bytes.length
  }

  /** Makes messages of this total size fit into the empty stage. */
  reserve(size) {
    if (size > this.#bytes.length) this.#allocate(size)
  }

  /** Appends a message that fits. `size` is the result of `measure`. */
  write(topic, { key, value, headers, timestamp, partition }, size) {
    this.reserve(size)
    const [start, view, topics] = [this.#length, this.#view, this.#topics]
    let index = topics.length - 1
    if (index < 0 || topics[index] !== topic) index = topics.indexOf(topic)
    if (index < 0) index = topics.push(topic) - 1
    view.setFloat64(start, Number(timestamp ?? -1), true)
    view.setInt32(start + 8, index, true)
    view.setInt32(start + 12, partition ?? -1, true)
    let at = this.#field(this.#field(start + FIXED_BYTES, key), value)
    let headerCount = 0
    if (headers !== undefined && headers !== null) {
      for (const [name, data] of pairsOf(headers)) {
        at = this.#field(this.#field(at, name), data)
        headerCount += 1
      }
    }
    view.setInt32(start + 16, headerCount, true)
    this.#length = at
  }

  /** Returns the position after the field. */
  #field(at, data) {
    let length = -1
    if (typeof data === 'string') {
      length = this.#bytes.write(data, at + LENGTH_BYTES)
    } else if (data !== undefined && data !== null) {
      this.#bytes.set(data, at + LENGTH_BYTES)
      length = data.length
    }
    this.#view.setInt32(at, length, true)
    return at + LENGTH_BYTES + Math.max(length, 0)
  }

  /** Empties the stage. The bytes are valid until the next `write`. */
  take() {
    const taken = { topics: this.#topics, bytes: this.#bytes.subarray(0, this.#length) }
    this.#topics = []
    this.#length = 0
    if (this.#bytes.length > CAPACITY) this.#allocate(CAPACITY)
    return taken
  }
}

module.exports = { Stage, measure, pairsOf, toMessage }
