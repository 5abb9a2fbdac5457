"""Upgrades a loaded, secured cluster from the previous release, with the steps in docs/upgrading.md."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from brokers import BINARY, wait_until
from busy_clients import PARTITIONS, SECONDS, Reader, Record, ShareReader, TransactionalWriter, Writer, read_committed, running
from certificates import Authority
from commands import Cli
from launcher import GROUP, TRANSACTION, Cluster
from logins import SCRAM_512
from registries import WITH_REGISTRY, Registry, avro
from secured import TOPIC_AUTHORIZATION_FAILED, Acl, Operation, Resource, add_scram_user, full_access, grant, sasl_login, secure
from wire import batches

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]

NODES = {1, 2, 3}
PLAIN, LEDGER, COMPACTED, QUEUE = "alice-plain", "alice-ledger", "alice-compacted", "alice-queue"
SETTINGS = {
    "default.replication.factor": "3", "min.insync.replicas": "2", "log.cleaner.backoff.ms": "500",
    # Every node coordinates something.
    "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", "share.coordinator.state.topic.num.partitions": "3",
    # Replicas prune at different times, and would then differ.
    "share.coordinator.state.topic.prune.interval.ms": "86400000"}


def freeze(node: Any) -> None:
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.pid, os.WUNTRACED)


class Upgrading(Cluster):
    """Each node runs one of two binaries."""

    authority: Authority
    tenants: list[str]

    def cli(self, node_id: int) -> Cli:
        """The command line on a node's machine."""
        node = self.nodes[node_id]
        return Cli(self.directory, node.address, {"OTTLA_COMMAND_CONFIG": str(node.login.java(self.directory))}, node.binary)

    def await_replication(self, node_id: int) -> None:
        """Step 1 of the manual."""
        cli = self.cli(node_id)
        wait_until(lambda: not cli.json("topic", "list", "--under-replicated"), "no under-replicated topic", SECONDS, pause=0.5)

    def start_with(self, node_id: int, binary: Path) -> None:
        self.nodes[node_id].binary = binary
        self.start(node_id)
        self.await_replication(node_id)

    def active_controller(self, asked: int) -> int:
        with self.nodes[asked].connect(SECONDS) as raw:
            response = raw.ask("DescribeQuorum", 0, topics=[{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}])
        return next((it.leader_id for topic in response.topics for it in topic.partitions if not it.error_code), -1)

    def make_active_controller(self, node_id: int) -> None:
        """Kills the active controller while the third node's metadata log is too short to win the election."""
        active = wait_until(lambda: {self.active_controller(node_id)} & NODES, "an active controller", SECONDS, pause=0.1).pop()
        if active == node_id:
            return
        [third] = (self.nodes[it] for it in NODES - {active, node_id})
        freeze(third)
        with self.nodes[node_id].connect(SECONDS) as admin:
            # The frozen node can still receive one response to a fetch.
            for number in range(2):
                grant(admin, full_access(f"filler-{len(self.tenants)}-{number}"))
        self.nodes[active].kill()
        third.process.send_signal(signal.SIGCONT)
        wait_until(lambda: self.active_controller(node_id) == node_id, f"node {node_id} to win the election", SECONDS, pause=0.1)
        self.start_with(active, self.nodes[active].binary)

    def spread_leaders(self) -> None:
        def is_spread() -> bool:
            self.cli(1)("cluster", "elect", code=None)
            with self.nodes[1].connect(SECONDS) as raw:
                topics = raw.ask("Metadata", 12, topics=None, allow_auto_topic_creation=False).topics
            return all({it.leader_id for it in topic.partitions} == NODES for topic in topics if len(topic.partitions) > 1)

        wait_until(is_spread, "a leader of each topic on every node", SECONDS, pause=0.5)

    def one_per_coordinator(self, key_type: int, prefix: str) -> list[str]:
        """Three group ids or transactional ids, each with another coordinator."""
        def found() -> list[str]:
            keys = {node_id: key for key, node_id in self.coordinators(key_type, (f"{prefix}-{it}" for it in range(20))).items()}
            return list(keys.values()) if keys.keys() == NODES else []

        return list(wait_until(found, "three coordinators", SECONDS, pause=0.1))

    def registry(self, node_id: int) -> Registry:
        node = self.nodes[node_id]
        return Registry(node, (node.login.user, node.login.password))

    def add_tenant(self, node_id: int, user: str) -> None:
        """Stores a SCRAM user, ACLs, a quota, a topic with configs and a schema through one node."""
        cli = self.cli(node_id)
        with self.nodes[node_id].connect(SECONDS) as admin:
            add_scram_user(admin, user)
            grant(admin, [*full_access(user), Acl(f"User:{user}", Operation.ALL, Resource.TRANSACTIONAL_ID, "*")])
        cli("quota", "set", "--user", user, "producer_byte_rate=100000000")
        cli("topic", "create", user, "-c", "retention.ms=123456789", "-c", "flush.on.ack=false")
        assert self.registry(node_id).register(user, avro(name=user))["id"] == len(self.tenants) + 1
        self.tenants.append(user)

    def check_tenants(self, node_id: int) -> None:
        node, cli, registry = self.nodes[node_id], self.cli(node_id), self.registry(node_id)
        # The node has applied all earlier metadata once it knows the newest topic.
        with node.connect(SECONDS) as admin:
            wait_until(lambda: not admin.topic(self.tenants[-1]).error_code, "the newest topic", SECONDS)
        wait_until(lambda: registry.get("/subjects") == sorted(self.tenants), "all subjects", SECONDS, pause=0.05)
        for number, user in enumerate(self.tenants, 1):
            assert registry.get(f"/subjects/{user}/versions/1")["id"] == number
            with sasl_login(self.authority, user, SCRAM_512).connect(node.address, SECONDS) as raw:
                assert [raw.topic(it).error_code for it in (user, "secret")] == [0, TOPIC_AUTHORIZATION_FAILED]
        described = cli("--json", "topic", "describe", *self.tenants)
        assert described.count('"123456789"') == described.count('"flush.on.ack"') == len(self.tenants)
        assert len(cli.json("quota", "list")) == len(self.tenants)
        assert "987654321" in cli("cluster", "config", "--broker", node_id, "--all")


