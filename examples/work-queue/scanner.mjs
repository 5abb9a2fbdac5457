// Takes file paths from a work queue until SIGTERM.

import { existsSync } from 'node:fs'
import { isAbsolute } from 'node:path'
import { ShareConsumer } from 'ottla'

const queue = new ShareConsumer(process.argv[2], { group: 'scanners', topics: ['uploads'] })
process.once('SIGTERM', () => queue.stop())

for await (const job of queue) {
  const path = String(job.value)
  if (!isAbsolute(path)) queue.reject(job) // a dead letter right away
  else if (!existsSync(path)) queue.release(job) // retry, and after the last attempt a dead letter
  else console.log(`scanning ${path}`)
}
await queue.close()
