// The Schema Registry and the HTTP API of the embedded broker.

const assert = require('node:assert/strict')
const { test } = require('node:test')

const { Broker } = require('../index.js')

test('a record produced over HTTP registers its schema until the next reset', async (t) => {
  const kafka = await Broker.start({ schemaRegistry: true, http: true, topics: ['orders'] })
  t.after(() => kafka.close())
  const subjects = async () => (await fetch(`${kafka.schemaRegistryUrl}/subjects`)).json()
  const response = await fetch(`${kafka.httpUrl}/topics/orders`, {
    method: 'POST',
    headers: { 'content-type': 'application/vnd.kafka.avro.v2+json' },
    body: JSON.stringify({ value_schema: '"int"', records: [{ value: 7 }] }),
  })
  assert.equal((await response.json()).value_schema_id, 1)
  assert.deepEqual(await subjects(), ['orders-value'])
  await kafka.reset()
  assert.deepEqual(await subjects(), [])
})
