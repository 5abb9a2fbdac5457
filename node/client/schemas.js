// The classes Schema and SchemaRegistry. schemas.d.ts documents them.

const { inspect } = require('node:util')

const check = require('../arguments.js')
const { attempt, fromNative } = require('../errors.js')
const native = require('../native.js')
const { callback, kafkaName, list } = require('./options.js')
const { securityOptions } = require('./security.js')
const { Deserializer, Serializer } = require('./serializers.js')

const { boolean, count, integerIn, isObject, object, optional, parameters, positive, reject, string } = check

const AVRO_PRIMITIVES = ['null', 'boolean', 'int', 'long', 'float', 'double', 'bytes', 'string']
const FILE_NAME = /^[^\n"{;]+\.(avsc|proto|json)$/

const oneOf = (...known) => optional((name, value) => (known.includes(value) ? value : reject(name, known.map((it) => inspect(it)).join(' or '), value)))
const jsonText = (name, value) => (isObject(value) || Array.isArray(value) ? JSON.stringify(value) : typeof value === 'string' ? value : reject(name, 'a string or parsed JSON', value))
const avroText = (name, value) => (AVRO_PRIMITIVES.includes(value) ? `"${value}"` : jsonText(name, value))
const registered = object({ subject: string, version: integerIn(-1, 2 ** 31 - 1) })

function references(name, value = {}) {
  if (!isObject(value)) reject(name, 'an object that maps names to schemas or to { subject, version }', value)
  const each = ([key, it]) => [key, it instanceof Schema ? it : registered(`${name}[${inspect(key)}]`, it)]
  return Object.freeze(Object.fromEntries(Object.entries(value).map(each)))
}

class Schema {
  constructor(format, [text, references]) {
    if (FILE_NAME.test(text)) throw new TypeError(`schema must be a schema's text, not the file name ${inspect(text)}: read the file first`)
    Object.freeze(Object.assign(this, { format, text, references }))
  }

  static avro(...given) {
    return new Schema('AVRO', parameters('Schema.avro', given, { schema: avroText, references }))
  }

  static json(...given) {
    return new Schema('JSON', parameters('Schema.json', given, { schema: jsonText, references }))
  }

  static protobuf(...given) {
    return new Schema('PROTOBUF', parameters('Schema.protobuf', given, { schema: string, references }))
  }
}

const schema = (name, value) => (value instanceof Schema ? value : reject(name, 'Schema.avro(...), Schema.json(...) or Schema.protobuf(...)', value))

/** Lists each schema after those that it references, and `root` last. */
function flatten(root) {
  const listed = new Map()
  const fields = (subject, { format, text, references }) => {
    const own = Object.entries(references).map(([name, it]) => {
      if (!(it instanceof Schema)) return { name, ...it }
      if (listed.get(name)?.schema !== it) {
        const [referenced, earlier] = [fields(name, it), listed.get(name)?.fields]
        if (earlier && JSON.stringify(earlier) !== JSON.stringify(referenced)) throw new TypeError(`the reference ${inspect(name)} names two different schemas`)
        listed.set(name, { schema: it, fields: referenced })
      }
      return { name, subject: name, version: -1 }
    })
    return { subject, format, text, references: own }
  }
  const last = root === undefined ? [] : [fields('', root)]
  return [...Array.from(listed.values(), (it) => it.fields), ...last]
}

/** A secured Broker supplies its CA and its first user. An error never shows a URL, which may have a password. */
function address(name, value) {
  if (typeof value === 'string') return { url: value }
  if (Array.isArray(value)) return { url: list(string)(name, value).join() }
  if (typeof value?.clientSettings !== 'function') throw new TypeError(`${name} must be a string such as 'http://localhost:8081', an array of them, or a Broker`)
  if (!value.schemaRegistryUrl) throw new TypeError('the broker has no Schema Registry: start it with schemaRegistry: true')
  const { 'ssl.ca.pem': ca, 'sasl.username': user, 'sasl.password': password } = value.clientSettings()
  return { url: value.schemaRegistryUrl, 'ssl.ca.pem': ca, 'basic.auth.user.info': user && `${user}:${password}` }
}

/** An error never shows a value, which may be a secret. */
function settings(name, value = {}) {
  if (!isObject(value)) throw new TypeError(`${name} must be an object`)
  const { ssl, ...named } = value
  const pairs = Object.entries(named).filter(([, it]) => it !== undefined)
  const wrong = pairs.find(([, it]) => !['string', 'number', 'boolean'].includes(typeof it))
  if (wrong) throw new TypeError(`${name}[${inspect(wrong[0])}] must be a string or a number`)
  return [...pairs.map(([key, it]) => ({ name: kafkaName(key), value: String(it) })), ...securityOptions({ ssl }).settings]
}

const serializerOptions = object({
  register: optional(boolean),
  version: optional(positive),
  id: optional(count),
  strategy: oneOf('topic', 'record', 'topic-record'),
  subject: optional(string),
  normalize: optional(boolean),
  message: optional(string),
  strict: optional(boolean),
})
const deserializerOptions = object({
  into: optional(callback),
  reader: optional(schema),
  message: optional(string),
  timestamps: oneOf('date', 'string'),
  numbers: oneOf('number', 'string'),
  unions: oneOf('plain', 'named'),
})
const registerOptions = object({ normalize: optional(boolean) })

class SchemaRegistry {
  #native

  constructor(...given) {
    const [first, rest] = parameters('new SchemaRegistry', given, { url: address, options: settings })
    const pairs = [...settings('url', first), ...rest]
    this.#native = attempt(() => new native.SchemaRegistry(pairs))
  }

  #create(root, { register = true, strategy = 'topic', normalize = false, ...rest }, isKey) {
    return new native.SchemaSerializer(this.#native, { schemas: flatten(root), register, strategy, normalize, ...rest }, isKey)
  }

  serializer(...given) {
    const onlyOptions = given.length === 1 && isObject(given[0]) && !(given[0] instanceof Schema)
    const [root, options] = parameters('serializer', onlyOptions ? [undefined, ...given] : given, { schema: optional(schema), options: serializerOptions })
    if ([root, options.version, options.id].filter((it) => it !== undefined).length > 1) throw new TypeError('a serializer takes only one of schema, version and id')
    if (options.subject !== undefined && options.strategy !== undefined) throw new TypeError('options has both subject and strategy: remove one of them')
    return new Serializer((isKey) => this.#create(root, options, isKey))
  }

  deserializer(...given) {
    const [{ reader, ...options }] = parameters('deserializer', given, { options: deserializerOptions })
    if (reader !== undefined && reader.format !== 'AVRO') throw new TypeError('options.reader must be an Avro schema: the other formats have no schema resolution')
    return new Deserializer(attempt(() => new native.SchemaDeserializer(this.#native, flatten(reader))), options)
  }

  async register(...given) {
    const [subject, root, { normalize }] = parameters('register', given, { subject: string, schema, options: registerOptions })
    try {
      return (await this.#create(root, { subject, normalize }, false).load('')).id()
    } catch (error) {
      throw fromNative(error)
    }
  }

  [inspect.custom]() {
    return `SchemaRegistry ${inspect(this.#native.urls())}`
  }
}

module.exports = { Schema, SchemaRegistry }
