// The errors of the broker and the clients. index.d.ts documents them.

/** A constructor takes a message and fields, or fields that include the message. */
const fieldsOf = (message, fields) => (typeof message === 'object' && message !== null ? message : { ...fields, message })

class KafkaError extends Error {
  constructor(...given) {
    const { kind = 'kafka', code = null, message, recovery = 'fatal', outcome = 'not-written', partition } = fieldsOf(...given)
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
  constructor(...given) {
    const { reason = 'data', registryCode = null, ...fields } = fieldsOf(...given)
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
