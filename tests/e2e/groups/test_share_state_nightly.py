"""A share group in a cluster of one Apache Kafka node and one Ottla node. Each serves the other's share partitions and loads its log."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from brokers import Apache, Ottla, wait_until
from jvm import NEWEST_JARS
from queues import GROUP, PARTITIONS, SECONDS, SETTINGS, STATE, TOPIC, Cluster
from wire import Connection

pytestmark = pytest.mark.nightly

KAFKA, OTTLA = 1, 2


def move(cluster: Cluster, topic: str, count: int, node: int) -> None:
    """Moves all partitions of a topic to one node."""
    with Connection(cluster.nodes[KAFKA].address) as raw:
        partitions = [{"partition_index": index, "replicas": [node]} for index in range(count)]
        response = raw.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=[{"name": topic, "partitions": partitions}])
        assert response.error_code == 0
    wait_until(lambda: all(it == (node, {node}) for it in cluster.partitions(topic).values()),
               f"{topic} to move to node {node}", SECONDS, pause=0.1)


def ask_until_success(cluster: Cluster, api: str, version: int, result: Callable[[Any], Any], **fields: Any) -> Any:
    """Sends a request to the group's coordinator. The group may take a moment to become empty."""
    def attempt() -> Any:
        with Connection(cluster.leader("__consumer_offsets").address) as raw:
            found = result(raw.ask(api, version, **fields))
        return found.error_code == 0 and found

    return wait_until(attempt, api, SECONDS, pause=0.1)


def delete_state(cluster: Cluster) -> None:
    """Has the group coordinator read the summary of the state, and then delete it."""
    group = ask_until_success(cluster, "DescribeShareGroupOffsets", 1, lambda it: it.groups[0], groups=[{"group_id": GROUP, "topics": None}])
    assert [it.lag for it in group.topics[0].partitions] == [0] * PARTITIONS
    deleted = ask_until_success(cluster, "DeleteShareGroupOffsets", 0, lambda it: it, group_id=GROUP, topics=[{"topic_name": TOPIC}])
    assert deleted.responses[0].error_code == 0


@pytest.mark.ottla_only
def test_coordinators_and_leaders_move_between_kafka_and_ottla(own: Callable[..., Any], tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    settings = {**SETTINGS, "offsets.topic.replication.factor": "1",
                "share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1"}
    kafka = cluster.add(KAFKA, settings=settings, kind=lambda _, **options: own(name="kafka", kind=Apache, **options))
    kafka.jars = NEWEST_JARS
    kafka.start()
    quorum = {"controller.quorum.bootstrap.servers": f"127.0.0.1:{kafka.controller_port}"}
    cluster.add(OTTLA, "broker", {**settings, **quorum}, kind=lambda _, **options: own(name="ottla", kind=Ottla, **options)).start()
    cluster.create_topic(TOPIC, PARTITIONS, 1)
    cluster.configure_group({"share.auto.offset.reset": "earliest"})
    cluster.drain(cluster.write(5))
    for state, others in ((KAFKA, OTTLA), (OTTLA, KAFKA), (KAFKA, OTTLA)):
        move(cluster, STATE, 1, state)
        move(cluster, "__consumer_offsets", 1, others)
        # The records' new leader reads the state.
        move(cluster, TOPIC, PARTITIONS, state)
        move(cluster, TOPIC, PARTITIONS, others)
        cluster.drain(cluster.write(5))
        delete_state(cluster)
        move(cluster, TOPIC, PARTITIONS, state)
        cluster.drain({(index, offset) for index in range(PARTITIONS) for offset in range(cluster.written)})
        if state == OTTLA:
            cluster.await_pruning()
