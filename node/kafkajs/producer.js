// The result of `kafka.producer()`. KafkaJS takes `acks` and `compression` with each send, so this
// has one native producer for each combination that is used, and one for transactions.

const { KafkaJSError, KafkaJSNonRetriableError, Partitioners } = require('kafkajs')

const { Producer } = require('../client/producer.js')
const { Events } = require('./events.js')
const { connected, rethrow, translate } = require('./settings.js')

const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd']

function check({ acks = -1, topicMessages = [] }, isIdempotent) {
  if (isIdempotent && acks !== -1) throw new KafkaJSNonRetriableError("Not requiring ack for all messages invalidates the idempotent producer's EoS guarantees")
  for (const { topic, messages } of topicMessages) {
    if (!topic) throw new KafkaJSNonRetriableError('Invalid topic')
    if (!messages) throw new KafkaJSNonRetriableError(`Invalid messages array [${messages}] for topic "${topic}"`)
    if (messages.some(({ value }) => value === undefined)) throw new KafkaJSNonRetriableError(`Invalid message without value for topic "${topic}"`)
  }
}

/** KafkaJS ignores other properties, and sends a header's array as repeated headers. */
function convert({ key, value, headers, timestamp, partition }) {
  return { key, value, headers, timestamp, partition: typeof partition === 'string' ? Number(partition) : partition }
}

/** One entry for each partition, with the offset of its first record. */
function summarize(topicName, positions) {
  const firsts = new Map()
  for (const { partition, offset } of positions) if (!firsts.has(partition)) firsts.set(partition, offset)
  return [...firsts].sort(([a], [b]) => a - b).map(([partition, offset]) => ({ topicName, partition, errorCode: 0, baseOffset: String(offset) }))
}

class Producers {
  #config
  #servers
  #options
  #all = new Map()
  #partitioner
  /** For a custom partitioner: the partitions of each topic, and when they expire. */
  #partitions = new Map()
  #transaction
  /** The sends that have not ended. */
  #sends = new Set()

  constructor(config, [servers, options], requestTimeout) {
    this.#config = config
    this.#servers = servers
    // A send waits for its own batch, and fails after about as long as KafkaJS retries.
    this.#options = { ...options, lingerMs: 0, stickyPartitioningLingerMs: 0, maxRequestSize: 2 ** 25, maxQueuedBytes: 2 ** 31 - 1, deliveryTimeoutMs: 2 * requestTimeout }
    const { createPartitioner = Partitioners.DefaultPartitioner } = config
    this.#partitioner = createPartitioner === Partitioners.DefaultPartitioner ? undefined : createPartitioner()
  }

  #get(key, settings) {
    if (!this.#all.has(key)) this.#all.set(key, new Producer(this.#servers, { ...this.#options, ...settings }))
    return this.#all.get(key)
  }

  plain({ acks = -1, compression = 0 } = {}) {
    return this.#get(`${acks} ${compression}`, { acks, compressionType: CODECS[compression] ?? compression, enableIdempotence: this.#config.idempotent ?? false })
  }

  #partitionsOf(topic) {
    const known = this.#partitions.get(topic)
    if (known !== undefined && Date.now() < known.expiresAt) return known.partitions
    const describe = () => Producer.linkOf(this.plain()).run((client) => client.run('describe_topic', JSON.stringify({ topic })))
    // The first call creates the topic if the broker allows that.
    const partitions = this.plain().partitionCount(topic).then(describe)
    this.#partitions.set(topic, { partitions, expiresAt: Date.now() + this.#options.metadataMaxAgeMs })
    partitions.catch(() => this.#partitions.delete(topic))
    return partitions
  }

