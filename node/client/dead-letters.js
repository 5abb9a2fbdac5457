// Decides which failures of `Consumer.process` make dead letters, and writes those to a topic.

const { KafkaError } = require('../errors.js')

/** The prefix that brokers use for the dead letters of share groups (KIP-1191). */
const HEADER = '__dlq.errors.'

/** A record is committed once its dead letter is acknowledged, so that must be durable. */
const IGNORED_SETTINGS = ['acks', 'request.required.acks', 'transactional.id']

/** A large record may have fit into its topic only because it was compressed. Its dead letter tries these in turn, starting with the consumer's settings. */
const CODECS = [undefined, 'gzip', 'zstd']

const REGISTRY_FAULTS = ['network', 'server', 'denied', 'rejected', 'settings']

/** An error and those that have caused it. */
function causesOf(error) {
  const causes = new Set([error])
  for (const it of causes) {
    for (const cause of it instanceof AggregateError ? [it.cause, ...it.errors] : [it?.cause]) causes.add(cause)
  }
  return [...causes]
}

const isTemporary = (error) => causesOf(error).some((it) => it?.recovery === 'retry')

/** Whether every record would fail, because of a client's credentials, settings or state. */
function isSetupFault(error) {
  return causesOf(error).some((it) => it instanceof KafkaError && (['authentication', 'stopped'].includes(it.kind) || REGISTRY_FAULTS.includes(it.reason)))
}

const mayBeTooLarge = ({ kind, code }) => kind === 'invalid' || ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE'].includes(code)

class DeadLetterTopic {
  #topic
  #settings
  #newProducer
  #producers = new Map()

  /** `settings` are the consumer's, by Kafka's names. */
  constructor(topic, settings, newProducer) {
    this.#topic = topic
    this.#settings = settings
    this.#newProducer = newProducer
  }

  #producer(codec) {
    if (!this.#producers.has(codec)) {
      // The sizes limit uncompressed bytes, which the topic of the record did not.
      const own = codec === undefined ? {} : { 'compression.type': codec, 'compression.level': -1, 'max.request.size': 2 ** 30, 'buffer.memory': 2 ** 30 }
      const shared = Object.entries(this.#settings).filter(([name]) => !IGNORED_SETTINGS.includes(name) && !(name in own))
      this.#producers.set(codec, this.#newProducer({ ...Object.fromEntries(shared), ...own }))
    }
    return this.#producers.get(codec)
  }

  async send(record, error, attempts) {
    const { topic, partition, offset } = record
    const fields = { topic, partition, offset, group: this.#settings['group.id'] ?? '', 'delivery.count': attempts, message: String(error).slice(0, 1000) }
    const own = record.headerList.filter(([name]) => !name.startsWith(HEADER))
    const headers = [...own, ...Object.entries(fields).map(([name, it]) => [HEADER + name, String(it)])]
    for (const codec of CODECS) {
      try {
        return await this.#producer(codec).send(this.#topic, { key: record.rawKey, value: record.rawValue, headers })
      } catch (failure) {
        if (codec === CODECS.at(-1) || !mayBeTooLarge(failure)) throw failure
      }
    }
  }

  async close() {
    await Promise.all(Array.from(this.#producers.values(), (it) => it.close()))
  }
}

module.exports = { DeadLetterTopic, isSetupFault, isTemporary }
