// Converts the values of schemas to and from the tagged JSON that the native module takes.
// bindings/node/src/client/schemas/tagged.rs describes it.

const { inspect, types } = require('node:util')

const { isObject, reject } = require('../arguments.js')
const { SchemaError } = require('../errors.js')

/** `VALUE_DEPTH` in crates/schemas/src/limits.rs. */
const MAX_DEPTH = 100

/** The branch of an Avro union from which an object was decoded, so that writing it again selects the same one. */
const branches = new WeakMap()
/** For a decoded object or array, the scalars in it that hide a branch or digits: by key, the scalar and its tagged form. */
const originals = new WeakMap()

const tagged = (tag, text) => `"\\u0000${tag}${text}"`
const opening = (name) => `[${JSON.stringify(`\0u${name}`)},`
const named = (name, json) => `${opening(name)}${json}]`
const invalid = (why) => new SchemaError({ reason: 'data', message: `cannot serialize the value: ${why}` })

function stringOf(text) {
  if (!text.isWellFormed()) throw invalid('a string has an unpaired surrogate, which UTF-8 cannot represent')
  return JSON.stringify(text)
}

/** An integer beyond 2^53 is not exact, so it must not pass for one. */
function numberOf(number) {
  if (Object.is(number, -0)) return tagged('f', '-0')
  return Math.abs(number) <= Number.MAX_SAFE_INTEGER ? String(number) : tagged('f', number)
}

/** A raw control character never occurs in JSON, so it can mark the place of a hint. */
const MARK = '\x01'
/** Each group of hints costs one attempt to encode the value. */
const MAX_GROUPS = 64

/**
 * A value as tagged JSON. A hint is a part that the application cannot see in the value, or has not
 * asked for: a scalar's branch or digits, or the preference for a map. A schema may decline it.
 */
class Tagged {
  /** The keys that lead to the current value. */
  #path = []
  #hints = []
  #json
  #depth = 0
  /** A name takes a level of nesting too. These count the names around the current value. */
  #names = 0
  #maxNames = 0
  /** The JSON has the names that have at least `#from` and fewer than `#to` others around them. */
  #from
  #to

  constructor(value, from = 0, to = MAX_DEPTH) {
    this.#from = from
    this.#to = to
    this.#json = this.#named(value)
  }

