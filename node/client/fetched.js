// Reads a batch that the native module has packed into one buffer. bindings/node/src/client/fetched.rs
// describes the format.

const { inspect } = require('node:util')
const { markAsUntransferable } = require('node:worker_threads')

const FLOATS_PER_ENTRY = 4
const INTEGERS_PER_ENTRY = 8
const [KEY_START, KEY_LENGTH, VALUE_LENGTH, HEADER_COUNT] = [4, 5, 6, 7]

/**
 * A view of one record. Its key, value and headers are its own properties, so that a spread and
 * `postMessage` copy them. Those that need a deserializer or parsing are getters.
 */
class ConsumerRecord {
  #packed
  #index
  #at
  #decoding
  #key
  #value
  #headers

  static #lazyKey = {
    enumerable: true,
    get() {
      this.#key ??= this.#decode(this.#decoding.key, this.rawKey)
      return this.#key
    },
  }

  static #lazyValue = {
    enumerable: true,
    get() {
      this.#value ??= this.#decode(this.#decoding.value, this.rawValue)
      return this.#value
    },
  }

  static #lazyHeaders = {
    enumerable: true,
    get() {
      this.#headers ??= Object.fromEntries(this.headerList)
      return this.#headers
    },
  }

  constructor(topic, partition, offset, timestamp, packed, index, at, decoding) {
    this.topic = topic
    this.partition = partition
    this.offset = offset
    this.timestamp = timestamp
    this.#packed = packed
    this.#index = index
    this.#at = at
    this.#decoding = decoding
    if (decoding?.key) Object.defineProperty(this, 'key', ConsumerRecord.#lazyKey)
    else this.key = this.rawKey
    if (decoding?.value) Object.defineProperty(this, 'value', ConsumerRecord.#lazyValue)
    else this.value = this.rawValue
    if (index[at + HEADER_COUNT] > 0) Object.defineProperty(this, 'headers', ConsumerRecord.#lazyHeaders)
    else this.headers = {}
  }

  #bytes(start, length) {
    return length < 0 ? null : this.#packed.subarray(start, start + length)
  }

  #valueStart() {
    return this.#index[this.#at + KEY_START] + Math.max(this.#index[this.#at + KEY_LENGTH], 0)
  }

  #decode(field, data) {
    return data === null ? null : field.decode(this, data)
  }

  get rawKey() {
    return this.#bytes(this.#index[this.#at + KEY_START], this.#index[this.#at + KEY_LENGTH])
  }

  get rawValue() {
    return this.#bytes(this.#valueStart(), this.#index[this.#at + VALUE_LENGTH])
  }

  get headerList() {
    if (this.#index[this.#at + HEADER_COUNT] === 0) return []
    let at = this.#valueStart() + Math.max(this.#index[this.#at + VALUE_LENGTH], 0)
    const field = () => {
      const bytes = this.#bytes(at + 4, this.#packed.readInt32LE(at))
      at += 4 + (bytes?.length ?? 0)
      return bytes
    }
    return Array.from({ length: this.#index[this.#at + HEADER_COUNT] }, () => [String(field()), field()])
  }

  toJSON() {
    return { ...this }
  }

  [inspect.custom](_, options) {
    try {
      return `ConsumerRecord ${inspect(this.toJSON(), options)}`
    } catch (error) {
      // An application that handles a deserializer's error must be able to log the record.
      const { topic, partition, offset, timestamp, deliveryCount, rawKey, rawValue, headers } = this
      return `ConsumerRecord ${inspect({ topic, partition, offset, timestamp, ...(deliveryCount && { deliveryCount }), rawKey, rawValue, headers, error: String(error) }, options)}`
    }
  }
}

function unpack({ packed, slices }, decoding) {
  // Transferring one record's buffer would empty all the others.
  markAsUntransferable(packed.buffer)
  const total = slices.reduce((sum, { count }) => sum + count, 0)
  const floats = new Float64Array(packed.buffer, packed.byteOffset, total * FLOATS_PER_ENTRY)
  const index = new Int32Array(packed.buffer, packed.byteOffset, total * INTEGERS_PER_ENTRY)
  const records = []
  for (const { topic, partition, count } of slices) {
    for (let at = records.length, end = at + count; at < end; at++) {
      const first = at * FLOATS_PER_ENTRY
      records.push(new ConsumerRecord(topic, partition, floats[first], floats[first + 1], packed, index, at * INTEGERS_PER_ENTRY, decoding))
    }
  }
  return records
}

/** Builds the plain message objects of KafkaJS from `count` records, starting with the one at `first`. */
function unpackMessages(packed, first, count) {
  const floats = new Float64Array(packed.buffer, packed.byteOffset, (first + count) * FLOATS_PER_ENTRY)
  const index = new Int32Array(packed.buffer, packed.byteOffset, (first + count) * INTEGERS_PER_ENTRY)
  const bytes = (start, length) => (length < 0 ? null : packed.subarray(start, start + length))
  const messages = new Array(count)
  let [lastTime, timestamp] = [Number.NaN, '']
  for (let number = first; number < first + count; number++) {
    const at = number * INTEGERS_PER_ENTRY
    const valueStart = index[at + KEY_START] + Math.max(index[at + KEY_LENGTH], 0)
    const time = floats[number * FLOATS_PER_ENTRY + 1]
    // Printing a number of this size is slow, and neighbors often have the same one.
    if (time !== lastTime) [lastTime, timestamp] = [time, String(time)]
    const offset = floats[number * FLOATS_PER_ENTRY]
    const [key, value] = [bytes(index[at + KEY_START], index[at + KEY_LENGTH]), bytes(valueStart, index[at + VALUE_LENGTH])]
    const headers = index[at + HEADER_COUNT] === 0 ? {} : repeatedHeaders(new ConsumerRecord('', 0, 0, 0, packed, index, at).headerList)
    messages[number - first] = { magicByte: 2, attributes: 0, timestamp, offset: String(offset), key, value, headers, isControlRecord: false }
  }
  return messages
}

/** A repeated name has an array of values. */
function repeatedHeaders(pairs) {
  const all = new Map()
  for (const [name, value] of pairs) all.set(name, all.has(name) ? [all.get(name), value].flat() : value)
  return Object.fromEntries(all)
}

module.exports = { unpack, unpackMessages }
