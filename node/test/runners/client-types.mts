// Only type-checked: the declarations must fit how the clients are used.

import { Admin, Consumer, type ConsumerRecord, KafkaError, type Position, Producer, ShareConsumer } from 'ottla'

await using producer = new Producer(['a:9092'], { transactionalId: 't', 'linger.ms': 1, compressionType: 'zstd', logger: console })
await using consumer = new Consumer('a:9092', { group: 'g', topics: ['in'], onRevoked: (): Promise<void> => consumer.commit() })
await using admin = new Admin('a:9092')

const signal = AbortSignal.timeout(1000)
const transform = ({ key, value, headerList }: ConsumerRecord) => ({ key, value, headers: headerList })
for await (const batch of consumer.batches({ signal })) {
  await producer.transaction(batch, (tx) => tx.sendAll('out', batch.map(transform)))
  // @ts-expect-error Only the consumer's own batch has offsets to commit.
  await producer.transaction(batch.slice(1), () => {})
}
for await (const record of consumer) consumer.seek(record, record.offset)

await using queue = new ShareConsumer('a:9092', { group: 'q', topics: ['in'], shareAcknowledgementMode: 'explicit' })
for await (const job of queue) if (job.deliveryCount > 1) queue.reject(job)
export const codes: (string | null)[] = (await queue.commit()).map(({ error }) => error.code)

export const positions: Position[] = await Promise.all([producer.send('out', 'v'), producer.send('out', { value: null }, { signal })])
export const lag: number | null | undefined = consumer.status().partitions[0]?.lag
export const clusterId: string = (await admin.describeCluster()).clusterId
await admin.alterConfigs({ resource: { topic: 'out' }, configs: { 'retention.ms': null } })
await producer.close(1000).catch((error) => error instanceof KafkaError && error.recovery === 'retry' && error.outcome === 'unknown')

// @ts-expect-error The setting is misspelled.
new Producer('a:9092', { lingrMs: 1 })
// @ts-expect-error A message needs a value.
await producer.send('out', { key: 'k' })
// @ts-expect-error The field is `partitions`.
await admin.createTopic({ topic: 'out', numPartitions: 3 })
