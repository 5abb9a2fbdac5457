// The embedded broker with TLS, users and ACLs.

const assert = require('node:assert/strict')
const { test } = require('node:test')

const { Broker, Producer } = require('../index.js')
const { Kafka, logLevel } = require('../../tests/node/node_modules/kafkajs')

test('kafkajs and our client log in with their settings', async (t) => {
  const kafka = await Broker.start({ tls: true, users: { alice: 'secret', bob: 'other' }, superUsers: ['alice'], topics: ['orders'] })
  t.after(() => kafka.close())
  const send = async (user, mechanism) => {
    const producer = new Kafka({ ...kafka.kafkajsConfig(user, { mechanism }), logLevel: logLevel.NOTHING }).producer()
    await producer.connect()
    await producer.send({ topic: 'orders', messages: [{ value: user }] }).finally(() => producer.disconnect())
  }
  for (const mechanism of ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512']) await send('alice', mechanism)
  await assert.rejects(send('bob'), /Not authorized/)
  const producer = new Producer(kafka.bootstrap, kafka.clientSettings())
  await producer.sendAll('orders', [{ value: 'ours' }])
  await producer.close()
  assert.equal((await kafka.records('orders')).length, 4)
  assert.match(kafka.caCertificate, /^-----BEGIN CERTIFICATE/)
  assert.throws(() => kafka.clientSettings('carol'), { kind: 'invalid' })
})

test('an invalid password is not shown', async () => {
  await assert.rejects(Broker.start({ users: { alice: 1234 } }), (error) => error instanceof TypeError && !error.message.includes('1234'))
})

test('the console of a secured broker has no token in its URL', async (t) => {
  const kafka = await Broker.start({ console: true, users: { alice: 'secret' } })
  t.after(() => kafka.close())
  assert.match(kafka.consoleUrl, /^http:\/\/127\.0\.0\.1:\d+\/$/)
  assert.match(await (await fetch(kafka.consoleUrl)).text(), /Kafka credentials/)
})
