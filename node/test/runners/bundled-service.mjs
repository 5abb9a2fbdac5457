// The entry point for bundlers.test.mjs.

import { Broker, Producer, version } from 'ottla'
import { Kafka } from 'ottla/kafkajs'

async function main() {
  const kafka = await Broker.start({ topics: ['orders'] })
  const producer = new Producer(kafka.bootstrap)
  await producer.send('orders', 'own')
  await producer.close()
  const dropIn = new Kafka({ brokers: [kafka.bootstrap] }).producer()
  await dropIn.connect()
  await dropIn.send({ topic: 'orders', messages: [{ value: 'drop-in' }] })
  await dropIn.disconnect()
  console.log(version, 'stored', (await kafka.records('orders')).map(({ value }) => value).join())
  await kafka.close()
}

main()
