// The same tests for every runner: a service that lives for the whole file works in each of them.

const assert = require('node:assert/strict')

const { Kafka, logLevel } = require('kafkajs')

module.exports = ({ useKafka, beforeAll, afterAll, test }) => {
  const kafka = useKafka({ topics: { orders: 2, invoices: 1 } })
  const client = new Kafka({ brokers: [kafka.bootstrap], logLevel: logLevel.NOTHING })
  const producer = client.producer({ transactionalId: 'billing' })
  const consumer = client.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 })

  async function eachMessage({ message }) {
    const transaction = await producer.transaction()
    await transaction.send({ topic: 'invoices', messages: [{ value: message.value }] })
    await transaction.commit()
  }

  beforeAll(async () => {
    await producer.connect()
    await consumer.subscribe({ topic: 'orders' })
    await consumer.run({ eachMessage })
  })

  afterAll(async () => {
    assert.ok(kafka.running, 'the broker outlives the service')
    await consumer.disconnect()
    await producer.disconnect()
  })

  for (const order of ['first', 'second', 'third']) {
    test(`the service bills the ${order} order`, async () => {
      await kafka.produce('orders', order)
      await kafka.waitUntilCaughtUp('billing')
      const invoices = await kafka.records('invoices', { count: 1, state: 'committed' })
      assert.deepEqual(invoices.map(({ value }) => String(value)).join(), order)
    })
  }
}
