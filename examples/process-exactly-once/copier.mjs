// Copies each order exactly once, until SIGTERM.

import { Consumer, Producer } from 'ottla'

const servers = process.argv[2]
const consumer = new Consumer(servers, { group: 'billing', topics: ['orders'] })
const producer = new Producer(servers, { transactionalId: 'billing-1' })
process.once('SIGTERM', () => consumer.stop())

const toInvoice = ({ key, value }) => ({ key, value })

try {
  for await (const batch of consumer.batches()) {
    await producer.transaction(batch, (tx) => tx.sendAll('invoices', batch.map(toInvoice)))
  }
} finally {
  await Promise.all([producer.close(), consumer.close()])
}
