import type { Settings } from '../index.js'
import type { ClientOptions, PartitionOffset, Metrics, Servers, SignalOptions, Status, TopicPartition } from './options.js'

/** An access control entry. The defaults are `literal`, `allow` and the host `*`. */
export interface Acl {
  /** Such as `User:alice`. */
  principal: string
  /** Kafka's name in snake case, such as `read` or `describe_configs`. */
  operation: string
  resourceType: 'topic' | 'group' | 'cluster' | 'transactional_id' | 'delegation_token' | 'user'
  name: string
  pattern?: 'literal' | 'prefixed'
  permission?: 'allow' | 'deny'
  host?: string
}

/** Selects the ACLs that have these values. The pattern `match` selects all that apply to the name. */
export type AclFilter = Partial<Omit<Acl, 'pattern'>> & { pattern?: 'literal' | 'prefixed' | 'match' }

export interface ClusterDescription {
  clusterId: string
  brokers: { id: number; host: string; port: number; rack: string | null }[]
}

export interface TopicDescription {
  name: string
  id: string
  internal: boolean
  /** The first replica is the preferred leader. */
  partitions: { partition: number; leader: number | null; replicas: number[]; isr: number[]; offline: number[] }[]
}

export interface CreateTopicRequest {
  topic: string
  /** By default, the broker chooses this and the replication factor. */
  partitions?: number
  replicationFactor?: number
  /** The replicas of each partition, instead of the two fields above. */
  assignment?: readonly (readonly number[])[]
  configs?: Settings
  validateOnly?: boolean
}

/** `cluster` stands for the dynamic defaults of all brokers. */
export type ConfigResource = { topic: string } | { group: string } | { broker: number } | 'cluster'

export interface ConfigEntry {
  name: string
  /** `null` if it is not set or is sensitive. */
  value: string | null
  source: 'topic' | 'group' | 'broker' | 'cluster' | 'file' | 'default' | 'unknown'
  readOnly: boolean
  sensitive: boolean
}

export interface GroupListing {
  group: string
  /** A Kafka group state, such as `Stable` or `Empty`. */
  state: string
  protocolType: string
  groupType: 'classic' | 'consumer' | 'share' | 'streams'
}

export interface GroupDescription extends GroupListing {
  /** The assignor in use. */
  protocol: string
  coordinator: number
  members: { memberId: string; instanceId: string | null; clientId: string; host: string; partitions: TopicPartition[] }[]
}

/** `offset` is the committed offset, or a share group's start offset. */
export interface PartitionLag extends PartitionOffset {
  /** The number of offsets that the group has yet to process, if that is known. */
  lag: number | null
}

export interface Reassignment extends TopicPartition {
  /** The current replicas, including `adding` and `removing`. */
  replicas: number[]
  adding: number[]
  removing: number[]
}

export interface TransactionListing {
  transactionalId: string
  producerId: number
  /** A Kafka transaction state, such as `Ongoing` or `CompleteCommit`. */
  state: string
}

export interface TransactionDescription extends TransactionListing {
  producerEpoch: number
  timeoutMs: number
  startTimeMs: number | null
  partitions: TopicPartition[]
}

export interface ProducerDescription {
  producerId: number
  producerEpoch: number
  lastSequence: number
  lastTimestamp: number
  coordinatorEpoch: number
  /** The first offset of its open transaction. */
  transactionStartOffset: number | null
}

export type ScramMechanism = 'SCRAM-SHA-256' | 'SCRAM-SHA-512'

/** The clients to which a quota applies. `null` stands for the default. */
export type QuotaEntity = Partial<Record<'user' | 'client-id' | 'ip', string | null>>

/** The value or the error of each entry of a batched call. */
export type Results<K, V = null> = ({ key: K; value: V } | { key: K; error: { code: string | null; message: string } })[]

export interface QuorumReplica {
  id: number
  directoryId: string | null
  logEndOffset: number | null
  lastFetchMs: number | null
  lastCaughtUpMs: number | null
  listeners: { name: string; host: string; port: number }[]
}

export interface LogDirDescription {
  path: string
  error: string | null
  totalBytes: number | null
  usableBytes: number | null
  cordoned: boolean
  replicas: (TopicPartition & { bytes: number; offsetLag: number; future: boolean })[]
}

/**
 * Manages topics, configs, groups, reassignments and transactions. Each call is retried for up to
 * `defaultApiTimeoutMs`. A signal ends only the wait: the operation may still take effect.
 */
export class Admin {
  /** Returns immediately and connects in the background. */
  constructor(servers: Servers, options?: ClientOptions)

