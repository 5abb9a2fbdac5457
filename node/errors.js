// The error of the broker and the clients. index.d.ts documents it.

class KafkaError extends Error {
  constructor({ kind, code = null, message, recovery = 'fatal', outcome = 'not-written' }) {
    super(message)
    this.name = 'KafkaError'
    this.kind = kind
    this.code = code
    this.recovery = recovery
    this.outcome = outcome
  }
}

/** The native module reports an error as JSON in the message. */
function fromNative(error) {
  return error.message?.startsWith('{"') ? new KafkaError(JSON.parse(error.message)) : error
}

/** Calls the native module synchronously. */
function attempt(call) {
  try {
    return call()
  } catch (error) {
    throw fromNative(error)
  }
}

const invalid = (message) => new KafkaError({ kind: 'invalid', message })
const closed = () => new KafkaError({ kind: 'stopped', message: 'the client is closed' })

module.exports = { KafkaError, attempt, closed, fromNative, invalid }
