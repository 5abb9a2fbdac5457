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
const named = (name, json) => `[${JSON.stringify(`\0u${name}`)},${json}]`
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

/** `path` has the keys that lead to the value. As in JSON, an undefined property is absent. */
function toTagged(value, path = []) {
  const json = unnamed(value, path)
  if (typeof value !== 'object' || value === null) return json
  const prototype = isObject(value) ? Object.getPrototypeOf(value) : null
  const name = branches.get(value) ?? (prototype === Object.prototype ? undefined : prototype?.constructor?.name)
  return typeof name === 'string' ? named(name, json) : json
}

function unnamed(value, path) {
  if (typeof value === 'string') return stringOf(value.startsWith('\0') ? `\0s${value}` : value)
  if (typeof value === 'number') return numberOf(value)
  if (typeof value === 'boolean' || value === null) return String(value)
  if (typeof value === 'bigint') return tagged('i', value)
  if (path.length >= MAX_DEPTH) throw invalid(`it has more than ${MAX_DEPTH} levels of nesting: check it for a cycle`)
  const kept = originals.get(value)
  if (Array.isArray(value)) return `[${Array.from(value, (it, index) => child(it, path, index, kept)).join()}]`
  if (isObject(value) && typeof value.toJSON !== 'function') return membersOf(Object.entries(value), path, kept)
  if (types.isUint8Array(value)) return tagged('b', Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64'))
  if (types.isDate(value) && !Number.isNaN(value.getTime())) return tagged('t', value.getTime())
  if (types.isMap(value) && [...value.keys()].every((key) => typeof key !== 'object')) return membersOf(value, path)
  if (isObject(value)) return child(value.toJSON(), path, 'toJSON()')
  const name = `value${path.map((key) => `[${inspect(key)}]`).join('')}`
  return reject(name, 'an object, an array, a Map, a scalar, a Uint8Array or a valid Date', value)
}

function child(value, path, key, kept) {
  const original = kept?.get(key)
  if (original !== undefined && Object.is(original.value, value)) {
    // `JSON.stringify` drops the sign of -0.
    return Object.is(original.tagged[1], -0) ? named(original.tagged[0].slice(2), numberOf(-0)) : JSON.stringify(original.tagged)
  }
  path.push(key)
  const json = toTagged(value, path)
  path.pop()
  return json
}

function membersOf(entries, path, kept) {
  let json = ''
  for (const [key, value] of entries) {
    if (value !== undefined) json += `${json && ','}${stringOf(String(key))}:${child(value, path, key, kept)}`
  }
  return `{${json}}`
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

module.exports = { fromTagged, toTagged }