  describeCluster(request?: Record<string, never>, options?: SignalOptions): Promise<ClusterDescription>
  /** Raises the finalized level of a feature, such as `share.version`. */
  upgradeFeature(request: { feature: string; level: number }, options?: SignalOptions): Promise<void>
  /** Elects the preferred leaders of the partitions, or of all. `unclean` can lose records. */
  electLeaders(request?: { partitions?: readonly TopicPartition[]; unclean?: boolean }, options?: SignalOptions): Promise<TopicPartition[]>
  /** Starts to move a partition. `replicas: null` cancels that. */
  reassignPartition(request: TopicPartition & { replicas: readonly number[] | null }, options?: SignalOptions): Promise<void>
  listReassignments(request?: Record<string, never>, options?: SignalOptions): Promise<Reassignment[]>

  listTopics(request?: { internal?: boolean }, options?: SignalOptions): Promise<TopicDescription[]>
  describeTopic(request: { topic: string }, options?: SignalOptions): Promise<TopicDescription>
  createTopic(request: CreateTopicRequest, options?: SignalOptions): Promise<void>
  deleteTopic(request: { topic: string }, options?: SignalOptions): Promise<void>
  /** `partitions` is the new total. */
  createPartitions(request: { topic: string; partitions: number }, options?: SignalOptions): Promise<void>
  /** The offset is -1 if no record is as new as the timestamp. With `readCommitted`, `latest` stops before open transactions. */
  listOffsets(
    request: { topic: string; at: 'earliest' | 'latest' | { timestamp: number | Date }; readCommitted?: boolean },
    options?: SignalOptions,
  ): Promise<PartitionOffset[]>
  /** Deletes the records before these offsets, or all for -1. Resolves to the log start offsets. */
  deleteRecords(request: { before: readonly PartitionOffset[] }, options?: SignalOptions): Promise<PartitionOffset[]>

  describeConfigs(request: { resource: ConfigResource }, options?: SignalOptions): Promise<ConfigEntry[]>
  /** Changes only the given configs. `null` restores a default. */
  alterConfigs(
    request: { resource: ConfigResource; configs: Record<string, string | number | boolean | null>; validateOnly?: boolean },
    options?: SignalOptions,
  ): Promise<void>

  listGroups(request?: Record<string, never>, options?: SignalOptions): Promise<GroupListing[]>
  describeGroup(request: { group: string }, options?: SignalOptions): Promise<GroupDescription>
  deleteGroup(request: { group: string }, options?: SignalOptions): Promise<void>
  /** Removes a static member. */
  removeMember(request: { group: string; instanceId: string }, options?: SignalOptions): Promise<void>
  /** `requireStable` waits for the outcome of transactions that have offsets for the group. */
  listGroupOffsets(request: { group: string; requireStable?: boolean }, options?: SignalOptions): Promise<PartitionOffset[]>
  alterGroupOffsets(request: { group: string; offsets: readonly PartitionOffset[] }, options?: SignalOptions): Promise<void>
  deleteGroupOffsets(request: { group: string; partitions: readonly TopicPartition[] }, options?: SignalOptions): Promise<void>
  listGroupLag(request: { group: string }, options?: SignalOptions): Promise<PartitionLag[]>
  /** Sets start offsets of a share group without members, which delivers the records from there again. */
  alterShareGroupOffsets(request: { group: string; offsets: readonly PartitionOffset[] }, options?: SignalOptions): Promise<void>
  deleteShareGroupOffsets(request: { group: string; topics: readonly string[] }, options?: SignalOptions): Promise<void>

  /** The brokers apply the ACLs shortly after this resolves. */
  createAcls(request: { acls: readonly Acl[] }, options?: SignalOptions): Promise<void>
  listAcls(request?: AclFilter, options?: SignalOptions): Promise<Required<Acl>[]>
  /** The filter needs at least one property. Resolves to the deleted ACLs. */
  deleteAcls(request: AclFilter, options?: SignalOptions): Promise<Required<Acl>[]>

  listTransactions(request?: Record<string, never>, options?: SignalOptions): Promise<TransactionListing[]>
  describeTransaction(request: { transactionalId: string }, options?: SignalOptions): Promise<TransactionDescription>
  /** Fences the current producer of a transactional id, which aborts its transaction. */
  fenceProducer(request: { transactionalId: string }, options?: SignalOptions): Promise<void>
  describeProducers(request: TopicPartition, options?: SignalOptions): Promise<ProducerDescription[]>
  /** Aborts a hanging transaction in one partition. `describeProducers` gives the arguments. */
  abortTransaction(
    request: TopicPartition & { producerId: number; producerEpoch: number; coordinatorEpoch: number },
    options?: SignalOptions,
  ): Promise<void>

