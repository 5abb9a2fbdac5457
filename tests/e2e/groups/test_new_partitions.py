"""Third-party clients with auto.offset.reset=latest read new partitions from their first record."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import wait_until
from confluent_kafka import admin
from queues import GROUP, PARTITIONS, SECONDS, SETTINGS, TOPIC, Cluster

pytestmark = pytest.mark.ottla_only

HEARTBEATS = {"group.consumer.heartbeat.interval.ms": "200", "group.consumer.min.heartbeat.interval.ms": "200"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    nodes = Cluster.static(tmp_path, settings={**SETTINGS, **HEARTBEATS})
    try:
        nodes.start()
        nodes.create_topic(TOPIC, PARTITIONS, 3)
        yield nodes
        nodes.stop()
    finally:
        nodes.kill()


def produce(cluster: Cluster, index: int, values: set[bytes]) -> None:
    producer = confluent_kafka.Producer({**cluster.servers, "enable.idempotence": True})
    for value in values:
        producer.produce(TOPIC, value, partition=index)
    assert producer.flush(SECONDS) == 0


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_added_partition_is_read_from_its_start_after_a_failover(cluster: Cluster, protocol: str) -> None:
    cluster.write(2)
    consumer = confluent_kafka.Consumer({
        **cluster.servers, "group.id": GROUP, "group.protocol": protocol, "auto.offset.reset": "latest",
        "enable.auto.commit": False, "topic.metadata.refresh.interval.ms": 500})
    values: list[Any] = []

    def poll() -> list[Any]:
        values.extend(it.value() for it in consumer.consume(100, 0.1) if not it.error())
        return values

    def probe() -> bool:
        produce(cluster, 0, {b"probe"})
        return bool(poll())

    try:
        # With a callback, the consumer takes a new assignment only while it polls.
        consumer.subscribe([TOPIC], on_assign=lambda *_: None)
        wait_until(probe, "the first record", SECONDS)
        coordinator = cluster.leader("__consumer_offsets")
        client = admin.AdminClient(cluster.servers)
        client.create_partitions([admin.NewPartitions(TOPIC, PARTITIONS + 1)])[TOPIC].result(SECONDS)
        cluster.leader(TOPIC, PARTITIONS)
        coordinator.kill().start()
        added = {f"added {number}".encode() for number in range(10)}
        produce(cluster, PARTITIONS, added)
        wait_until(lambda: added <= set(poll()), "the records of the added partition", SECONDS)
    finally:
        consumer.close()
    assert set(values) == {b"probe", *added}, "the old partitions start at their end"


def test_share_group_reads_a_recreated_topic_from_its_start(cluster: Cluster) -> None:
    cluster.configure_group({"share.auto.offset.reset": "latest"})
    consumer = confluent_kafka.ShareConsumer({**cluster.servers, "group.id": GROUP, "fetch.wait.max.ms": 50})
    values: set[Any] = set()

    def poll() -> set[Any]:
        values.update(it.value() for it in consumer.poll(0.1) if not it.error())
        return values

    def probe() -> bool:
        produce(cluster, 0, {b"probe"})
        return bool(poll())

    try:
        consumer.subscribe([TOPIC])
        wait_until(probe, "the first record", SECONDS)
        client = admin.AdminClient(cluster.servers)
        client.delete_topics([TOPIC])[TOPIC].result(SECONDS)
        cluster.create_topic(TOPIC, 1, 3)
        recreated = {f"recreated {number}".encode() for number in range(10)}
        produce(cluster, 0, recreated)
        wait_until(lambda: recreated <= poll(), "the records of the recreated topic", SECONDS)
    finally:
        consumer.close()


def test_paused_consumer_reads_each_recreation_of_its_topic_from_the_start(cluster: Cluster) -> None:
    consumer = confluent_kafka.Consumer({**cluster.servers, "group.id": GROUP, "enable.auto.commit": False})
    client = admin.AdminClient(cluster.servers)
    values: list[Any] = []

    def poll() -> int:
        values.extend(it.value() for it in consumer.consume(100, 0.1) if not it.error())
        return len(values)

    try:
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, 0)])
        for incarnation in range(3):
            if incarnation:
                consumer.pause(consumer.assignment())
                client.delete_topics([TOPIC])[TOPIC].result(SECONDS)
                cluster.create_topic(TOPIC, 1, 3)
            # The old position is valid in the new log.
            written = {f"{incarnation} {number}".encode() for number in range(10 + 10 * incarnation)}
            produce(cluster, 0, written)
            consumer.resume(consumer.assignment())
            wait_until(lambda written=written: len(written) <= poll(), f"the records of incarnation {incarnation}", SECONDS)
            assert sorted(values) == sorted(written)
            values.clear()
    finally:
        consumer.close()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_reads_a_smaller_recreated_topic_once(cluster: Cluster, protocol: str) -> None:
    consumer = confluent_kafka.Consumer({
        **cluster.servers, "group.id": GROUP, "group.protocol": protocol, "auto.offset.reset": "earliest",
        "topic.metadata.refresh.interval.ms": 500})
    client = admin.AdminClient(cluster.servers)
    values: list[Any] = []

    def poll() -> list[Any]:
        values.extend(it.value() for it in consumer.consume(100, 0.1) if not it.error())
        return values

    try:
        consumer.subscribe([TOPIC])
        for index in range(PARTITIONS):
            produce(cluster, index, {b"old"})
        wait_until(lambda: len(poll()) == PARTITIONS, "the old records", SECONDS)
        values.clear()
        client.delete_topics([TOPIC])[TOPIC].result(SECONDS)
        cluster.create_topic(TOPIC, 1, 3)
        produce(cluster, 0, {b"first", b"second"})
        wait_until(lambda: 2 <= len(poll()) and len(consumer.assignment()) == 1, "the new assignment", SECONDS)
        produce(cluster, 0, {b"last"})
        wait_until(lambda: b"last" in poll(), "the last record", SECONDS)
    finally:
        consumer.close()
    assert sorted(values) == [b"first", b"last", b"second"]
