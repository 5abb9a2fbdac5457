const assert = require('node:assert/strict')
const { test } = require('node:test')

const { Admin, Broker, Consumer, Producer } = require('../index.js')

/** An unsigned token for alice that expires in 2100. */
const TOKEN = 'eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImV4cCI6NDEwMjQ0NDgwMH0.'

async function secured(t) {
  const settings = { 'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-256,OAUTHBEARER', 'sasl.oauthbearer.allow.unsigned.tokens': true }
  const kafka = await Broker.start({ topics: ['t'], tls: true, users: { alice: 'secret' }, settings })
  t.after(() => kafka.close())
  const ssl = { ca: [Buffer.from(kafka.caCertificate)] }
  const listTopics = async (sasl, more) => {
    const admin = new Admin(kafka.bootstrap, { ssl, sasl, logger: {}, ...more })
    return admin.listTopics().finally(() => admin.close())
  }
  return { kafka, ssl, listTopics }
}

test('clients log in with a Broker, or with the options of kafkajs', async (t) => {
  const { kafka, ssl, listTopics } = await secured(t)
  const producer = new Producer(kafka)
  await producer.send('t', 'v')
  await producer.close()
  const sasl = { mechanism: 'scram-sha-256', username: 'alice', password: 'secret' }
  const consumer = new Consumer(kafka.bootstrap, { ssl, sasl, group: 'g', topics: ['t'] })
  assert.equal(String((await consumer[Symbol.asyncIterator]().next()).value.value), 'v')
  await consumer.close()
  await assert.rejects(listTopics({ ...sasl, password: 'wrong' }), { kind: 'authentication', code: 'SASL_AUTHENTICATION_FAILED' })
  await assert.rejects(listTopics(sasl, { ssl: true }), { kind: 'authentication', message: /trusted CA/ })
})

test('a token provider may be async, throw or hang', async (t) => {
  const { listTopics } = await secured(t)
  const using = (oauthBearerProvider, more) => listTopics({ mechanism: 'oauthbearer', oauthBearerProvider }, more)
  assert.equal((await using(async () => ({ value: TOKEN, extensions: { pool: 'a' } }))).length, 1)
  await assert.rejects(using(() => assert.fail('the vault is sealed')), { kind: 'authentication', message: /the vault is sealed/ })
  await assert.rejects(using(() => ({ token: TOKEN })), { message: /must be a string or/ })
  await assert.rejects(using(() => new Promise(() => {}), { requestTimeoutMs: 50 }), { message: /did not return within 50 ms/ })
})

test('security options are never ignored, and their values are never shown', () => {
  for (const [options, expected] of [
    [{ ssl: true, securityProtocol: 'PLAINTEXT' }, /has ssl/],
    [{ ssl: { rejectUnauthorized: false } }, /does not support "false"/],
    [{ ssl: { pfx: 'hunter2' } }, /unknown property 'pfx'/],
    [{ sasl: { mechanism: 'plain', username: 'a', password: ['hunter2'] } }, /password must be a string/],
    [{ 'sasl.password': ['hunter2'] }, /must be a string/],
    [{ tokenProvider: () => 'hunter2' }, /would ignore it/],
  ]) {
    assert.throws(() => new Admin('127.0.0.1:1', options), ({ message }) => expected.test(message) && !message.includes('hunter2'))
  }
})
