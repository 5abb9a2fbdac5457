// The result of `kafka.consumer()`: the subscription, the connection, and restarts after a crash.

const { KafkaJSNonRetriableError } = require('kafkajs')

const { Link } = require('../client/link.js')
const { clientOptions } = require('../client/options.js')
const { Producer } = require('../client/producer.js')
const native = require('../native.js')
const { Events } = require('./events.js')
const { Runner } = require('./runner.js')
const { bytes, connected, ms, rethrow, translate } = require('./settings.js')

const EVENTS = ['HEARTBEAT', 'COMMIT_OFFSETS', 'GROUP_JOIN', 'FETCH', 'FETCH_START', 'START_BATCH_PROCESS', 'END_BATCH_PROCESS', 'CONNECT', 'DISCONNECT', 'STOP', 'CRASH', 'REBALANCING']

function settingsOf(config, topics) {
  const sessionTimeoutMs = ms(config.sessionTimeout, 30_000, 2)
  return {
    groupId: config.groupId,
    groupProtocol: 'classic',
    partitionAssignmentStrategy: 'RoundRobinAssigner',
    sessionTimeoutMs,
    heartbeatIntervalMs: Math.min(ms(config.heartbeatInterval, 3_000), sessionTimeoutMs - 1),
    maxPollIntervalMs: ms(config.rebalanceTimeout, Math.max(60_000, sessionTimeoutMs), sessionTimeoutMs),
    maxPartitionFetchBytes: bytes(config.maxBytesPerPartition, 1_048_576),
    fetchMinBytes: bytes(config.minBytes, 1),
    fetchMaxBytes: bytes(config.maxBytes, 10_485_760),
    fetchMaxWaitMs: ms(config.maxWaitTimeInMs, 5_000),
    isolationLevel: config.readUncommitted ? 'read_uncommitted' : 'read_committed',
    clientRack: config.rackId ?? '',
    enableAutoCommit: false,
    // If the topics differ in this, the runner moves the others to their ends.
    autoOffsetReset: [...topics.values()].includes(true) ? 'earliest' : 'latest',
  }
}

function checkPartition({ topic, partition }) {
  if (!topic) throw new KafkaJSNonRetriableError(`Invalid topic ${topic}`)
  if (Number.isNaN(Number(partition))) throw new KafkaJSNonRetriableError(`Invalid partition, expected a number received ${partition}`)
}

function toOffset(offset, least) {
  const number = Number(offset ?? Number.NaN)
  if (!Number.isSafeInteger(number)) throw new KafkaJSNonRetriableError(`Invalid offset, expected a long received ${offset}`)
  if (number < least) throw new KafkaJSNonRetriableError('Offset must not be a negative number')
  return number
}

function toCommit({ topic, partition, offset, metadata }) {
  checkPartition({ topic, partition })
  const commit = { topic, partition: Number(partition), offset: toOffset(offset, 0), metadata: metadata ?? undefined }
  if (metadata != null && typeof metadata !== 'string') throw new KafkaJSNonRetriableError(`Invalid offset metadata, expected string or null, received ${metadata}`)
  return commit
}

function checkSelection(selection, verb) {
  for (const it of selection) {
    if (!it?.topic) throw new KafkaJSNonRetriableError(`Invalid topic ${it?.topic || it}`)
    const isValid = it.partitions === undefined || (Array.isArray(it.partitions) && !it.partitions.map(Number).includes(Number.NaN))
    if (!isValid) throw new KafkaJSNonRetriableError(`Array of valid partitions required to ${verb} specific partitions instead of ${it.partitions}`)
  }
}

class Consumer {
  #connection
  #config
  #retry
  #logger
  #events
  /** Whether to read each topic from its beginning. */
  #topics = new Map()
  #runner
  #starting
  #stopping
  #restart
  /** Counts the calls of `stop`, each of which calls a restart off. */
  #stops = 0
  /** The first unresolved offset of each partition, for a restart before its first commit. */
  #unresolved = new Map()