@pytest.fixture
def cluster(tmp_path: Path, authority: Authority, previous: Path) -> Iterator[Upgrading]:
    made = Upgrading.static(tmp_path, settings=SETTINGS)
    made.authority, made.tenants = authority, []
    for node in made.nodes.values():
        secure(node, authority).arguments += [*WITH_REGISTRY, "--log", "info"]
        node.binary = previous
    try:
        made.start()
        wait_until(made.fully_replicated, "three brokers", SECONDS)
        yield made
    finally:
        made.kill()


class Clients:
    """The load. It logs in with SCRAM, and depends on ACLs."""

    def __init__(self, cluster: Upgrading) -> None:
        cli, login = cluster.cli(1), sasl_login(cluster.authority, "alice", SCRAM_512)
        cluster.add_tenant(1, "alice")
        cli("cluster", "config", "-c", "log.retention.bytes=987654321", "--yes")
        cli("group", "config", QUEUE, "-c", "share.auto.offset.reset=earliest")
        for topic in (PLAIN, LEDGER):
            cluster.create_topic(topic, len(PARTITIONS), 3)
        cluster.create_topic(COMPACTED, len(PARTITIONS), 3, {"cleanup.policy": "compact", "segment.ms": "2000", "min.cleanable.dirty.ratio": "0"})
        for node in cluster.nodes.values():
            with node.connect(SECONDS) as admin:
                wait_until(lambda: not admin.topic(COMPACTED).error_code, "the topics and the user", SECONDS)
        self.settings = {**cluster.servers, **login.librdkafka(), "reconnect.backoff.max.ms": 500}
        self.plain, self.compacted = Writer(self.settings, PLAIN), Writer(self.settings, COMPACTED)
        self.transactional = [TransactionalWriter(self.settings, LEDGER, it) for it in cluster.one_per_coordinator(TRANSACTION, "ledger")]
        self.readers = [Reader(self.settings, LEDGER, group, protocol) for protocol in ("classic", "consumer")
                        for group in cluster.one_per_coordinator(GROUP, f"alice-{protocol}")]
        self.queue = ShareReader(self.settings, PLAIN, QUEUE)
        self.all = [self.plain, self.compacted, *self.transactional, *self.readers, self.queue]

    def check(self) -> None:
        plain = read_committed(self.settings, PLAIN)
        assert plain == sorted(self.plain.acknowledged) == sorted(self.plain.acknowledged, key=lambda it: it[0])
        self.queue.check(plain)

        # A commit is acknowledged before its markers are written.
        count = len(PARTITIONS) * sum(len(it.committed) for it in self.transactional)
        ledger = wait_until(lambda: len(found := read_committed(self.settings, LEDGER)) >= count and found, "all transactions", SECONDS)
        for client in (*self.transactional, *self.readers):
            client.check(ledger)

        compacted = read_committed(self.settings, COMPACTED)
        assert set(compacted) < set(self.compacted.acknowledged) and latest(compacted) == latest(self.compacted.acknowledged)


