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
  #key
  #value
  #headers

  constructor(topic, partition, offset, timestamp, packed, index, at) {
    this.topic = topic
    this.partition = partition
    this.offset = offset
    this.timestamp = timestamp
    this.#packed = packed
    this.#index = index
    this.#at = at
  }

  #bytes(start, length) {
    return length < 0 ? null : this.#packed.subarray(start, start + length)
  }

  #valueStart() {
    return this.#index[this.#at + KEY_START] + Math.max(this.#index[this.#at + KEY_LENGTH], 0)
  }

  get key() {
    this.#key ??= this.#bytes(this.#index[this.#at + KEY_START], this.#index[this.#at + KEY_LENGTH])
    return this.#key
  }

  get value() {
    this.#value ??= this.#bytes(this.#valueStart(), this.#index[this.#at + VALUE_LENGTH])
    return this.#value
  }

  get headers() {
    this.#headers ??= Object.fromEntries(this.headerList)
    return this.#headers
  }

  get headerList() {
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
    return `ConsumerRecord ${inspect(this.toJSON(), options)}`
  }
}

function unpack({ packed, slices }) {
  const total = slices.reduce((sum, { count }) => sum + count, 0)
  const floats = new Float64Array(packed.buffer, packed.byteOffset, total * FLOATS_PER_ENTRY)
  const index = new Int32Array(packed.buffer, packed.byteOffset, total * INTEGERS_PER_ENTRY)
  const records = []
  for (const { topic, partition, count } of slices) {
    for (let at = records.length, end = at + count; at < end; at++) {
      const first = at * FLOATS_PER_ENTRY
      records.push(new ConsumerRecord(topic, partition, floats[first], floats[first + 1], packed, index, at * INTEGERS_PER_ENTRY))
    }
  }
  return records
}

module.exports = { unpack }