  listScramCredentials(request?: Record<string, never>, options?: SignalOptions): Promise<{ user: string; mechanism: string; iterations: number }[]>
  setScramPassword(request: { user: string; mechanism: ScramMechanism; password: string; iterations?: number }, options?: SignalOptions): Promise<void>
  deleteScramCredential(request: { user: string; mechanism: ScramMechanism }, options?: SignalOptions): Promise<void>
  listQuotas(request?: Record<string, never>, options?: SignalOptions): Promise<{ entity: QuotaEntity; quotas: Record<string, number> }[]>
  /** The names are in camel case, such as `producerByteRate`. `null` removes a quota. */
  alterQuotas(request: { entity: QuotaEntity; quotas: Record<string, number | null>; validateOnly?: boolean }, options?: SignalOptions): Promise<void>
  describeGroupOffsets(request: { group: string; partitions: readonly TopicPartition[] }, options?: SignalOptions): Promise<(PartitionOffset & { metadata: string })[]>
  describeFeatures(request?: Record<string, never>, options?: SignalOptions): Promise<{ feature: string; level: number; minSupported: number; maxSupported: number }[]>
  updateFeatures(request: { levels: Record<string, number>; downgrade?: boolean; validateOnly?: boolean }, options?: SignalOptions): Promise<void>
  listFencedBrokers(request?: Record<string, never>, options?: SignalOptions): Promise<ClusterDescription['brokers']>
  unregisterBroker(request: { id: number }, options?: SignalOptions): Promise<void>
  describeQuorum(request?: Record<string, never>, options?: SignalOptions): Promise<{ leader: number; epoch: number; highWatermark: number; voters: QuorumReplica[]; observers: QuorumReplica[] }>
  addRaftVoter(request: { id: number; directoryId: string; listeners: QuorumReplica['listeners'] }, options?: SignalOptions): Promise<void>
  removeRaftVoter(request: { id: number; directoryId: string }, options?: SignalOptions): Promise<void>

  describeTopics(request: { topics: readonly string[] }, options?: SignalOptions): Promise<Results<string, TopicDescription>>
  createTopics(request: { topics: readonly CreateTopicRequest[] }, options?: SignalOptions): Promise<Results<string>>
  deleteTopics(request: { topics: readonly string[] }, options?: SignalOptions): Promise<Results<string>>
  describeResourceConfigs(request: { resources: readonly ConfigResource[]; names?: readonly string[] }, options?: SignalOptions): Promise<Results<ConfigResource, ConfigEntry[]>>
  alterResourceConfigs(request: { changes: readonly [ConfigResource, Record<string, string | number | boolean | null>][]; validateOnly?: boolean }, options?: SignalOptions): Promise<Results<ConfigResource>>
  listPartitionOffsets(request: { at: readonly [TopicPartition, 'earliest' | 'latest' | { timestamp: number }][]; readCommitted?: boolean }, options?: SignalOptions): Promise<Results<TopicPartition, { offset: number; timestamp: number | null }>>
  describePartitionProducers(request: { partitions: readonly TopicPartition[] }, options?: SignalOptions): Promise<Results<TopicPartition, ProducerDescription[]>>
  electPartitionLeaders(request: { partitions: readonly TopicPartition[]; unclean?: boolean }, options?: SignalOptions): Promise<Results<TopicPartition, boolean>>
  reassignPartitions(request: { replicas: readonly [TopicPartition, readonly number[] | null][] }, options?: SignalOptions): Promise<Results<TopicPartition>>
  alterReplicaLogDirs(request: { broker: number; dirs: readonly [TopicPartition, string][] }, options?: SignalOptions): Promise<Results<TopicPartition>>
  describeGroups(request: { groups: readonly string[] }, options?: SignalOptions): Promise<Results<string, GroupDescription>>
  listCommittedOffsets(request: { groups: readonly string[]; requireStable?: boolean }, options?: SignalOptions): Promise<Results<string, PartitionLag[]>>
  describeTransactions(request: { transactionalIds: readonly string[] }, options?: SignalOptions): Promise<Results<string, TransactionDescription>>
  describeLogDirs(request: { brokers: readonly number[] }, options?: SignalOptions): Promise<Results<number, LogDirDescription[]>>
  listBrokerGroups(request: { brokers: readonly number[] }, options?: SignalOptions): Promise<Results<number, GroupListing[]>>
  listBrokerTransactions(request: { brokers: readonly number[] }, options?: SignalOptions): Promise<Results<number, TransactionListing[]>>
  probeBrokers(request: { brokers: readonly number[] }, options?: SignalOptions): Promise<Results<number, ClusterDescription>>

  metrics(): Metrics
  status(): Status
  /** Fails the calls that are still running, and closes the connections. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}
