// Reads a batch that the native module has packed into one buffer. bindings/node/src/client/fetched.rs
// describes the format.

const { inspect } = require('node:util')

const FLOATS_PER_ENTRY = 4
const INTEGERS_PER_ENTRY = 8
const [KEY_START, KEY_LENGTH, VALUE_LENGTH, HEADER_COUNT] = [4, 5, 6, 7]

/** A view of one record. It creates its buffers when they are first read. */
class ConsumerRecord {
  #packed
  #index
  #at
  #decoding
  #key
  #value
  #headers

  constructor(topic, partition, offset, timestamp, packed, index, at, decoding) {
    this.topic = topic
    this.partition = partition
    this.offset = offset
    this.timestamp = timestamp
    this.#packed = packed
    this.#index = index
    this.#at = at
    this.#decoding = decoding
  }

  #bytes(start, length) {
    return length < 0 ? null : this.#packed.subarray(start, start + length)
  }

  #valueStart() {
    return this.#index[this.#at + KEY_START] + Math.max(this.#index[this.#at + KEY_LENGTH], 0)
  }

  #decode(field, data) {
    return field === undefined || data === null ? data : field.decode(this, data)
  }

  get rawKey() {
    return this.#bytes(this.#index[this.#at + KEY_START], this.#index[this.#at + KEY_LENGTH])
  }

  get rawValue() {
    return this.#bytes(this.#valueStart(), this.#index[this.#at + VALUE_LENGTH])
  }

  get key() {
    this.#key ??= this.#decode(this.#decoding?.key, this.rawKey)
    return this.#key
  }

  get value() {
    this.#value ??= this.#decode(this.#decoding?.value, this.rawValue)
    return this.#value
  }

  get headers() {
    this.#headers ??= Object.fromEntries(this.headerList)
    return this.#headers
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
    return { ...this, key: this.key, value: this.value, headers: this.headers }
  }

  [inspect.custom](_, options) {
    try {
      return `ConsumerRecord ${inspect(this.toJSON(), options)}`
    } catch (error) {
      // An application that handles a deserializer's error must be able to log the record.
      return `ConsumerRecord ${inspect({ ...this, rawKey: this.rawKey, rawValue: this.rawValue, headers: this.headers, error: String(error) }, options)}`
    }
  }
}

function unpack({ packed, slices }, decoding) {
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

module.exports = { unpack }
