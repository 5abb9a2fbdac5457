import type { ConsumerSettings, PartitionOffset, Servers, SignalOptions, Start, Status, TimeoutOptions, TopicPartition } from './options.js'
import type { Deserializers } from './schemas.js'

export interface Assignment extends TopicPartition {
  /** The default is `committed`. */
  start?: Start
}

/** The loop calls and awaits a rebalance callback between records. An error ends the loop. */
export type RebalanceCallback = (partitions: TopicPartition[]) => unknown

export interface ConsumerOptions<K = Buffer, V = Buffer> extends ConsumerSettings, Deserializers<K, V> {
  /** The same as `groupId`. */
  group?: string
  /** The topics to subscribe to, which needs a group. */
  topics?: readonly string[]
  /** A regular expression for the topics to subscribe to instead. See `subscribePattern`. */
  pattern?: string
  /** The partitions to read without joining a group. */
  assign?: readonly Assignment[]
  /** Runs before the first record of these partitions. If it fails, the next loop or poll calls it again. */
  onAssigned?: RebalanceCallback
  /** Runs before a rebalance or `close` gives these partitions up. It may commit. If it fails, they are not committed. */
  onRevoked?: RebalanceCallback
  /** Another member may already own these partitions, so it is too late to commit. */
  onLost?: RebalanceCallback
}

/**
 * A fetched record. Its buffers are views of one buffer for the whole batch, so copy those that you
 * retain for long. `{ ...record }` and `postMessage` copy all but `rawKey`, `rawValue` and `headerList`.
 */
export interface ConsumerRecord<K = Buffer, V = Buffer> extends Readonly<PartitionOffset> {
  /** Milliseconds since the epoch. */
  readonly timestamp: number
  readonly key: K | null
  /** `null` is a tombstone. Reading the key or the value throws if its deserializer fails. */
  readonly value: V | null
  /** The key without deserialization. */
  readonly rawKey: Buffer | null
  /** The value without deserialization. */
  readonly rawValue: Buffer | null
  /** The last value of each header. */
  readonly headers: Record<string, Buffer | null>
  /** All headers, in their original order. */
  readonly headerList: [string, Buffer | null][]
}

declare const fromConsumer: unique symbol

/** The records of one poll, in offset order within each partition. It is never empty. */
export interface Batch<K = Buffer, V = Buffer> extends ReadonlyArray<ConsumerRecord<K, V>> {
  readonly [fromConsumer]: true
}

export interface BatchOptions extends SignalOptions {
  /** The default is `maxPollRecords`. */
  maxRecords?: number
}

export interface PollOptions extends BatchOptions {
  /** Milliseconds until the poll resolves to `null`. By default, it waits without a limit. */
  timeout?: number
}

/**
 * Reads records, as a member of a group or from assigned partitions. A record is finished when the
 * application asks for more, and only finished records are committed automatically. A new loop starts
 * with the unfinished records. Only one loop may read at a time. The consumer keeps the process
 * alive only while a call is waiting.
 */
export class Consumer<K = Buffer, V = Buffer> implements AsyncIterable<ConsumerRecord<K, V>> {
  /** Returns immediately and connects in the background. */
  constructor(servers: Servers, options?: ConsumerOptions<K, V>)
  /** The same as `records()`. */
  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumerRecord<K, V>>
  /** Iterates over single records until `stop` or `close`. */
  records(options?: SignalOptions): AsyncIterableIterator<ConsumerRecord<K, V>>
  /** Iterates over batches until `stop` or `close`. */
  batches(options?: BatchOptions): AsyncIterableIterator<Batch<K, V>>
  /** Resolves to the next batch, or to `null` after the timeout, `stop` or `close`. */
  poll(options?: PollOptions): Promise<Batch<K, V> | null>
  /** Ends the loop when it next asks for records, so that `close` commits all that it has processed. */
  stop(): void
  /** Joins the group with these topics, or replaces the subscription. */
  subscribe(topics: readonly string[]): void
  /** Like `subscribe`, for all topics whose whole name matches a regular expression in RE2 syntax. It needs Kafka 4.0. */
  subscribePattern(pattern: string): void
  /** Reads exactly these partitions, without joining a group. */
  assign(partitions: readonly Assignment[]): void
  assignment(): TopicPartition[]
  /** Waits until the group is stable and all positions are known. */
  ready(options?: number | (TimeoutOptions & SignalOptions)): Promise<void>
  /** The offset of the next record that the consumer returns from the partition. */
  position(partition: TopicPartition, options?: SignalOptions): Promise<number>
  seek(partition: TopicPartition, to: Start): void
  pause(partitions: readonly TopicPartition[]): void
  resume(partitions: readonly TopicPartition[]): void
  /**
   * Commits all records returned so far, including the current record or batch. With `offsets`, it
   * commits those instead: each is the offset of the next record to read.
   */
  commit(offsets?: readonly PartitionOffset[], options?: SignalOptions): Promise<void>
  status(): Status
  /**
   * Calls `onRevoked`, commits the finished records, leaves the group and closes the connections. It
   * ends by the timeout. A further `close` inside that callback returns immediately.
   */
  close(options?: number | TimeoutOptions): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

// biome-ignore lint/complexity/noUselessEmptyExport: without it, a declaration file also exports `fromConsumer`
export {}
