"""Both procedures of docs/migration.md, from three nodes of the oldest supported Apache Kafka, with clients that keep running."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import Apache, random_id, wait_until
from commands import Cli
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from test_cluster import PARTITIONS, Writer, hold
from test_migration import Migration

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]

OLD, NEW = (1, 2, 3), (11, 12, 13)
SECONDS = 120


def old_cluster(directory: Path, own: Callable[..., Any], static: bool) -> tuple[Migration, dict[int, Apache], dict[str, str]]:
    """Three running Kafka nodes, and the setting that names their controllers."""
    cluster, cluster_id = Migration(directory, own, replicas=3), random_id()
    nodes = {node: cluster.add_kafka(node) for node in OLD}
    voters = cluster.static_voters.split(",")
    if static:
        quorum, options = {"controller.quorum.voters": cluster.static_voters}, []
    else:
        quorum = {"controller.quorum.bootstrap.servers": ",".join(cluster.controllers.values())}
        options = ["--initial-controllers", ",".join(f"{voter}:{random_id()}" for voter in voters)]
    for kafka in nodes.values():
        kafka.cluster_id = cluster_id
        kafka.settings.update(quorum)
        kafka.format(*options)
    cluster.start(*OLD)
    return cluster, nodes, quorum


class Clients:
    """An idempotent producer, and a transactional one that also commits a group's offset."""

    def __init__(self, cluster: Migration) -> None:
        for topic in ("plain", "transactional"):
            cluster.topic(topic, **{"min.insync.replicas": "2"})
        self.cluster, self.writer, self.commits = cluster, Writer(cluster, "plain"), 0
        self.group = confluent_kafka.Consumer({**cluster.servers, "group.id": "group"})
        self.producer = confluent_kafka.Producer({**cluster.servers, "transactional.id": "producer"})
        self.producer.init_transactions(60)
        self.work()

    def work(self) -> None:
        self.writer.write(300)
        self.producer.begin_transaction()
        for partition in range(PARTITIONS):
            self.producer.produce("transactional", str(self.commits), partition=partition)
        self.commits += 1
        self.producer.send_offsets_to_transaction([TopicPartition("plain", 0, self.commits)], self.group.consumer_group_metadata(), 60)
        self.producer.commit_transaction(60)

    def verify(self) -> None:
        hold(self.cluster, self.writer)
        expected = sorted(PARTITIONS * list(range(self.commits)))
        wait_until(lambda: sorted(self.cluster.committed("transactional")) == expected, "every transaction to be stable")
        self.group.close()
        # That consumer has been idle, so it may know only nodes that have left the cluster.
        with closing(confluent_kafka.Consumer({**self.cluster.servers, "group.id": "group"})) as group:
            assert group.committed([TopicPartition("plain", 0)], 60)[0].offset == self.commits


def all_partitions(cluster: Migration) -> dict[tuple[str, int], Any]:
    topics = AdminClient(cluster.servers).list_topics(timeout=30).topics
    return {(name, index): partition for name, topic in topics.items() for index, partition in topic.partitions.items()}


def await_replicas(cluster: Migration, nodes: tuple[int, ...]) -> None:
    wait_until(lambda: all(set(it.replicas) == set(it.isrs) == set(nodes) for it in all_partitions(cluster).values()),
               f"every partition to be in sync on {nodes}", seconds=120, pause=0.2)


def levels(cli: Cli) -> dict[str, int]:
    return {it["feature"]: it["level"] for it in cli.json("cluster", "feature")}


def voters(cli: Cli) -> set[int]:
    return {it["node"] for it in cli.json("cluster", "quorum") if it["role"] != "observer"}


def decommission(cli: Cli, code: int | None = 0) -> dict[int, str]:
    """The state of each old node. The disk of the test machine may be nearly full."""
    states = cli.json("cluster", "decommission", *OLD, "--apply", "--yes", "--max-disk-usage", 100, code=code)
    return {it["broker"]: it["state"] for it in states}


def test_new_nodes_replace_a_cluster_with_dynamic_voters(own: Callable[..., Any], tmp_path: Path) -> None:
    cluster, old, quorum = old_cluster(tmp_path, own, static=False)
    clients, cli = Clients(cluster), Cli(tmp_path, cluster.address)
    assert levels(cli)["kraft.version"] == 1
    for node in NEW:
        cluster.add_ottla(node, quorum)
    cluster.start(*NEW)
    cli("cluster", "config", "-c", "min.insync.replicas=2", "--yes")
    wait_until(lambda: "min.insync.replicas" in cli("cluster", "config"), "the setting", SECONDS, 0.2)
    wait_until(lambda: voters(cli) == {*OLD, *NEW}, "the new nodes to become voters", SECONDS, 0.2)

    with ThreadPoolExecutor() as pool:
        moving = pool.submit(decommission, cli)
        while not moving.done():
            clients.work()
    states = moving.result()
    await_replicas(cluster, NEW)

    cli = Cli(tmp_path, ",".join(cluster.nodes[node].address for node in NEW))
    for _ in OLD:
        [node] = (node for node, state in states.items() if state == "ready_to_stop")
        assert old[node].stop() == old[node].CLEAN_EXIT, old[node].log()
        del cluster.nodes[node]
        states = decommission(cli)
        assert states[node] == "unregistered"
        clients.work()
    assert voters(cli) == set(NEW)

    # The old controllers stay registered. They may block an upgrade for one session timeout only.
    wait_until(lambda: cli.run("cluster", "feature", "upgrade", "metadata.version=30", "--yes", code=None).returncode == 0,
               "the old controllers to stop counting", SECONDS, 0.5)
    clients.work()
    clients.verify()
    cluster.stop()


def test_nodes_of_a_cluster_with_static_voters_are_replaced_in_place(own: Callable[..., Any], tmp_path: Path) -> None:
    cluster, old, quorum = old_cluster(tmp_path, own, static=True)
    clients, cli = Clients(cluster), Cli(tmp_path, cluster.address)
    assert levels(cli)["kraft.version"] == 0
    for node, kafka in old.items():
        wait_until(lambda: not cli.json("topic", "list", "--internal", "--under-replicated"), "all replicas to be in sync", SECONDS, 0.2)
        assert voters(cli) == set(OLD)
        assert kafka.stop() == kafka.CLEAN_EXIT, kafka.log()
        clients.work()
        ottla = cluster.add_ottla(node, quorum, (kafka.port, kafka.controller_port))
        ottla.data = kafka.data
        ottla.start()
        await_replicas(cluster, OLD)
        clients.work()
    clients.verify()
    cluster.stop()


def test_voter_with_the_longer_log_wins_the_vote_of_a_kafka_without_pre_vote(own: Callable[..., Any], tmp_path: Path) -> None:
    cluster, old, quorum = old_cluster(tmp_path, own, static=True)
    for node in (1, 2):
        kafka = old[node]
        assert kafka.stop() == kafka.CLEAN_EXIT, kafka.log()
        cluster.add_ottla(node, quorum, (kafka.port, kafka.controller_port)).data = kafka.data
        cluster.start(node)
    assert old[3].stop() == old[3].CLEAN_EXIT, old[3].log()
    cluster.replicas = 1
    cluster.topic("unknown-to-kafka")
    for node in (1, 2):
        cluster.nodes[node].kill()
    # Neither serves until the two have elected node 1.
    cluster.start(1, 3)
    assert "unknown-to-kafka" in {topic for topic, _ in all_partitions(cluster)}
    for node in (1, 3):
        cluster.nodes[node].kill()
