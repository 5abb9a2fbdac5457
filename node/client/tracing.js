// OpenTelemetry spans that follow its conventions for messaging. The application passes the module
// @opentelemetry/api, so this package does not depend on it.

const { isUtf8 } = require('node:buffer')

const { optional, reject } = require('../arguments.js')
const { Delivery } = require('./delivery.js')
const { Outbox, toArray } = require('./outbox.js')
const { pairsOf, toMessage } = require('./stage.js')

const tracingOption = optional((name, value) => (value.trace && value.context && value.propagation ? value : reject(name, "the module '@opentelemetry/api'", value)))

const place = ({ partition, offset }) => ({ 'messaging.destination.partition.id': String(partition), 'messaging.kafka.offset': offset })

class Tracing {
  #api
  #tracer
  #clientId
  #group

  constructor(api, settings) {
    const setting = (wanted) => settings.findLast(({ name }) => name.replaceAll('_', '.') === wanted)?.value
    this.#api = api
    this.#tracer = api.trace.getTracer('ottla')
    this.#clientId = setting('client.id') ?? 'ottla'
    this.#group = setting('group.id')
  }

  #attributes(operation, topic, key, value) {
    const text = key instanceof Uint8Array && isUtf8(key) ? Buffer.from(key).toString() : key
    return {
      'messaging.system': 'kafka',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': topic,
      'messaging.client.id': this.#clientId,
      ...(typeof text === 'string' && { 'messaging.kafka.message.key': text }),
      ...(value === null && { 'messaging.kafka.message.tombstone': true }),
    }
  }

  #fail(span, error) {
    span.setAttribute('error.type', error?.code ?? error?.kind ?? error?.name ?? '_OTHER')
    span.setStatus({ code: this.#api.SpanStatusCode.ERROR, message: String(error?.message ?? error) })
  }

  /** Calls `send` with messages that carry the contexts of their spans, which end with its delivery. */
  send(topic, given, send) {
    const { context, propagation, trace, SpanKind } = this.#api
    const spans = []
    const end = (error, positions) => {
      for (const [index, span] of spans.entries()) {
        if (error) this.#fail(span, error)
        else span.setAttributes(place(Array.isArray(positions) ? positions[index] : positions))
        span.end()
      }
    }
    const traced = (it) => {
      const message = toMessage(it)
      // The producer rejects these with its usual errors.
      if (typeof message !== 'object' || Array.isArray(message) || typeof (message.headers ?? {}) !== 'object') return message
      const span = this.#tracer.startSpan(`send ${topic}`, { kind: SpanKind.PRODUCER, attributes: this.#attributes('send', topic, message.key, message.value) })
      spans.push(span)
      const carrier = {}
      propagation.inject(trace.setSpan(context.active(), span), carrier)
      const own = pairsOf(message.headers ?? {}).filter((pair) => !Object.hasOwn(carrier, pair?.[0]))
      const { key, value, timestamp, partition } = message
      return { ...message, key, value, timestamp, partition, headers: [...own, ...Object.entries(carrier)] }
    }
    const delivery = send(given.map(traced))
    if (delivery instanceof Delivery) Delivery.observe(delivery, end)
    // The new promise keeps a wrong argument an unhandled rejection.
    else return delivery.catch((error) => Promise.reject(end(error) ?? error))
    return delivery
  }

  /** Runs `work` in a span that continues the trace of the record's producer. */
  processing(record, work) {
    const { context, propagation, trace, SpanKind } = this.#api
    const carrier = Object.fromEntries(record.headerList.filter(([, value]) => value !== null).map(([name, value]) => [name, String(value)]))
    const sent = propagation.extract(context.active(), carrier)
    const origin = trace.getSpanContext(sent)
    const attributes = {
      ...this.#attributes('process', record.topic, record.rawKey, record.rawValue),
      ...place(record),
      ...(this.#group && { 'messaging.consumer.group.name': this.#group }),
    }
    const options = { kind: SpanKind.CONSUMER, attributes, links: origin?.isRemote ? [{ context: origin }] : [] }
    return this.#tracer.startActiveSpan(`process ${record.topic}`, options, sent, async (span) => {
      try {
        return await work(record)
      } catch (error) {
        span.recordException(error instanceof Error ? error : String(error))
        this.#fail(span, error)
        throw error
      } finally {
        span.end()
      }
    })
  }
}

class TracedOutbox extends Outbox {
  #tracing

  constructor(tracing, ...rest) {
    super(...rest)
    this.#tracing = tracing
  }

  send(topic, message, options) {
    return this.#tracing.send(topic, [message], ([traced]) => super.send(topic, traced, options))
  }

  sendAll(topic, messages, options) {
    try {
      return this.#tracing.send(topic, toArray(messages), (traced) => super.sendAll(topic, traced, options))
    } catch (error) {
      return Promise.reject(error)
    }
  }
}

module.exports = { TracedOutbox, Tracing, tracingOption }
