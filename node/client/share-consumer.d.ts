import type { KafkaError } from '../index.js'
import type { BatchOptions, ConsumerRecord, PollOptions } from './consumer.js'
import type { Metrics, PartitionOffset, Servers, ShareConsumerSettings, SignalOptions, Status, TimeoutOptions, TopicPartition } from './options.js'
import type { Deserializers } from './schemas.js'

export interface ShareConsumerOptions<K = Buffer, V = Buffer> extends ShareConsumerSettings, Deserializers<K, V> {
  /** The same as `groupId`. */
  group?: string
  /** The topics to subscribe to. */
  topics?: readonly string[]
}

export interface ShareRecord<K = Buffer, V = Buffer> extends ConsumerRecord<K, V> {
  /** How often the group has delivered the record, including this time. */
  readonly deliveryCount: number
}

/** A partition in which acknowledgements have failed. The group may deliver those records again. */
export interface CommitFailure extends TopicPartition {
  error: KafkaError
}

/**
 * Reads topics as a work queue, in a share group. Asking for more records accepts those that the
 * application has not released or rejected. A new loop and `close` release them instead. With
 * `shareAcknowledgementMode: 'explicit'`, records stay with the application until it acknowledges
 * them. Only one loop may read at a time.
 */
export class ShareConsumer<K = Buffer, V = Buffer> implements AsyncIterable<ShareRecord<K, V>> {
  /** Returns immediately and connects in the background. */
  constructor(servers: Servers, options?: ShareConsumerOptions<K, V>)
  /** The same as `records()`. */
  [Symbol.asyncIterator](): AsyncIterableIterator<ShareRecord<K, V>>
  /** Iterates over single records until `stop` or `close`. */
  records(options?: SignalOptions): AsyncIterableIterator<ShareRecord<K, V>>
  /** Iterates over batches until `stop` or `close`. */
  batches(options?: BatchOptions): AsyncIterableIterator<readonly ShareRecord<K, V>[]>
  /** Resolves to the next batch, or to `null` after the timeout, `stop` or `close`. */
  poll(options?: PollOptions): Promise<readonly ShareRecord<K, V>[] | null>
  /** Marks a record as processed. */
  accept(record: PartitionOffset): void
  /** Makes the group deliver a record again, unless it has reached the delivery limit. */
  release(record: PartitionOffset): void
  /** Gives up on a record. The broker writes it to the group's dead-letter topic, if it has one. */
  reject(record: PartitionOffset): void
  /** Restarts the lock of a record on which the application is still working. */
  renew(record: PartitionOffset): void
  /**
   * Sends all acknowledgements, and resolves to the failures since the last commit. In implicit
   * mode, it first accepts the current record or batch.
   */
  commit(options?: SignalOptions): Promise<CommitFailure[]>
  /** Ends the loop when it next asks for records. */
  stop(): void
  /** Joins the group with these topics, or replaces the subscription. */
  subscribe(topics: readonly string[]): void
  /** Waits until the consumer has an assignment and has fetched from its partitions. */
  ready(options?: number | (TimeoutOptions & SignalOptions)): Promise<void>
  metrics(): Metrics
  status(): Status
  /** Sends the acknowledgements, releases all other records and leaves the group. It ends by the timeout. */
  close(options?: number | TimeoutOptions): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}
