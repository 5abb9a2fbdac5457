// Prints records until SIGINT or SIGTERM, and then commits them and leaves the group.

import { Consumer } from 'ottla'

const consumer = new Consumer(process.argv[2], { group: 'billing', topics: ['orders'] })
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => consumer.stop())

try {
  for await (const record of consumer) console.log(`${record.offset}: ${record.value}`)
} finally {
  await consumer.close({ timeout: 10_000 })
}
