// Translates the options `ssl` and `sasl`, which have the form of kafkajs, to Kafka's settings, and
// calls the application's token provider. An error here never shows a value, which may be a secret.

const { types } = require('node:util')

const { isObject } = require('../arguments.js')

function reject(name, expected) {
  throw new TypeError(`${name} must be ${expected}`)
}

/** PEM as Node's `tls` module takes it: a string, a Buffer, or an array of them. */
function pem(name, value) {
  if (Array.isArray(value)) return value.map((it) => pem(name, it)).join('\n')
  if (types.isUint8Array(value)) return Buffer.from(value).toString()
  return typeof value === 'string' ? value : reject(name, 'PEM in a string, a Buffer or an array of them')
}

const string = (name, value) => (typeof value === 'string' ? value : reject(name, 'a string'))
const boolean = (name, value) => (typeof value === 'boolean' ? String(value) : reject(name, 'a boolean'))
const provider = (name, value) => (value === undefined || typeof value === 'function' ? value : reject(name, 'a function'))

const SSL = {
  ca: ['ssl.ca.pem', pem],
  cert: ['ssl.certificate.pem', pem],
  key: ['ssl.key.pem', pem],
  passphrase: ['ssl.key.password', string],
  rejectUnauthorized: ['enable.ssl.certificate.verification', boolean],
}

const SASL = {
  mechanism: ['sasl.mechanism', string],
  username: ['sasl.username', string],
  password: ['sasl.password', string],
}

function translate(name, given, known, others = []) {
  const entries = Object.entries(given).filter(([key, value]) => value !== undefined && !others.includes(key))
  return entries.map(([key, value]) => {
    if (!Object.hasOwn(known, key)) throw new TypeError(`${name} has the unknown property '${key}': expected ${[...Object.keys(known), ...others].join(', ')}`)
    const [setting, convert] = known[key]
    return { name: setting, value: convert(`${name}.${key}`, value) }
  })
}

/** Returns the settings that the three options stand for, and the token provider. */
function securityOptions({ ssl, sasl, tokenProvider }) {
  if (ssl != null && typeof ssl !== 'boolean' && !isObject(ssl)) reject('options.ssl', 'a boolean or an object')
  if (sasl != null && !isObject(sasl)) reject('options.sasl', 'an object')
  if (tokenProvider && sasl?.oauthBearerProvider) throw new TypeError('options has both tokenProvider and sasl.oauthBearerProvider: remove one')
  const settings = [...translate('options.ssl', isObject(ssl) ? ssl : {}, SSL), ...translate('options.sasl', sasl ?? {}, SASL, ['oauthBearerProvider'])]
  return {
    settings,
    protocol: sasl ? (ssl ? 'SASL_SSL' : 'SASL_PLAINTEXT') : ssl ? 'SSL' : undefined,
    tokenProvider: provider('options.tokenProvider', tokenProvider) ?? provider('options.sasl.oauthBearerProvider', sasl?.oauthBearerProvider),
  }
}

/** Calls a provider and hands its result to the client. It never rejects. */
async function provideToken(tokenProvider, wakeup) {
  try {
    const result = await tokenProvider()
    const { value, expiresAt, extensions = {} } = typeof result === 'string' ? { value: result } : (result ?? {})
    const expiry = types.isDate(expiresAt) ? expiresAt.getTime() : expiresAt
    if (typeof value !== 'string' || !(expiry === undefined || Number.isFinite(expiry)) || !isObject(extensions)) {
      reject("the token provider's result", 'a string or { value, expiresAt, extensions }')
    }
    const pairs = Object.entries(extensions).map(([name, it]) => ({ name, value: String(it) }))
    wakeup.provideToken(value, expiry, pairs)
  } catch (error) {
    wakeup.failToken(typeof error === 'string' ? error : String(error?.message ?? 'the provider has failed'))
  }
}

module.exports = { provideToken, securityOptions }
