// Starts a broker for one test, and closes it and its clients afterwards.

const { Admin, Broker, Consumer, Producer, ShareConsumer } = require('../index.js')

async function setup(t, topics = ['t'], options = {}) {
  const kafka = await Broker.start({ topics, ...options })
  const clients = []
  t.after(async () => {
    // Tests of failures leave clients whose close reports them.
    await Promise.allSettled(clients.map((client) => (client instanceof Admin ? client.close() : client.close(0))))
    await kafka.close()
  })
  const create = (type) => (options) => {
    clients.push(new type(kafka.bootstrap, { logger: {}, ...options }))
    return clients.at(-1)
  }
  const admin = create(Admin)()
  return {
    kafka,
    admin,
    producer: create(Producer),
    consumer: (options) => create(Consumer)({ group: 'g', topics: ['t'], groupProtocol: 'classic', heartbeatIntervalMs: 20, fetchMaxWaitMs: 50, ...options }),
    shareConsumer: (options) => create(ShareConsumer)({ group: 'g', topics: ['t'], fetchMaxWaitMs: 50, ...options }),
    /** Appends the values '0', '1', ... to the topic `t`. */
    fill: (count, partition = 0) => create(Producer)().sendAll('t', numbers(count).map((value) => ({ value, partition }))),
    committed: async () => (await admin.listGroupOffsets({ group: 'g', requireStable: true })).map(({ offset }) => offset),
  }
}

const numbers = (count) => Array.from({ length: count }, (_, index) => String(index))
const values = (records) => records.map(({ value }) => String(value))

module.exports = { numbers, setup, values }
