"""Copies of a cluster of three: what is corrupt, lost or behind is fetched again, and consumers read the nearest one."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import wait_until
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from test_cluster import PARTITIONS, Cluster, Writer, hold, serving


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster.static(tmp_path)
    for node, broker in made.nodes.items():
        broker.settings |= {
            "broker.rack": f"rack-{node}", "min.insync.replicas": "2",
            "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            "log.flush.offset.checkpoint.interval.ms": "100"}
    yield from serving(made)


@pytest.fixture
def writer(cluster: Cluster) -> Writer:
    cluster.topic("letters")
    writer = Writer(cluster, "letters")
    writer.write(300)
    return writer


def is_durable(cluster: Cluster, node: int) -> bool:
    """Whether a checkpoint says of every partition that something is durable: damage below is no crash's."""
    lines = (cluster.nodes[node].data / "recovery-point-offset-checkpoint").read_text().split("\n")
    return sum(line.startswith("letters ") and not line.endswith(" 0") for line in lines) == PARTITIONS


def agree(cluster: Cluster) -> None:
    """Every copy is the same bytes, once all nodes have stopped."""
    for broker in cluster.nodes.values():
        assert broker.stop() == broker.CLEAN_EXIT, broker.log()
    for index in range(PARTITIONS):
        # A repair rolls the active segment, so the files may differ.
        segments = (sorted(broker.data.glob(f"letters-{index}/*.log")) for broker in cluster.nodes.values())
        copies = {b"".join(map(Path.read_bytes, files)) for files in segments}
        assert len(copies) == 1, index


def test_corrupt_batch_is_repaired_in_place_and_an_empty_disk_is_refilled(cluster: Cluster, writer: Writer) -> None:
    # A corrupt last batch would be truncated instead, so another one follows the first.
    writer.end()
    writer.write(100)
    writer.end()
    leader, _ = cluster.partitions("letters")[0]
    wait_until(lambda: is_durable(cluster, leader), "a checkpoint")
    broker = cluster.nodes[leader]
    broker.kill()
    segment = broker.data / "letters-0" / f"{0:020}.log"
    intact = segment.read_bytes()
    damaged = bytearray(intact)
    damaged[62] ^= 1  # in the first record
    segment.write_bytes(damaged)
    writer.write(100)
    cluster.start(leader)
    wait_until(lambda: cluster.whole("letters"), "the damaged copy to be whole", seconds=60)
    wait_until(lambda: segment.read_bytes().startswith(intact), "the repair", seconds=60)
    assert f"letters-0/{segment.name} is corrupt at position 0" in broker.log(1000)
    assert not list(broker.data.glob("*-stray"))
    # Another one comes back with a new disk.
    other = cluster.nodes[leader % 3 + 1]
    other.kill()
    shutil.rmtree(other.data)
    writer.write(100)
    cluster.start(leader % 3 + 1)
    wait_until(lambda: cluster.whole("letters"), "the empty disk to be filled", seconds=60)
    hold(cluster, writer)
    agree(cluster)


def test_who_was_away_begins_where_its_leader_does(cluster: Cluster, writer: Writer) -> None:
    cluster.nodes[3].kill()
    writer.write(100)
    writer.end()
    admin = AdminClient(cluster.servers)
    wanted = [TopicPartition("letters", index, -1) for index in range(PARTITIONS)]
    deleted = {place: result.result(60).low_watermark for place, result in admin.delete_records(wanted).items()}
    assert min(deleted.values()) > 0
    cluster.start(3)
    wait_until(lambda: cluster.whole("letters"), "the node that was away", seconds=60)
    writer.write(100)
    writer.end()
    starts = (cluster.nodes[3].data / "log-start-offset-checkpoint")
    expected = {f"letters {place.partition} {start}" for place, start in deleted.items()}
    wait_until(lambda: expected <= set(starts.read_text().split("\n")), "the same start")


def test_a_consumer_reads_the_copy_in_its_rack(cluster: Cluster, writer: Writer) -> None:
    read_at: dict[str, int] = {}

    def count(statistics: str) -> None:
        topics: dict[str, Any] = json.loads(statistics)["topics"]
        partitions = topics.get("letters", {"partitions": {}})["partitions"].items()
        read_at.update({index: said["broker"] for index, said in partitions if index != "-1"})
    consumer = confluent_kafka.Consumer({
        **cluster.servers, "group.id": "near", "client.rack": "rack-2", "statistics.interval.ms": 50, "stats_cb": count,
        "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition("letters", index, 0) for index in range(PARTITIONS)])
    found: set[int] = set()

    def read() -> bool:
        found.update(int(message.value() or 0) for message in consumer.consume(500, 0.1) if not message.error())
        return writer.acknowledged <= found
    wait_until(read, "all records", seconds=60)
    wait_until(lambda: read() and set(read_at.values()) == {2}, "the nearest copy", seconds=60)
    writer.write(100)
    wait_until(read, "what is new", seconds=60)
    # The leaders have it all, too.
    cluster.nodes[2].kill()
    writer.write(100)
    wait_until(read, "the records of another copy", seconds=60)
    consumer.close()
    cluster.start(2)
    hold(cluster, writer)
