// Translates `ssl` and `sasl`. KafkaJS passes `ssl` to Node's `tls.connect`, which has more options than Ottla's client.

const { securityOptions } = require('../client/security.js')

const TLS_VERSIONS = ['TLSv1.2', 'TLSv1.3']

const withoutNulls = (object) => Object.fromEntries(Object.entries(object).filter(([, value]) => value != null))

/** KafkaJS ignores the properties of other mechanisms. */
function saslOf({ mechanism, username, password, oauthBearerProvider, authorizationIdentity }) {
  const login = /oauthbearer/i.test(mechanism) ? { oauthBearerProvider } : { username, password, authorizationIdentity }
  return withoutNulls({ mechanism, ...login })
}

/** Returns the `options` of Ottla's client, or the `obstacle` that it cannot apply. */
function securityOf({ brokers, ssl, sasl }) {
  const { servername, minVersion = 'TLSv1.2', maxVersion = 'TLSv1.3', ...files } = ssl && typeof ssl === 'object' ? withoutNulls(ssl) : {}
  // Ottla's client sends and verifies each broker's own name.
  const isOwnName = Array.isArray(brokers) && brokers.every((it) => String(it).split(':')[0] === servername)
  if (servername && !isOwnName) return { obstacle: 'an ssl.servername that is not the host of its brokers' }
  const versions = TLS_VERSIONS.filter((it) => minVersion <= it && it <= maxVersion)
  if (versions.length === 0) return { obstacle: 'TLS versions that exclude 1.2 and 1.3' }
  const options = { ssl: ssl ? files : undefined, sasl: sasl ? saslOf(sasl) : undefined }
  try {
    securityOptions(options)
  } catch (error) {
    return { obstacle: `security options that only KafkaJS supports (${error.message})` }
  }
  return { options: { ...options, sslEnabledProtocols: ssl ? versions.join() : undefined } }
}

module.exports = { securityOf }
