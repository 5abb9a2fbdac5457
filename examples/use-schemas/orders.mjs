// Writes an object as an Avro record, and reads it back.

import { Consumer, Producer, Schema, SchemaRegistry } from 'ottla'

const [servers, registryUrl] = process.argv.slice(2)
const schema = Schema.avro({
  type: 'record',
  name: 'Order',
  fields: [{ name: 'id', type: 'long' }, { name: 'customer', type: 'string' }],
})
const registry = new SchemaRegistry(registryUrl)

const producer = new Producer(servers, { valueSerializer: registry.serializer(schema) })
await producer.send('orders', { value: { id: 7, customer: 'Ada' } })
await producer.close()

const consumer = new Consumer(servers, { group: 'billing', topics: ['orders'], valueDeserializer: registry.deserializer() })
for await (const record of consumer) {
  console.log(JSON.stringify(record.value))
  consumer.stop()
}
await consumer.close()
