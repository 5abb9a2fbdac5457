// A service that writes exactly one invoice for each order. Run it with `node billing.js HOST:PORT`.

const { Consumer, Producer } = require('ottla')

/** Returns the invoices for a record: one, or none if the order is malformed. */
function bill(record, logger) {
  try {
    const { id, cents, quantity } = record.value // runs the deserializer
    if (![id, cents, quantity].every(Number.isInteger)) throw new TypeError('id, cents and quantity must be integers')
    return [{ key: record.key, value: { order: id, cents: cents * quantity } }]
  } catch (error) {
    logger.warn(`skipping offset ${record.offset} of partition ${record.partition}: ${error.message}`)
    return []
  }
}

/** Starts the service. `stop` resolves once it has shut down. */
function startBilling(servers, logger = console) {
  const consumer = new Consumer(servers, { group: 'billing', topics: ['orders'], valueDeserializer: JSON.parse, logger })
  const producer = new Producer(servers, { transactionalId: 'billing-1', valueSerializer: JSON.stringify, logger })

  async function run() {
    try {
      for await (const batch of consumer.batches()) {
        const invoices = batch.flatMap((record) => bill(record, logger))
        await producer.transaction(batch, (tx) => tx.sendAll('invoices', invoices))
      }
    } finally {
      await Promise.all([producer.close(), consumer.close()])
    }
  }

  const running = run()
  return {
    stop() {
      consumer.stop()
      return running
    },
  }
}

module.exports = { startBilling }

if (require.main === module) process.once('SIGTERM', startBilling(process.argv[2]).stop)
