// The errors of the broker and the clients. index.d.ts documents them.

class KafkaError extends Error {
  constructor({ kind, code = null, message, recovery = 'fatal', outcome = 'not-written', partition }) {
    super(message)
    this.name = 'KafkaError'
    this.kind = kind
    this.code = code
    this.recovery = recovery
    this.outcome = outcome
    if (partition) this.partition = partition
  }
}

class SchemaError extends KafkaError {
  constructor({ reason, registryCode = null, ...fields }) {
    super({ ...fields, kind: 'schema' })
    this.name = 'SchemaError'
    this.reason = reason
    this.registryCode = registryCode
  }
}

/** An error of the class that fits its fields. */
const errorOf = (fields) => (fields.kind === 'schema' ? new SchemaError(fields) : new KafkaError(fields))

/** The native module reports an error as JSON in the message. */
function fromNative(error) {
  return error.message?.startsWith('{"') ? errorOf(JSON.parse(error.message)) : error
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

module.exports = { KafkaError, SchemaError, attempt, closed, errorOf, fromNative, invalid }
