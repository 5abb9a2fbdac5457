"""The types of arguments and results."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Literal, NamedTuple, TypedDict

Data = str | bytes | bytearray | memoryview
"""A key, a value or a header value. A `str` is stored as UTF-8."""

Headers = Mapping[str, Data | None] | Sequence[tuple[str, Data | None]]
Setting = str | int | float | bool
Settings = Mapping[str, Setting]

Duration = float | timedelta
"""Seconds, or a `timedelta`."""

RecordState = Literal["committed", "aborted", "ongoing"]
"""The outcome of a record's transaction. A record written outside a transaction is committed."""

StateFilter = RecordState | Literal["any"]


class TopicOptions(TypedDict, total=False):
    """The partition count (default 1) and the topic configs of a topic to create."""

    partitions: int
    settings: Settings


Topics = Mapping[str, int | TopicOptions] | Iterable[str]


class Position(NamedTuple):
    """The position of a produced record."""

    partition: int
    offset: int


class Partition(NamedTuple):
    """The log start offset and the log end offset of a partition."""

    start: int
    end: int


class Record(NamedTuple):
    """A stored record. ``timestamp`` is in milliseconds since the epoch. A ``value`` of ``None`` is a tombstone."""

    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    state: RecordState = "committed"


class Member(NamedTuple):
    """A group member and its assigned partitions."""

    id: str
    client_id: str
    instance_id: str | None
    partitions: list[tuple[str, int]]


class Committed(NamedTuple):
    """A committed offset. ``lag`` is the log end offset minus ``offset``, so transaction markers count."""

    topic: str
    partition: int
    offset: int
    lag: int
    metadata: str


class Group(NamedTuple):
    """A consumer group. ``state`` is a Kafka group state, such as ``Stable``, ``Empty`` or ``PreparingRebalance``."""

    id: str
    state: str
    members: list[Member]
    offsets: list[Committed]
