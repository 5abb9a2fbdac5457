// The client in a runner that has its own realm and module registry, and that fakes timers.

const assert = require('node:assert/strict')

const { Broker, Consumer, KafkaError, Producer } = require('ottla')

module.exports = ({ test, timers }) => {
  test('the client works under fake timers', async () => {
    const kafka = await Broker.start({ topics: ['orders'] })
    timers.useFakeTimers()
    const producer = new Producer(kafka.bootstrap)
    const consumer = new Consumer(kafka.bootstrap, { group: 'billing', topics: ['orders'] })
    try {
      await producer.sendAll('orders', ['a', Buffer.from('b'), { value: new TextEncoder().encode('c'), timestamp: new Date() }])
      assert.ok((await producer.send('bad name', '').catch((error) => error)) instanceof KafkaError)
      let values = ''
      for await (const { value } of consumer) {
        values += value
        if (values.length === 3) break
      }
      assert.equal(values, 'abc')
      assert.equal(await consumer.poll({ timeout: 10 }), null)
    } finally {
      await Promise.all([producer.close(), consumer.close()])
      timers.useRealTimers()
      await kafka.close()
    }
  })
}
