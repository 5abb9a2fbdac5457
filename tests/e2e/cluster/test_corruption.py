"""Nodes that start with corrupt files, and what an operator sees and does."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import wait_until
from commands import Cli
from launcher import Cluster
from wire import Connection

pytestmark = pytest.mark.ottla_only

VALUES = [b"letter %d" % number for number in range(10)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster.static(tmp_path, settings={"min.insync.replicas": "2"})
    try:
        made.start()
        made.create_topic("letters", 1, 3)
        wait_until(made.fully_replicated, "the replicas", pause=0.1)
        yield made
    finally:
        made.kill()


def leader(cluster: Cluster) -> Connection:
    node, _ = cluster.partitions("letters")[0]
    connection = Connection(cluster.nodes[node].address)
    connection.await_topic("letters")
    return connection


def test_replicas_that_are_all_corrupt_stay_in_place_until_one_is_restored(cluster: Cluster, tmp_path: Path) -> None:
    with leader(cluster) as connection:
        for value in VALUES:
            assert connection.produce("letters", [value]).error_code == 0
    cluster.stop()
    segments = {number: node.data / "letters-0" / f"{0:020}.log" for number, node in cluster.nodes.items()}
    intact = segments[1].read_bytes()
    corrupt = {number: intact.replace(VALUES[number], VALUES[number].upper()) for number in segments}
    for number, segment in segments.items():
        segment.write_bytes(corrupt[number])

    cluster.start()
    cli = Cli(tmp_path, cluster.address)
    wait_until(lambda: "3 replicas are corrupt and cannot be repaired" in cli("doctor", code=None), "the doctor's finding", 60, pause=0.5)
    cli.error("cluster", "elect", "--unclean", "--topic", "letters:0", "--yes")
    assert {number: segment.read_bytes() for number, segment in segments.items()} == corrupt

    cluster.nodes[2].stop()
    segments[2].write_bytes(intact)
    cluster.start(2)

    def is_elected() -> bool:
        # The controller may not have learned yet that the replica is back.
        cli("cluster", "elect", "--unclean", "--topic", "letters:0", "--yes", code=None)
        return cluster.partitions("letters")[0][0] > 0

    wait_until(is_elected, "a leader", 60, pause=0.5)
    wait_until(cluster.fully_replicated, "the replacements", 60, pause=0.1)
    with leader(cluster) as connection:
        assert [record.value for record in connection.records("letters")] == VALUES


def test_doctor_shows_a_repair_of_the_metadata_log(cluster: Cluster, tmp_path: Path) -> None:
    cluster.nodes[3].stop()
    shutil.rmtree(cluster.nodes[3].data / "__cluster_metadata-0")
    cluster.start(3)
    cli = Cli(tmp_path, cluster.address)
    wait_until(lambda: "__cluster_metadata-0 on broker 3" in cli("doctor", code=None), "the doctor's finding", 60, pause=0.5)