def latest(records: list[Record]) -> dict[bytes | None, Record]:
    return {it[2]: it for it in records}


def segments(directory: Path) -> bytes:
    return b"".join(it.read_bytes() for it in sorted(directory.glob("*.log")))


def logs(node: Any) -> dict[str, bytes]:
    """The bytes of each partition, except those that each replica compacts at its own pace."""
    names = {it.parent.name for it in node.data.glob("*/*.log")}
    return {it: segments(node.data / it) for it in names if not it.startswith((COMPACTED, "__cluster_metadata"))}


def kill_with_journal(node: Any) -> None:
    def is_frozen_with_journal() -> bool:
        freeze(node)
        if any(it.read_bytes().startswith(b"OTJ1") for it in node.data.glob("__ottla_journal-*/journal-*")):
            return True
        node.process.send_signal(signal.SIGCONT)
        return False

    wait_until(is_frozen_with_journal, "records in the journal", SECONDS, pause=0.1)
    node.kill()


def test_rolling_restart_under_load_loses_nothing(cluster: Upgrading) -> None:
    clients = Clients(cluster)
    features = cluster.cli(1).json("cluster", "feature")

    def replace(node_id: int, crashes: bool = False) -> None:
        cluster.await_replication(node_id)
        node = cluster.nodes[node_id]
        if crashes:
            kill_with_journal(node)
        else:
            assert node.stop() == node.CLEAN_EXIT, node.log()
        load.await_progress()
        Cli(cluster.directory, None)("check", node.data)
        cluster.start_with(node_id, BINARY)
        assert ("from the journal" in node.log(10_000)) == crashes, node.log(10_000)

    def work(controller: int, through: int) -> None:
        """Runs the load with leaders and coordinators on all nodes, and changes metadata through one node."""
        cluster.make_active_controller(controller)
        cluster.spread_leaders()
        cluster.add_tenant(through, f"tenant{len(cluster.tenants)}")
        for node_id in NODES:
            cluster.check_tenants(node_id)
        load.await_progress()

    with running(clients.all) as load:
        load.await_progress()
        work(controller=3, through=3)
        # In both mixed states, node 1 has the new binary and node 3 does not.
        replace(1)
        work(controller=3, through=1)
        work(controller=1, through=3)
        replace(2, crashes=True)
        work(controller=1, through=3)
        work(controller=3, through=1)
        replace(3)
        work(controller=1, through=3)

    clients.check()
    assert cluster.cli(1).json("cluster", "feature") == features
    first, *others = cluster.nodes.values()
    wait_until(lambda: all(logs(it) == logs(first) for it in others), "identical replicas", SECONDS, pause=0.5)
    cluster.stop()
    for node in cluster.nodes.values():
        Cli(cluster.directory, None)("check", node.data)
        assert not any("panicked" in it.read_text() for it in node.directory.glob("stderr-*"))
        records = [(index, it.offset, it.key, it.value) for index in PARTITIONS
                   for batch in batches(segments(node.data / f"{COMPACTED}-{index}")) for it in batch.records]
        assert latest(records) == latest(clients.compacted.acknowledged)
