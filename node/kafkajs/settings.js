// Translates the configuration and the errors that the producer and the consumer share.

const { KafkaJSConnectionError, KafkaJSError, KafkaJSNonRetriableError, KafkaJSNumberOfRetriesExceeded, KafkaJSProtocolError, KafkaJSSASLAuthenticationError } = require('kafkajs')
const { errorCodes } = require('kafkajs/src/protocol/error')

const { LEVELS } = require('../client/options.js')
const { securityOptions } = require('../client/security.js')
const { KafkaError } = require('../errors.js')

const RETRY = { maxRetryTime: 30_000, initialRetryTime: 300, multiplier: 2, retries: 5 }

const unsupported = (what) => new KafkaJSNonRetriableError(`Ottla's client does not support ${what}`)

/** Returns the logger, the retry policy, and a function that resolves to the arguments of a client. */
function connectionOf({ brokers, ssl, sasl, clientId = 'kafkajs', requestTimeout = 30_000, retry, socketFactory }, logger) {
  if (socketFactory !== undefined) throw unsupported('socketFactory')
  if (ssl?.rejectUnauthorized === false) throw unsupported("ssl.rejectUnauthorized: false. Set ssl.ca to the broker's CA")
  if (sasl && !/^(plain|scram-sha-(256|512)|oauthbearer)$/i.test(sasl.mechanism)) throw unsupported(`the SASL mechanism ${sasl.mechanism}`)
  const security = { ssl: ssl ?? undefined, sasl: sasl ?? undefined }
  try {
    securityOptions(security)
  } catch (error) {
    throw unsupported(`these security options: ${error.message}`)
  }
  const options = {
    ...security,
    clientId,
    requestTimeoutMs: requestTimeout,
    logger: Object.fromEntries(LEVELS.map((level) => [level, (text) => logger[level === 'info' ? 'debug' : level](text)])),
  }
  return {
    logger,
    requestTimeout,
    retry: (own) => ({ ...RETRY, ...retry, ...own }),
    async resolve({ allowAutoTopicCreation = true, metadataMaxAge = 300_000 }) {
      const servers = typeof brokers === 'function' ? await brokers() : brokers
      return [servers, { ...options, allowAutoCreateTopics: allowAutoTopicCreation, metadataMaxAgeMs: metadataMaxAge }]
    },
  }
}

const backoff = ({ initialRetryTime, multiplier, maxRetryTime }, retryCount) => Math.min(initialRetryTime * multiplier ** retryCount, maxRetryTime)

/** Converts an error of Ottla's client, which has already been retried. */
function translate(error) {
  if (error instanceof TypeError || error instanceof RangeError) return new KafkaJSNonRetriableError(error, { cause: error })
  if (!(error instanceof KafkaError)) return error
  const known = errorCodes.find(({ type }) => type === error.code)
  if (known) return new KafkaJSProtocolError({ ...known, message: error.message })
  if (error.kind === 'authentication') return new KafkaJSSASLAuthenticationError(error.message)
  if (error.kind === 'network') return new KafkaJSConnectionError(error.message)
  if (error.kind === 'timed-out') return new KafkaJSNumberOfRetriesExceeded(new KafkaJSError(error, { cause: error }), {})
  return new KafkaJSNonRetriableError(error, { cause: error })
}

const rethrow = (error) => Promise.reject(translate(error))

/** Waits for the first broker, with the retries that KafkaJS makes. */
async function connected(link, timeout, retry) {
  for (let retryCount = 0; ; retryCount++) {
    try {
      return await link.run((client) => client.connected(timeout))
    } catch (error) {
      if (error.recovery !== 'retry') throw translate(error)
      const retryTime = backoff(retry, retryCount)
      if (retryCount >= retry.retries) throw new KafkaJSNumberOfRetriesExceeded(translate(error), { retryCount, retryTime })
      await new Promise((resolve) => setTimeout(resolve, retryTime))
    }
  }
}

module.exports = { backoff, connected, connectionOf, rethrow, translate, unsupported }
