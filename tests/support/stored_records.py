"""Reads what a cluster has stored with librdkafka, as an independent check of Ottla's commands."""

import time
from collections.abc import Mapping
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

SECONDS = 120


class Stored(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]] | None
    timestamp: int


def _consumer(settings: Mapping[str, Any], group: str) -> closing[Consumer]:
    return closing(Consumer({**settings, "group.id": group, "enable.auto.commit": False, "enable.partition.eof": True,
                             "isolation.level": "read_committed", "auto.offset.reset": "earliest"}))


def _partitions(consumer: Consumer, topic: str) -> list[int]:
    return sorted(consumer.list_topics(topic, SECONDS).topics[topic].partitions)


def read_to_end(settings: Mapping[str, Any], topic: str, starts: Mapping[int, int] | None = None,
                seconds: float = SECONDS) -> tuple[dict[int, list[Any]], set[int]]:
    """The committed messages of each partition, or of those in `starts` from these offsets on, and the partitions that did not end in time."""
    with _consumer(settings, f"{topic}-check") as consumer:
        starts = starts or dict.fromkeys(_partitions(consumer, topic), OFFSET_BEGINNING)
        consumer.assign([TopicPartition(topic, index, offset) for index, offset in starts.items()])
        messages: dict[int, list[Any]] = {index: [] for index in starts}
        unfinished, deadline = set(starts), time.monotonic() + seconds
        while unfinished and time.monotonic() < deadline:
            for it in consumer.consume(10_000, 0.02):
                if (error := it.error()) is None:
                    messages[it.partition() or 0].append(it)
                elif error.name() == "_PARTITION_EOF":
                    unfinished.discard(it.partition())
        return messages, unfinished


def stored(broker: Any, topic: str, starts: dict[int, int] | None = None) -> dict[int, list[Stored]]:
    messages, unfinished = read_to_end({"bootstrap.servers": broker.address, "fetch.wait.max.ms": 10}, topic, starts)
    assert not unfinished, f"partitions {unfinished} of {topic} do not end"
    return {index: [Stored(it.key(), it.value(), it.headers(), it.timestamp()[1]) for it in some] for index, some in messages.items()}


def committed(broker: Any, group: str, topic: str) -> dict[int, int]:
    """The group's offsets in a topic."""
    with _consumer({"bootstrap.servers": broker.address}, group) as consumer:
        offsets = consumer.committed([TopicPartition(topic, index) for index in _partitions(consumer, topic)], SECONDS)
        return {it.partition: it.offset for it in offsets if it.offset >= 0}


def commit(broker: Any, group: str, topic: str, offsets: dict[int, int]) -> None:
    """Sets offsets of a group without members."""
    with _consumer({"bootstrap.servers": broker.address}, group) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, index, offset) for index, offset in offsets.items()], asynchronous=False)
