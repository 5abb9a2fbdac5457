// Processes up to 100 records at once, with retries and a dead-letter topic.

import { Consumer } from 'ottla'

const consumer = new Consumer(process.argv[2], { group: 'billing', topics: ['orders'] })
process.once('SIGTERM', () => consumer.stop())

async function bill(record) {
  console.log(`${JSON.parse(record.value)}`)
}

try {
  await consumer.process(bill, { concurrency: 100, retries: 3, deadLetter: 'orders.dead' })
} finally {
  await consumer.close()
}
