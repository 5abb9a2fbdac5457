"""The arguments and results of admin operations."""

from typing import NamedTuple

from ottla.values import TopicPartition


class PartitionOffset(NamedTuple):
    """An offset in a partition."""

    topic: str
    partition: int
    offset: int


class PartitionLag(NamedTuple):
    """A group's committed offset or start offset, and the number of offsets that it has yet to process, if that is known."""

    topic: str
    partition: int
    offset: int
    lag: int | None


class PartitionDescription(NamedTuple):
    """The replicas of a partition. The first is the preferred leader."""

    partition: int
    leader: int | None
    replicas: list[int]
    isr: list[int]


class TopicDescription(NamedTuple):
    """A topic. An ``internal`` one is used by the brokers themselves."""

    name: str
    id: str
    internal: bool
    partitions: list[PartitionDescription]


class ConfigEntry(NamedTuple):
    """A config. ``source`` is ``topic``, ``group``, ``broker``, ``cluster``, ``file``, ``default`` or ``unknown``."""

    name: str
    value: str | None
    source: str
    read_only: bool
    sensitive: bool


class _GroupListing(NamedTuple):
    group: str
    state: str
    protocol_type: str


class GroupListing(_GroupListing):
    """A group. ``state`` is Kafka's name, such as ``Stable`` or ``Empty``."""

    group_type: str = "classic"
    """``classic``, ``consumer``, ``share`` or ``streams``. It is an attribute, and not an item of the tuple."""


class MemberDescription(NamedTuple):
    """A group member and its partitions."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    partitions: list[TopicPartition]


class _GroupDescription(NamedTuple):
    group: str
    state: str
    protocol_type: str
    protocol: str
    coordinator: int
    members: list[MemberDescription]


class GroupDescription(_GroupDescription):
    """A group and its members. ``protocol`` is the assignor, and ``coordinator`` is a node id."""

    group_type: str = "classic"
    """``classic``, ``consumer``, ``share`` or ``streams``. It is an attribute, and not an item of the tuple."""


class BrokerDescription(NamedTuple):
    """A broker's node id and address."""

    id: int
    host: str
    port: int
    rack: str | None


class ClusterDescription(NamedTuple):
    """A cluster and its running brokers."""

    cluster_id: str
    brokers: list[BrokerDescription]


class Reassignment(NamedTuple):
    """A reassignment in progress. ``replicas`` includes the two other lists."""

    topic: str
    partition: int
    replicas: list[int]
    adding: list[int]
    removing: list[int]


class TransactionListing(NamedTuple):
    """A transactional id. ``state`` is Kafka's name, such as ``Ongoing`` or ``CompleteCommit``."""

    transactional_id: str
    producer_id: int
    state: str


class TransactionDescription(NamedTuple):
    """A transactional id and the partitions of its open transaction."""

    transactional_id: str
    state: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    start_time_ms: int | None
    partitions: list[TopicPartition]


class ProducerDescription(NamedTuple):
    """A producer as a partition knows it. ``transaction_start_offset`` is set while its transaction is open."""

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_timestamp: int
    coordinator_epoch: int
    transaction_start_offset: int | None


class Acl(NamedTuple):
    """An access control entry, such as ``Acl("User:alice", "read", "topic", "orders")``. Kafka's names are in snake case."""

    principal: str
    operation: str
    resource_type: str
    name: str
    pattern: str = "literal"
    permission: str = "allow"
    host: str = "*"


class ScramCredential(NamedTuple):
    """A user's credential for one mechanism."""

    user: str
    mechanism: str
    iterations: int


class Quotas(NamedTuple):
    """The limits of an entity, such as ``{"user": "alice"}``. A name of ``None`` stands for the default."""

    entity: dict[str, str | None]
    quotas: dict[str, float]
