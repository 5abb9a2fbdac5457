"""Backs up and restores a secured cluster of three nodes with the commands in docs/data-directory.md."""

import os
import re
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from brokers import BINARY, ROOT, wait_until
from certificates import Authority
from commands import Cli
from confluent_kafka import Consumer, Producer, TopicPartition
from launcher import Cluster
from logins import SCRAM_512
from registries import WITH_REGISTRY, Registry, avro
from secured import add_scram_user, can_log_in, full_access, grant, sasl_login, secure

pytestmark = pytest.mark.ottla_only

SECONDS = 120
MANUAL = dict(re.findall(r"```sh (\w+)\n(.*?)```", (ROOT / "docs" / "data-directory.md").read_text(), re.S))
TOPIC = GROUP = "alice-orders"


@pytest.fixture
def cluster(tmp_path: Path, authority: Authority) -> Iterator[Cluster]:
    made = Cluster.static(tmp_path, settings={"default.replication.factor": "3", "min.insync.replicas": "2"})
    for node in made.nodes.values():
        secure(node, authority).arguments += WITH_REGISTRY
    try:
        made.start()
        yield made
    finally:
        made.kill()


def follow_manual(block: str, cli: Cli, nodes: list[Any]) -> None:
    for node in nodes:
        variables = {"DATA": str(node.data), "ARCHIVE": str(node.directory / "backup.tar.gz"), "PID": str(node.pid),
                     "PATH": f"{BINARY.absolute().parent}:{os.environ['PATH']}"}
        done = subprocess.run(["sh", "-ec", MANUAL[block]], env=cli.env | variables, capture_output=True, text=True, timeout=SECONDS)
        assert done.returncode == 0, f"{block}: {done.stdout}{done.stderr}"


def transactional(cluster: Cluster, name: str) -> Producer:
    producer = Producer({**cluster.servers, "transactional.id": name, "linger.ms": 0, "retry.backoff.ms": 10, "transaction.timeout.ms": 600_000})
    producer.init_transactions(SECONDS)
    producer.list_topics(TOPIC, SECONDS)
    return producer


class Ledger:
    """Each transaction writes its number to all partitions, and the count of transactions as the group's offset."""

    def __init__(self, cluster: Cluster) -> None:
        self.producer = transactional(cluster, "ledger")
        consumer = Consumer({**cluster.servers, "group.id": GROUP})
        self.group = consumer.consumer_group_metadata()
        self.count = max(consumer.committed([TopicPartition(TOPIC, 0)], SECONDS)[0].offset, 0)
        consumer.close()

    def write(self, commits: bool = True) -> None:
        self.producer.begin_transaction()
        for partition in range(3):
            self.producer.produce(TOPIC, str(self.count) if commits else "aborted", partition=partition)
        self.producer.send_offsets_to_transaction([TopicPartition(TOPIC, 0, self.count + 1)], self.group, SECONDS)
        self.producer.flush(SECONDS)
        (self.producer.commit_transaction if commits else self.producer.abort_transaction)(SECONDS)
        self.count += commits

    def write_until(self, done: threading.Event) -> None:
        while not done.is_set():
            self.write()


def add_tenant(node: Any, user: str) -> None:
    with node.connect() as admin:
        add_scram_user(admin, user)
        grant(admin, full_access(user))
    Registry(node, (node.login.user, node.login.password)).register(user, avro(name=user))


def back_up_under_load(ledger: Ledger, cli: Cli, nodes: list[Any]) -> range:
    """Returns the numbers of transactions that the backup can have."""
    done = threading.Event()
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(ledger.write_until, done)
        try:
            wait_until(lambda: ledger.count >= 5 or writing.done(), "some transactions", SECONDS)
            least = ledger.count
            follow_manual("pause", cli, nodes)
            follow_manual("backup", cli, nodes)
            # The client may have yet to read the response to one commit, and no node needs more.
            return range(least, ledger.count + 2)
        finally:
            follow_manual("resume", cli, nodes)
            done.set()
            writing.result()


@pytest.mark.parametrize("method", ["stop", pytest.param("pause", marks=pytest.mark.nightly)])
def test_restored_cluster_has_the_state_of_its_backup(cluster: Cluster, authority: Authority, tmp_path: Path, method: str) -> None:
    nodes = list(cluster.nodes.values())
    admin, alice = (Cli(tmp_path, cluster.address, {"OTTLA_COMMAND_CONFIG": str(login.java(tmp_path))})
                    for login in (nodes[0].login, sasl_login(authority, "alice", SCRAM_512)))
    follow_manual("check", admin, nodes[:1])
    admin("topic", "create", TOPIC, "-p", 3, "-c", "retention.ms=123456789")
    add_tenant(nodes[0], "alice")
    ledger, unfinished = Ledger(cluster), transactional(cluster, "unfinished")
    for commits in (True, False, True):
        ledger.write(commits)
    unfinished.begin_transaction()
    unfinished.produce(TOPIC, "open", partition=1)
    assert unfinished.flush(SECONDS) == 0

    follow_manual("check", admin, nodes[:1])
    if method == "pause":
        expected = back_up_under_load(ledger, admin, nodes)
    else:
        expected = range(ledger.count, ledger.count + 1)
        cluster.stop()
        follow_manual("backup", admin, nodes)
        cluster.start()

    # All of this is lost.
    follow_manual("check", admin, nodes[:1])
    # With a producer that has seen brokers leave, librdkafka's send_offsets_to_transaction can hang.
    ledger = Ledger(cluster)
    ledger.write()
    add_tenant(nodes[0], "bob")
    admin("topic", "create", "later")
    admin("user", "remove", "alice", "--yes")
    del ledger, unfinished
    cluster.kill()
    for node in nodes:
        node.data.rename(node.directory / "lost")

    follow_manual("restore", admin, nodes)
    cluster.start()
    follow_manual("check", admin, nodes[:1])
    transactional(cluster, "unfinished")
    ledger = Ledger(cluster)
    assert ledger.count in expected
    ledger.write()
    for partition in range(3):
        alice("produce", TOPIC, "-p", partition, "-v", "end")
        values = alice("consume", TOPIC, "-p", partition, "--count", ledger.count + 1).split()
        assert values == [*map(str, range(ledger.count)), "end"]
    assert "AUTHORIZATION_FAILED" in alice.error("topic", "create", "forbidden")
    assert "123456789" in admin("topic", "describe", TOPIC, "--json") and "later" not in admin("topic", "list")
    for node in nodes:
        assert not can_log_in(sasl_login(authority, "bob", SCRAM_512), node.address)
        assert Registry(node, (node.login.user, node.login.password)).get("/subjects") == ["alice"]
    cluster.stop()
