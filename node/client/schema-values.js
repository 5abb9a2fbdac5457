// Converts the values of schemas to and from the tagged JSON that the native module takes.
// bindings/node/src/client/schemas/tagged.rs describes it.

const { inspect, types } = require('node:util')

const { isObject, reject } = require('../arguments.js')
const { SchemaError } = require('../errors.js')

/** `VALUE_DEPTH` in crates/schemas/src/limits.rs. */
const MAX_DEPTH = 100

const tagged = (tag, text) => `"\\u0000${tag}${text}"`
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
  if (typeof value === 'string') return stringOf(value.startsWith('\0') ? `\0s${value}` : value)
  if (typeof value === 'number') return numberOf(value)
  if (typeof value === 'boolean' || value === null) return String(value)
  if (typeof value === 'bigint') return tagged('i', value)
  if (path.length >= MAX_DEPTH) throw invalid(`it has more than ${MAX_DEPTH} levels of nesting: check it for a cycle`)
  if (Array.isArray(value)) return `[${Array.from(value, (it, index) => child(it, path, index)).join()}]`
  if (isObject(value) && typeof value.toJSON !== 'function') return membersOf(Object.entries(value), path)
  if (types.isUint8Array(value)) return tagged('b', Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64'))
  if (types.isDate(value) && !Number.isNaN(value.getTime())) return tagged('t', value.getTime())
  if (types.isMap(value) && [...value.keys()].every((key) => typeof key !== 'object')) return membersOf(value, path)
  if (isObject(value)) return child(value.toJSON(), path, 'toJSON()')
  const name = `value${path.map((key) => `[${inspect(key)}]`).join('')}`
  return reject(name, 'an object, an array, a Map, a scalar, a Uint8Array or a valid Date', value)
}

function child(value, path, key) {
  path.push(key)
  const json = toTagged(value, path)
  path.pop()
  return json
}

function membersOf(entries, path) {
  let json = ''
  for (const [key, value] of entries) {
    if (value !== undefined) json += `${json && ','}${stringOf(String(key))}:${child(value, path, key)}`
  }
  return `{${json}}`
}

const TAGS = { s: String, i: BigInt, f: Number, b: (text) => Buffer.from(text, 'base64'), t: (text) => new Date(Number(text)) }

function untag(value) {
  if (typeof value === 'string') return value.startsWith('\0') ? TAGS[value[1]](value.slice(2)) : value
  if (typeof value !== 'object' || value === null) return value
  // `JSON.parse` has made `__proto__` an own property, so assigning it leaves the prototype alone.
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) value[key] = untag(value[key])
  return value
}

function fromTagged(json) {
  const value = JSON.parse(json)
  return json.includes('"\\u0000') ? untag(value) : value
}

module.exports = { fromTagged, toTagged }
