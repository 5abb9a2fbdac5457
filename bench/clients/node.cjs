// node.cjs LIBRARY produce|consume SERVERS TOPIC COUNT: prints the CPU seconds that it takes.
// The action `process` prints the seconds from the start of the first handler to the end of the last.

const { randomUUID } = require('node:crypto')
const { once } = require('node:events')
const { finished } = require('node:stream/promises')
const { setTimeout: sleep } = require('node:timers/promises')

const [library, action, servers, topic, countText] = process.argv.slice(2)
const count = Number(countText)
const value = Buffer.alloc(100, 'x')
const group = randomUUID()

const programs = {
  ottla: {
    async produce({ Producer }) {
      const producer = new Producer(servers)
      for (let sent = 0; sent < count; sent++) {
        producer.send(topic, { value })
        if (producer.needsDrain) await producer.drain()
      }
      await producer.close()
    },
    async consume({ Consumer }) {
      const consumer = new Consumer(servers, { group, topics: [topic] })
      let left = count * value.length
      for await (const record of consumer) {
        left -= record.value.length
        if (left === 0) break
      }
      await consumer.close()
    },
    async process({ Consumer }) {
      const consumer = new Consumer(servers, { group, topics: [topic] })
      let [start, left] = [undefined, count]
      const handle = async () => {
        start ??= performance.now()
        await sleep(10)
        if (--left === 0) consumer.stop()
      }
      await consumer.process(handle, { concurrency: 100 })
      const seconds = (performance.now() - start) / 1000
      await consumer.close()
      return seconds
    },
  },
  '@platformatic/kafka': {
    async produce({ Producer }) {
      const producer = new Producer({ clientId: 'figures', bootstrapBrokers: [servers], idempotent: true })
      const stream = producer.asStream({ batchSize: 2000, batchTime: 5, highWaterMark: 4000 })
      for (let sent = 0; sent < count; sent++) {
        if (!stream.write({ topic, value })) await once(stream, 'drain')
      }
      await finished(stream.end())
      await producer.close()
    },
  },
  kafkajs: {
    // KafkaJS does not batch across calls, so each call has 1,000 records.
    async produce({ Kafka, logLevel }) {
      const producer = new Kafka({ brokers: [servers], logLevel: logLevel.NOTHING }).producer()
      await producer.connect()
      for (let sent = 0; sent < count; sent += 1000) await producer.send({ topic, messages: Array.from({ length: 1000 }, () => ({ value })) })
      await producer.disconnect()
    },
    async consume({ Kafka, logLevel }) {
      const consumer = new Kafka({ brokers: [servers], logLevel: logLevel.NOTHING }).consumer({ groupId: group, maxWaitTimeInMs: 500 })
      await consumer.subscribe({ topic, fromBeginning: true })
      let left = count * value.length
      await new Promise((resolve, reject) => {
        const eachMessage = async ({ message }) => {
          left -= message.value.length
          if (left === 0) resolve()
        }
        consumer.run({ eachMessage }).catch(reject)
      })
      await consumer.disconnect()
    },
  },
}

async function main() {
  const loaded = require(library)
  const start = process.cpuUsage()
  const elapsed = await programs[library.replace('ottla/', '')][action](loaded)
  const { user, system } = process.cpuUsage(start)
  console.log(elapsed ?? (user + system) / 1e6)
}

main()