  async #sendTopic(sender, { topic, messages }) {
    const converted = messages.map(convert)
    if (this.#partitioner !== undefined) {
      const { partitions } = await this.#partitionsOf(topic)
      const partitionMetadata = partitions.map(({ partition, leader, replicas, isr }) => ({ partitionErrorCode: 0, partitionId: partition, leader: leader ?? -1, replicas, isr }))
      for (const [index, message] of messages.entries()) converted[index].partition = this.#partitioner({ topic, partitionMetadata, message })
    }
    return summarize(topic, await sender.sendAll(topic, converted))
  }

  async send(sender, { acks, topicMessages = [] }) {
    const sent = Promise.all(topicMessages.map((it) => this.#sendTopic(sender, it)))
    this.#sends.add(sent)
    try {
      const results = await sent
      return acks === 0 ? [] : results.flat()
    } catch (error) {
      throw translate(error)
    } finally {
      this.#sends.delete(sent)
    }
  }

  async transaction() {
    const { transactionalId, transactionTimeout = 60_000 } = this.#config
    if (this.#transaction !== undefined) throw new KafkaJSNonRetriableError('There is already an ongoing transaction for this producer. Please end the transaction before beginning another.')
    const begun = this.#get('transactional', { transactionalId, transactionTimeoutMs: transactionTimeout }).begin()
    this.#transaction = begun
    const isActive = () => this.#transaction === begun
    const release = () => {
      if (isActive()) this.#transaction = undefined
    }
    const open = await begun.catch((error) => rethrow(release() ?? error))
    const guarded = (call) => async (argument) => {
      if (!isActive()) throw new KafkaJSNonRetriableError('Cannot continue to use transaction once ended')
      return call(argument)
    }
    const sendBatch = guarded((batch) => check(batch, true) ?? this.send(open, batch))
    let hasFailed = false
    return {
      isActive,
      sendBatch,
      send: ({ topic, messages, acks }) => sendBatch({ acks, topicMessages: [{ topic, messages }] }),
      sendOffsets: guarded(({ consumerGroupId, topics }) => {
        const offsets = topics.flatMap(({ topic, partitions }) => partitions.map((it) => ({ ...it, topic, offset: Number(it.offset) })))
        open.sendOffsets(offsets, { group: consumerGroupId })
      }),
      commit: guarded(async () => {
        await Promise.allSettled(this.#sends)
        const result = await open.commit().catch((error) => {
          hasFailed = true
          return rethrow(error)
        })
        hasFailed = result !== 'committed'
        if (hasFailed) throw new KafkaJSNonRetriableError('The transaction was aborted, because the group has rebalanced')
        release()
      }),
      // A commit that has failed has already aborted the transaction, but callers still call this.
      abort: guarded(() => (hasFailed ? release() : open.abort().catch(rethrow).finally(release))),
    }
  }

  async close() {
    await Promise.allSettled(this.#sends)
    await Promise.all(Array.from(this.#all.values(), (it) => it.close())).catch(rethrow)
  }
}

function createProducer(connection, config) {
  const logger = connection.logger.namespace('Producer')
  const events = new Events('producer', ['CONNECT', 'DISCONNECT'], [], logger)
  const { idempotent = false, transactionalId } = config
  let connecting
  let producers
  const current = () => {
    if (producers === undefined) throw new KafkaJSError('The producer is disconnected')
    return producers
  }
  const open = async () => {
    const created = new Producers(config, await connection.resolve(config), connection.requestTimeout)
    try {
      await connected(Producer.linkOf(created.plain()), connection.requestTimeout, connection.retry(config.retry))
    } catch (error) {
      await created.close()
      throw translate(error)
    }
    producers = created
  }
  const sendBatch = async (batch) => check(batch, idempotent) ?? current().send(current().plain(batch), batch)
  return {
    events: events.types,
    on: (type, listener) => events.on(type, listener),
    logger: () => logger,
    isIdempotent: () => idempotent,
    sendBatch,
    send: ({ topic, messages, acks, compression }) => sendBatch({ acks, compression, topicMessages: [{ topic, messages }] }),
    async connect() {
      connecting ??= open()
      await connecting.catch((error) => {
        connecting = undefined
        throw error
      })
      events.emit('CONNECT')
    },
    async disconnect() {
      await connecting?.catch(() => {})
      const closing = producers
      connecting = producers = undefined
      await closing?.close()
      events.emit('DISCONNECT')
    },
    async transaction() {
      if (!transactionalId) throw new KafkaJSNonRetriableError('Must provide transactional id for transactional producer')
      return current().transaction()
    },
  }
}

module.exports = { createProducer }
