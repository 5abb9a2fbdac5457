// Creates and describes a topic.

import { Admin } from 'ottla'

const admin = new Admin(process.argv[2])
await admin.createTopic({ topic: 'payments', partitions: 3 })
const { partitions } = await admin.describeTopic({ topic: 'payments' })
console.log(`payments has ${partitions.length} partitions`)
await admin.close()
