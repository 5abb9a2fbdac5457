// Puts Ottla's producer and consumer underneath the methods of KafkaJS's own `Kafka` class.
//
// OpenTelemetry wraps those methods when `kafkajs` is first required, so a subclass that overrode them
// would bypass it. This file must therefore be loaded before anything else here requires `kafkajs`.

/**
 * For the instances of the drop-in class: an object with the functions `producer` and `consumer`.
 * If one of them returns nothing, KafkaJS creates the client.
 */
const factories = new WeakMap()

function load() {
  const { prototype } = require('kafkajs/src/index.js')
  for (const role of ['producer', 'consumer']) {
    const inner = prototype[role]
    prototype[role] = function (config = {}) {
      return factories.get(this)?.[role](config) ?? inner.call(this, config)
    }
  }
  return require('kafkajs').Kafka
}

/** Nothing can get underneath an existing wrapper. The instrumentation wraps a second copy of the class again. */
function loadCopy() {
  const paths = [require.resolve('kafkajs'), require.resolve('kafkajs/src/index.js')]
  const loaded = paths.map((path) => require.cache[path])
  for (const path of paths) delete require.cache[path]
  try {
    return load()
  } finally {
    for (const [index, path] of paths.entries()) require.cache[path] = loaded[index]
  }
}

const isWrapped = require('kafkajs/src/index.js').prototype.producer.__wrapped === true

module.exports = { BaseKafka: isWrapped ? loadCopy() : load(), factories }
