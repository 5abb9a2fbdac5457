// Sends each line of standard input, without waiting for each record.

import { createInterface } from 'node:readline'
import { Producer } from 'ottla'

const producer = new Producer(process.argv[2], { compressionType: 'lz4' })
for await (const line of createInterface({ input: process.stdin })) {
  producer.send('events', line)
  if (producer.needsDrain) await producer.drain()
}
await producer.close() // Rejects unless every record is stored.
