// Test files run in other contexts, so they reach the broker of kafka-setup.js only through a client.

const { Kafka } = require('kafkajs')

test('the shared broker has its topics', async () => {
  const admin = new Kafka({ brokers: [process.env.KAFKA_BOOTSTRAP_SERVERS] }).admin()
  expect(await admin.listTopics()).toContain('orders')
  await admin.disconnect()
})
