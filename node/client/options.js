// Validates the arguments that the clients share. options.d.ts documents them.

const { inspect, types } = require('node:util')

const check = require('../arguments.js')
const { securityOptions } = require('./security.js')

const { count, integerIn, isObject, object, optional, reject, string, timeout } = check

const LEVELS = ['debug', 'info', 'warn', 'error']

const print = (text) => process.stderr.write(`ottla: ${text}\n`)
const DEFAULT_LOGGER = { warn: print, error: print }

const list = (each) => (name, value) =>
  Array.isArray(value) ? Array.from(value, (it, index) => each(`${name}[${index}]`, it)) : reject(name, 'an array', value)

const callback = (name, value) => (typeof value === 'function' ? value : reject(name, 'a function', value))

const signal = optional((name, value) => {
  const isSignal = typeof value.aborted === 'boolean' && typeof value.addEventListener === 'function'
  return isSignal ? value : reject(name, 'an AbortSignal', value)
})

const offset = integerIn(0, Number.MAX_SAFE_INTEGER)
const timestamp = (name, value) => offset(name, types.isDate(value) ? value.getTime() : value)

/** Other properties are allowed, so that a record or a partition's status can name its partition. */
function topicPartition(name, value) {
  if (!isObject(value)) reject(name, 'an object with the properties topic, partition', value)
  return { topic: string(`${name}.topic`, value.topic), partition: count(`${name}.partition`, value.partition) }
}

function start(name, value) {
  if (['committed', 'earliest', 'latest'].includes(value)) return value
  if (typeof value === 'number') return { offset: offset(name, value) }
  const keys = isObject(value) ? Object.keys(value).join() : ''
  if (keys === 'offset') return { offset: offset(`${name}.offset`, value.offset) }
  if (keys === 'timestamp') return { timestamp: timestamp(`${name}.timestamp`, value.timestamp) }
  return reject(name, "'committed', 'earliest', 'latest', an offset, { offset } or { timestamp }", value)
}

function logger(name, value = DEFAULT_LOGGER) {
  const isLogger = typeof value === 'object' && value !== null && LEVELS.every((level) => ['function', 'undefined'].includes(typeof value[level]))
  return isLogger ? value : reject(name, `an object with any of the methods ${LEVELS.join(', ')}`, value)
}

function servers(name, value) {
  if (typeof value?.clientSettings === 'function') return value.bootstrap
  if (Array.isArray(value)) return list(string)(name, value).join()
  return typeof value === 'string' ? value : reject(name, "a string such as 'localhost:9092', or an array of them", value)
}

/** `lingerMs` becomes `linger.ms`. The native module rejects unknown names. */
const kafkaName = (name) => (/^[a-z][a-zA-Z]*$/.test(name) ? name.replace(/[A-Z]/g, (letter) => `.${letter.toLowerCase()}`) : name)

/** Splits the arguments of a constructor into the options in `checks` and Kafka's settings. */
function clientOptions(role, given, checks = {}) {
  const anyObject = (name, value = {}) => (isObject(value) ? value : reject(name, 'an object', value))
  const [address, options] = check.parameters(`new ${role}`, given, { servers, options: anyObject })
  const own = { logger, ...checks }
  const { ssl, sasl, tokenProvider, ...named } = options
  const security = securityOptions({ ssl, sasl, tokenProvider })
  const rest = Object.entries(named).filter(([name, value]) => !Object.hasOwn(own, name) && value !== undefined)
  const secret = rest.find(([name, value]) => /^(ssl|sasl)/.test(name) && typeof value === 'object')
  if (secret) throw new TypeError(`options[${inspect(secret[0])}] must be a string`)
  const settings = check.settings('options', Object.fromEntries(rest)).map(({ name, value }) => ({ name: kafkaName(name), value, given: name }))
  settings.push(...security.settings)
  const protocol = settings.findLast(({ name }) => /^security[._]protocol$/.test(name))?.value.toUpperCase()
  if (ssl && protocol?.includes('PLAINTEXT')) throw new TypeError(`options has ssl, but its security protocol is ${protocol}: remove one of them`)
  if (sasl && protocol?.startsWith('SASL') === false) throw new TypeError(`options has sasl, but its security protocol is ${protocol}: remove one of them`)
  if (protocol === undefined && security.protocol) settings.push({ name: 'security.protocol', value: security.protocol })
  const repeated = settings.find(({ name }, index) => settings.findIndex((it) => it.name === name) < index)
  if (repeated) throw new TypeError(`options sets ${inspect(repeated.name)} twice: remove one of its names`)
  if (protocol === undefined && !security.protocol && given[0].clientSettings) {
    // A secured Broker supplies its CA and its first user. The application's settings take precedence.
    settings.unshift(...check.settings('clientSettings', given[0].clientSettings()))
  }
  const values = Object.entries(own).map(([name, it]) => [name, it(`options.${name}`, options[name])])
  return { ...Object.fromEntries(values), servers: address, settings, tokenProvider: security.tokenProvider }
}

/** Calls a native constructor. Its error, which is JSON, names an unknown setting as the application wrote it. */
function withGivenNames(settings, construct) {
  try {
    return construct()
  } catch (error) {
    const unknown = (name) => JSON.stringify(`unknown setting "${name}"`).slice(1, -1)
    for (const { name, given = name } of settings) error.message = error.message.replace(unknown(name), () => unknown(given))
    throw error
  }
}

const offsetCommit = (name, value) => ({
  ...topicPartition(name, value),
  offset: offset(`${name}.offset`, value.offset),
  metadata: optional(string)(`${name}.metadata`, value.metadata),
})

const signalOptions = object({ signal })
const waitOptions = object({ signal, timeout })

/** `close(5000)` means `close({ timeout: 5000 })`. */
const orTimeout = (options) => (name, value) => options(name, typeof value === 'number' ? { timeout: value } : value)

module.exports = {
  LEVELS,
  callback,
  clientOptions,
  closeOptions: orTimeout(object({ timeout })),
  kafkaName,
  list,
  offset,
  offsetCommits: list(offsetCommit),
  signal,
  signalOptions,
  start,
  timestamp,
  topicPartition,
  waitOptions: orTimeout(waitOptions),
  withGivenNames,
}
