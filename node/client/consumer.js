// The class Consumer. consumer.d.ts documents it.

const { performance } = require('node:perf_hooks')

const { object, optional, parameters, positive, reject, string, timeout } = require('../arguments.js')
const { closed, invalid } = require('../errors.js')
const native = require('../native.js')
const { Iteration } = require('./iteration.js')
const { Link, disposeWith } = require('./link.js')
const options = require('./options.js')
const { Reader } = require('./reader.js')
const { DESERIALIZER_OPTIONS } = require('./serializers.js')

const { callback, list, signal, signalOptions, topicPartition } = options

const FOREVER = Number.POSITIVE_INFINITY

const topics = list(string)
const partitions = list(topicPartition)
const batchOptions = object({ maxRecords: optional(positive), signal })
const pollOptions = object({ maxRecords: optional(positive), signal, timeout: optional(timeout) })

const assignment = object({ topic: string, partition: (_, value) => value, start: optional(options.start) })
const target = (id, start = 'committed') => ({ ...id, start: JSON.stringify(start) })
const targets = list((name, value) => target(topicPartition(name, value), assignment(name, value).start))
const offsets = list((name, value) => ({ ...topicPartition(name, value), offset: options.offset(`${name}.offset`, value.offset) }))

const CONSUMER_OPTIONS = {
  group: optional(string),
  topics: optional(topics),
  pattern: optional(string),
  assign: optional(targets),
  ...DESERIALIZER_OPTIONS,
  onAssigned: optional(callback),
  onRevoked: optional(callback),
  onLost: optional(callback),
}

/** The link and the reader that each batch came from. */
const sources = new WeakMap()

/** Validates a batch for a transaction, and returns its native consumer. */
function consumerOf(name, batch) {
  const source = sources.get(batch) ?? reject(name, 'an array from consumer.batches() or consumer.poll(), not a copy', batch)
  if (source.reader.batch !== batch) throw invalid("a transaction needs the consumer's latest batch, but it has returned more records since")
  return source.link.client
}

class Consumer {
  #link
  #reader
  #isIterating = false

  constructor(...given) {
    const { logger, tokenProvider, servers, settings, group, topics, pattern, assign, ...functions } = options.clientOptions('Consumer', given, CONSUMER_OPTIONS)
    const { keyDeserializer, valueDeserializer, ...callbacks } = functions
    if (topics && assign) throw new TypeError('options has both topics and assign: a consumer either joins a group or is assigned partitions')
    if (pattern !== undefined && (topics || assign)) throw new TypeError('options has pattern, so it can have neither topics nor assign')
    if (group !== undefined) settings.push({ name: 'group.id', value: group })
    const listens = Object.values(callbacks).some(Boolean)
    this.#link = new Link(logger, tokenProvider, (wakeup) => {
      const consumer = options.withGivenNames(settings, () => new native.Consumer(wakeup, servers, settings, listens))
      try {
        if (topics) consumer.subscribe(topics)
        if (pattern !== undefined) consumer.subscribePattern(pattern)
        if (assign) consumer.assign(assign)
      } catch (error) {
        consumer.release()
        throw error
      }
      return consumer
    })
    this.#reader = new Reader(this.#link, callbacks, { keyDeserializer, valueDeserializer })
  }

  #checkIdle() {
    if (this.#link.isClosed) throw closed()
    if (this.#isIterating) throw invalid('another loop is iterating over the consumer: only one may do so at a time')
  }

  #iterate(signal, tryNext, next) {
    this.#checkIdle()
    this.#isIterating = true
    const onEnd = () => {
      this.#isIterating = false
      this.#reader.putBack()
    }
    let hasStarted = false
    const startOrContinue = (signal) => {
      if (!hasStarted) this.#reader.startLoop()
      hasStarted = true
      return next(signal)
    }
    return new Iteration(signal, { tryNext, next: startOrContinue, onEnd })
  }

  async #batch(most, timeout, signal) {
    const batch = await this.#reader.nextBatch(most, timeout, signal)
    if (batch !== null) sources.set(batch, { link: this.#link, reader: this.#reader })
    return batch
  }

  [Symbol.asyncIterator]() {
    return this.records()
  }

  records(...given) {
    const [{ signal }] = parameters('records', given, { options: signalOptions })
    const reader = this.#reader
    return this.#iterate(
      signal,
      () => reader.tryRecord(),
      (signal) => reader.nextRecord(signal),
    )
  }

  batches(...given) {
    const [{ maxRecords, signal }] = parameters('batches', given, { options: batchOptions })
    return this.#iterate(signal, undefined, (signal) => this.#batch(maxRecords, FOREVER, signal))
  }

  async poll(...given) {
    const [{ maxRecords, timeout = FOREVER, signal }] = parameters('poll', given, { options: pollOptions })
    this.#checkIdle()
    return this.#batch(maxRecords, timeout, signal)
  }

  /** Calls a native method that depends on the positions, or changes them. */
  #call(method, given, checks) {
    const checked = parameters(method, given, checks)
    this.#reader.putBack()
    this.#link.call((consumer) => consumer[method](...checked))
  }

  subscribe(...given) {
    this.#call('subscribe', given, { topics })
  }

  subscribePattern(...given) {
    this.#call('subscribePattern', given, { pattern: string })
  }

  assign(...given) {
    this.#call('assign', given, { partitions: targets })
  }

  pause(...given) {
    this.#call('pause', given, { partitions })
  }

  resume(...given) {
    this.#call('resume', given, { partitions })
  }

  seek(...given) {
    const [partition, to] = parameters('seek', given, { partition: topicPartition, to: options.start })
    this.#reader.putBack()
    this.#link.call((consumer) => consumer.seek(target(partition, to)))
  }

  stop() {
    if (!this.#link.isClosed) this.#call('stop', [], {})
  }

  assignment() {
    return this.#link.call((consumer) => consumer.assignment())
  }

  async ready(...given) {
    const [{ timeout, signal }] = parameters('ready', given, { options: options.waitOptions })
    await this.#link.run((consumer) => consumer.ready(timeout), signal)
  }

  async position(...given) {
    const [partition, { signal }] = parameters('position', given, { partition: topicPartition, options: signalOptions })
    this.#reader.putBack()
    return this.#link.run((consumer) => consumer.position(partition), signal)
  }

  async commit(...given) {
    const [chosen, { signal }] = parameters('commit', given, { offsets: optional(offsets), options: signalOptions })
    signal?.throwIfAborted()
    this.#reader.beforeCommit()
    await this.#link.run((consumer) => consumer.commit(chosen), signal)
  }

  status() {
    this.#reader.putBack()
    return this.#link.status()
  }

  async close(...given) {
    const [{ timeout }] = parameters('close', given, { options: options.closeOptions })
    // The `close` that runs this callback continues when the callback returns.
    if (this.#reader.isInsideLeave) return
    return this.#link.close(async () => {
      const start = performance.now()
      const close = () => this.#link.run((consumer) => consumer.close(Math.max(0, timeout - Math.floor(performance.now() - start))))
      try {
        this.#reader.beforeClose()
        await this.#reader.leave(timeout)
      } catch (error) {
        await close().catch(({ message }) => this.#link.log('error', `cannot close the consumer: ${message}`))
        throw error
      }
      await close()
    })
  }
}

disposeWith(Consumer, Consumer.prototype.close)

module.exports = { Consumer, consumerOf }