  constructor(connection, config) {
    const { groupId, sessionTimeout = 30_000, heartbeatInterval = 3_000 } = config
    if (!groupId) throw new KafkaJSNonRetriableError('Consumer groupId must be a non-empty string.')
    if (heartbeatInterval >= sessionTimeout) {
      const advice = 'It is recommended to set heartbeatInterval to approximately a third of the sessionTimeout.'
      throw new KafkaJSNonRetriableError(`Consumer heartbeatInterval (${heartbeatInterval}) must be lower than sessionTimeout (${sessionTimeout}). ${advice}`)
    }
    this.#connection = connection
    this.#config = config
    this.#retry = connection.retry(config.retry ?? { retries: 5 })
    this.#logger = connection.logger.namespace('Consumer')
    this.#events = new Events('consumer', EVENTS, ['RECEIVED_UNSUBSCRIBED_TOPICS'], this.#logger)
  }

  get events() {
    return this.#events.types
  }

  on(type, listener) {
    return this.#events.on(type, listener)
  }

  logger() {
    return this.#logger
  }

  /** Resolves to a native consumer that has reached a broker. */
  async #open() {
    const [address, shared] = await this.#connection.resolve(this.#config)
    const { logger, tokenProvider, servers, settings } = clientOptions('Consumer', [address, { ...shared, ...settingsOf(this.#config, this.#topics) }])
    const link = new Link(logger, tokenProvider, (wakeup) => new native.Consumer(wakeup, servers, settings, true))
    try {
      await connected(link, this.#connection.requestTimeout, this.#retry)
    } catch (error) {
      await link.close(() => link.run((consumer) => consumer.close(0)))
      throw error
    }
    return link
  }

  /** Runs an admin operation on a connection of its own. */
  async #ask(operation, fields) {
    const link = await this.#open().catch(rethrow)
    try {
      return await link.run((consumer) => consumer.run(operation, JSON.stringify(fields))).catch(rethrow)
    } finally {
      await link.close(() => link.run((consumer) => consumer.close(this.#connection.requestTimeout)))
    }
  }

  /** The settings of the native consumer depend on the subscription, so this only checks the connection. */
  async connect() {
    await this.#ask('describe_cluster', {})
    this.#events.emit('CONNECT')
  }

  async disconnect() {
    await this.stop()
    this.#events.emit('DISCONNECT')
  }

  stop() {
    this.#stops += 1
    clearTimeout(this.#restart)
    this.#stopping ??= this.#stop().finally(() => {
      this.#stopping = undefined
    })
    return this.#stopping
  }

  async #stop() {
    await this.#starting
    if (this.#runner === undefined) return
    await this.#runner.stop()
    this.#connection.runners.delete(this.#runner)
    this.#runner = undefined
    this.#events.emit('STOP')
  }

  /** Like KafkaJS, this creates the topics if that is allowed, and rejects those that cannot be read. */
  async #lookUp(topics) {
    const [servers, options] = await this.#connection.resolve(this.#config)
    const producer = new Producer(servers, { ...options, enableIdempotence: false })
    try {
      await Promise.all(topics.map((topic) => producer.partitionCount(topic)))
    } finally {
      await producer.close()
    }
  }

  async subscribe({ topic, topics: given, fromBeginning = false }) {
    const topics = given ?? (topic && [topic])
    if (this.#runner !== undefined) throw new KafkaJSNonRetriableError('Cannot subscribe to topic while consumer is running')
    if (!topics) throw new KafkaJSNonRetriableError('Missing required argument "topics"')
    if (!Array.isArray(topics)) throw new KafkaJSNonRetriableError('Argument "topics" must be an array')
    const patterns = topics.filter((it) => typeof it !== 'string')
    for (const it of patterns) {
      if (!(it instanceof RegExp)) throw new KafkaJSNonRetriableError(`Invalid topic ${it} (${typeof it}), the topic name has to be a String or a RegExp`)
    }
    const existing = patterns.length > 0 ? await this.#ask('list_topics', { internal: true }) : []
    const matches = existing.map(({ name }) => name).filter((name) => patterns.some((it) => name.search(it) >= 0))
    const names = topics.filter((it) => typeof it === 'string')
    for (const name of [...names, ...matches]) this.#topics.set(name, Boolean(fromBeginning))
    if (names.length > 0) await this.#lookUp(names).catch(rethrow)
  }

  async run(options = {}) {
    if (this.#runner !== undefined || this.#starting !== undefined) {
      return this.#logger.warn('consumer#run was called, but the consumer is already running', { groupId: this.#config.groupId })
    }
    const parts = { config: this.#config, topics: this.#topics, retry: this.#retry, events: this.#events, logger: this.#logger, unresolved: this.#unresolved }
    const runner = new Runner(parts, options)
    // KafkaJS allows `seek` and `pause` as soon as `run` has been called.
    this.#runner = runner
    this.#connection.runners.add(runner)
    const opened = this.#open()
    this.#starting = opened.then((link) => runner.start(link), runner.fail.bind(runner)).finally(() => {
      this.#starting = undefined
    })
    runner.ended.then((crash) => crash && this.#onCrash(translate(crash.error), options))
    await Promise.race([runner.joined, runner.ended])
  }

  async #onCrash(error, options) {
    const { groupId } = this.#config
    this.#logger.error(`Crash: ${error.name}: ${error.message}`, { groupId, retryCount: error.retryCount, stack: error.stack })
    const wasStopping = this.#stopping !== undefined
    const disconnected = this.disconnect()
    const stops = this.#stops
    await disconnected
    const origin = (it) => (it.cause ? origin(it.cause) : it)
    const isRetriable = !wasStopping && (error.name === 'KafkaJSNumberOfRetriesExceeded' || origin(error).retriable === true)
    const restart = isRetriable && (await this.#mayRestart(error))
    this.#events.emit('CRASH', { error, groupId, restart })
    if (restart && stops === this.#stops) this.#restart = setTimeout(() => this.run(options), error.retryTime || this.#retry.initialRetryTime)
  }

  async #mayRestart(cause) {
    try {
      return !this.#retry.restartOnFailure || (await this.#retry.restartOnFailure(cause))
    } catch (error) {
      this.#logger.error('restartOnFailure has failed, so the consumer restarts', { error: error?.message ?? error, cause: cause.message, groupId: this.#config.groupId })
      return true
    }
  }

  #running() {
    if (this.#runner === undefined) throw new KafkaJSNonRetriableError('Consumer group was not initialized, consumer#run must be called first')
    return this.#runner
  }

  async commitOffsets(offsets = []) {
    const checked = offsets.map(toCommit)
    await this.#running().commit(checked).catch(rethrow)
  }

  seek({ topic, partition, offset }) {
    checkPartition({ topic, partition })
    const to = toOffset(offset, -2)
    this.#running().seek({ topic, partition: Number(partition) }, to < 0 ? ['latest', 'earliest'][-1 - to] : { offset: to })
  }

  pause(selection = []) {
    checkSelection(selection, 'pause')
    this.#running().setPaused(selection, true)
  }

  resume(selection = []) {
    checkSelection(selection, 'resume')
    this.#running().setPaused(selection, false)
  }

  paused() {
    return this.#runner?.paused() ?? []
  }

  async describeGroup() {
    const admin = this.#connection.admin()
    try {
      await admin.connect()
      return (await admin.describeGroups([this.#config.groupId])).groups[0]
    } finally {
      await admin.disconnect()
    }
  }
}

/** Like that of KafkaJS, the result is a plain object whose functions need no `this`. */
function createConsumer(connection, config) {
  const consumer = new Consumer(connection, config)
  const methods = Object.getOwnPropertyNames(Consumer.prototype).filter((name) => name !== 'constructor' && name !== 'events')
  return { ...Object.fromEntries(methods.map((name) => [name, consumer[name].bind(consumer)])), events: consumer.events }
}

module.exports = { createConsumer }