  /** Returns one form of a value, or several that each have some of its names if it is too deep for all. */
  static formsOf(value) {
    const whole = new Tagged(value)
    // One level is reserved for the branch of a scalar.
    const spare = MAX_DEPTH - 1 - whole.#depth
    if (whole.#maxNames <= spare) return [whole]
    if (spare <= 0) return [new Tagged(value, 0, 0)]
    return Array.from({ length: Math.ceil(whole.#maxNames / spare) }, (_, index) => new Tagged(value, index * spare, (index + 1) * spare))
  }

  get size() {
    return this.#hints.reduce((sum, it) => sum + it.json.length, this.#json.length)
  }

  /** Calls `encode` with the JSON, which has all the hints that the schema accepts. */
  encode(encode) {
    if (this.#hints.length === 0) return encode(this.#json)
    const parts = this.#json.split(MARK)
    const render = (keeps) => this.#hints.reduce((json, it, index) => json + (keeps(it) ? it.json : it.plain) + parts[index + 1], parts[0])
    try {
      return encode(render(() => true))
    } catch (error) {
      const tryWith = (keeps) => {
        try {
          return encode(render(keeps))
        } catch {
          return undefined
        }
      }
      let encoded = tryWith(() => false)
      if (encoded === undefined) throw error
      if (encoded === null) return null
      const byField = (it) => `${it.kind} ${it.path.filter((key) => typeof key === 'string')}`
      const groupOf = new Set(this.#hints.map(byField)).size <= MAX_GROUPS ? byField : (it) => it.kind
      const kept = new Set()
      for (const group of new Set(this.#hints.map(groupOf))) {
        kept.add(group)
        const better = tryWith((it) => kept.has(groupOf(it)))
        if (better === undefined) kept.delete(group)
        else if (better === null) return null
        else encoded = better
      }
      return encoded
    }
  }

  #hint(kind, json, plain) {
    this.#hints.push({ kind, json, plain, path: [...this.#path] })
    return MARK
  }

  #named(value) {
    const name = typeof value === 'object' && value !== null ? nameOf(value) : undefined
    if (typeof name !== 'string') return this.#unnamed(value)
    if (types.isUint8Array(value) || types.isDate(value)) return this.#path.length < MAX_DEPTH ? named(name, this.#unnamed(value)) : this.#unnamed(value)
    const hasRoom = this.#from <= this.#names && this.#names < this.#to
    const part = (json) => (!hasRoom ? '' : name === 'map' ? this.#hint(name, json, '') : json)
    this.#maxNames = Math.max(this.#maxNames, ++this.#names)
    const json = part(opening(name)) + this.#unnamed(value) + part(']')
    this.#names--
    return json
  }

  #unnamed(value) {
    if (typeof value === 'string') return stringOf(value.startsWith('\0') ? `\0s${value}` : value)
    if (typeof value === 'number') return numberOf(value)
    if (typeof value === 'boolean' || value === null) return String(value)
    if (typeof value === 'bigint') return tagged('i', value)
    if (types.isUint8Array(value)) return tagged('b', Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64'))
    if (types.isDate(value) && !Number.isNaN(value.getTime())) return tagged('t', value.getTime())
    if (this.#path.length >= MAX_DEPTH) throw invalid(`it has more than ${MAX_DEPTH} levels of nesting: check it for a cycle`)
    this.#depth = Math.max(this.#depth, this.#path.length + 1)
    const kept = originals.get(value)
    if (Array.isArray(value)) return `[${Array.from(value, (it, index) => this.#child(it, index, kept)).join()}]`
    if (isObject(value) && typeof value.toJSON !== 'function') return this.#members(Object.entries(value), kept)
    if (types.isMap(value) && [...value.keys()].every((key) => typeof key !== 'object')) return this.#members(value)
    if (isObject(value)) return this.#child(value.toJSON(), 'toJSON()')
    const name = `value${this.#path.map((key) => `[${inspect(key)}]`).join('')}`
    return reject(name, 'an object, an array, a Map, a scalar, a Uint8Array or a valid Date', value)
  }

  #child(value, key, kept) {
    const original = kept?.get(key)
    this.#path.push(key)
    let json = this.#named(value)
    if (original !== undefined && Object.is(original.value, value)) {
      const [branch, inner] = isNamed(original.tagged) ? original.tagged : []
      // `JSON.stringify` drops the sign of -0.
      const exact = Object.is(inner, -0) ? named(branch.slice(2), json) : JSON.stringify(original.tagged)
      if (branch === undefined || this.#path.length < MAX_DEPTH) json = this.#hint(branch ?? 'digits', exact, json)
    }
    this.#path.pop()
    return json
  }

  /** As in JSON, an undefined property is absent. */
  #members(entries, kept) {
    let json = ''
    for (const [key, value] of entries) {
      if (value !== undefined) json += `${json && ','}${stringOf(String(key))}:${this.#child(value, key, kept)}`
    }
    return `{${json}}`
  }
}

/** The name that selects an object's branch. An array needs none, because a union has at most one. */
function nameOf(value) {
  if (Array.isArray(value)) return undefined
  const prototype = isObject(value) ? Object.getPrototypeOf(value) : null
  return branches.get(value) ?? (prototype === Object.prototype ? undefined : types.isMap(value) ? 'map' : prototype?.constructor?.name)
}

/** A copy of a value, which a native writer can encode now or later. */
class Snapshot {
  #forms

  constructor(value) {
    this.#forms = Tagged.formsOf(value)
  }

  /** About the number of bytes that it takes. */
  get size() {
    return this.#forms.reduce((sum, it) => sum + it.size, 0)
  }

  /** `encode` takes tagged JSON. It returns a Buffer, or null if the schema is not cached. */
  encode(encode) {
    const all = this.#forms.map((it) => it.encode(encode))
    if (all.includes(null)) return null
    if (all.every((it) => it === all[0] || it.equals(all[0]))) return all[0]
    throw invalid(`it needs the names of its classes or branches, and with them it has more than ${MAX_DEPTH} levels of nesting`)
  }
}

const TAGS = { s: String, i: BigInt, f: Number, b: (text) => Buffer.from(text, 'base64'), t: (text) => new Date(Number(text)) }

const hasTag = (value, tag) => typeof value === 'string' && value[0] === '\0' && value[1] === tag
const isNamed = (value) => Array.isArray(value) && hasTag(value[0], 'u')

function untag(value, forms) {
  if (hasTag(value, 'n')) return forms.numbers === 'string' ? value.slice(2) : Number(value.slice(2))
  if (typeof value === 'string') return value.startsWith('\0') ? TAGS[value[1]](value.slice(2)) : value
  if (typeof value !== 'object' || value === null) return value
  if (isNamed(value)) {
    const [name, inner] = [value[0].slice(2), untag(value[1], forms)]
    if (forms.unions === 'named') return { [name]: inner }
    if (typeof inner === 'object') branches.set(inner, name)
    return inner
  }
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const member = value[key]
    // `JSON.parse` has made `__proto__` an own property, so assigning it leaves the prototype alone.
    value[key] = untag(member, forms)
    if (typeof value[key] !== 'object' && (hasTag(member, 'n') || isNamed(member))) {
      originals.set(value, (originals.get(value) ?? new Map()).set(key, { value: value[key], tagged: member }))
    }
  }
  return value
}

/** `forms` has the deserializer's options `numbers` and `unions`. */
function fromTagged(json, forms) {
  const value = JSON.parse(json)
  return json.includes('"\\u0000') ? untag(value, forms) : value
}

module.exports = { Snapshot, fromTagged }
