// Stores the body of `POST /KEY` as a record, and responds once all in-sync replicas have it.

import { createServer } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { Producer } from 'ottla'

const producer = new Producer(process.argv[2], { compressionType: 'zstd' })

const server = createServer(async (request, response) => {
  try {
    const position = await producer.send('orders', { key: request.url.slice(1), value: await buffer(request) })
    response.end(JSON.stringify(position))
  } catch (error) {
    console.error(error)
    response.writeHead(error.recovery === 'retry' ? 503 : 500).end()
  }
})
server.listen(process.env.PORT ?? 8080, '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`))

process.once('SIGTERM', () => server.close(() => producer.close({ timeout: 10_000 })))
