"""Reads what a cluster has stored with librdkafka, as an independent check of Ottla's commands."""

import time
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

SECONDS = 120


class Stored(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]] | None
    timestamp: int


def _consumer(broker: Any, group: str) -> Consumer:
    return Consumer({"bootstrap.servers": broker.address, "group.id": group, "enable.auto.commit": False, "enable.partition.eof": True,
                     "isolation.level": "read_committed", "fetch.wait.max.ms": 10, "auto.offset.reset": "earliest"})


def _partitions(consumer: Consumer, topic: str) -> list[int]:
    return sorted(consumer.list_topics(topic, SECONDS).topics[topic].partitions)


def stored(broker: Any, topic: str, starts: dict[int, int] | None = None) -> dict[int, list[Stored]]:
    """The committed records of each partition, or of those in `starts` from these offsets on."""
    consumer = _consumer(broker, "unused")
    try:
        starts = starts or dict.fromkeys(_partitions(consumer, topic), OFFSET_BEGINNING)
        consumer.assign([TopicPartition(topic, index, offset) for index, offset in starts.items()])
        records: dict[int, list[Stored]] = {index: [] for index in starts}
        unfinished, deadline = set(starts), time.monotonic() + SECONDS
        while unfinished:
            assert time.monotonic() < deadline, f"partitions {unfinished} of {topic} do not end"
            for it in consumer.consume(10_000, 0.02):
                if it.error() is None:
                    records[it.partition()].append(Stored(it.key(), it.value(), it.headers(), it.timestamp()[1]))
                elif it.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(it.partition())
        return records
    finally:
        consumer.close()


def committed(broker: Any, group: str, topic: str) -> dict[int, int]:
    """The group's offsets in a topic."""
    consumer = _consumer(broker, group)
    try:
        offsets = consumer.committed([TopicPartition(topic, index) for index in _partitions(consumer, topic)], SECONDS)
        return {it.partition: it.offset for it in offsets if it.offset >= 0}
    finally:
        consumer.close()


def commit(broker: Any, group: str, topic: str, offsets: dict[int, int]) -> None:
    """Sets offsets of a group without members."""
    consumer = _consumer(broker, group)
    try:
        consumer.commit(offsets=[TopicPartition(topic, index, offset) for index, offset in offsets.items()], asynchronous=False)
    finally:
        consumer.close()
