// Sends a record, and waits until it is stored.

import { Producer } from 'ottla'

const producer = new Producer(process.argv[2])
const position = await producer.send('orders', { key: '7', value: 'paid', headers: { source: 'shop' } })
console.log(`stored at offset ${position.offset}`)
await producer.close()
