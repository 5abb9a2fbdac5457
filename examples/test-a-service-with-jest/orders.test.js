// A KafkaJS producer outlives a crash of the broker.

const { Kafka } = require('kafkajs')
const { useKafka } = require('ottla/jest')

const kafka = useKafka({ topics: { orders: 3 } })

test('orders survive a crash', async () => {
  const producer = new Kafka({ brokers: [kafka.bootstrap] }).producer()
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: 'a letter' }] })
  await kafka.crash()
  await kafka.start()
  await producer.send({ topic: 'orders', messages: [{ value: 'another' }] })
  await producer.disconnect()
  const orders = await kafka.records('orders')
  expect(orders.map((order) => String(order.value)).sort()).toEqual(['a letter', 'another'])
})
