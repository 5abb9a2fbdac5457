"""Kafka Streams with `group.protocol=streams` (KIP-1071), and kafka-streams-groups.sh."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import jvm
import launcher
import pytest
from brokers import wait_until
from certificates import Authority
from clients import Tools
from secured import PREFIXED, TOPIC_AUTHORIZATION_FAILED, Acl, Operation, Resource, grant, sasl_login, secure

APPLICATION = "words"
PARTITIONS = 2
SETTINGS = {
    "group.streams.heartbeat.interval.ms": "200",
    "group.streams.min.heartbeat.interval.ms": "200",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.num.standby.replicas": "1",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "default.replication.factor": "3",
}


class Application:
    """java/StreamsInstances.java, which runs the instances of a word count in one JVM."""

    def __init__(self, cluster: launcher.Cluster, directory: Path) -> None:
        self.output = directory / "application.out"
        command = jvm.java(jvm.SOURCES / "StreamsInstances.java", cluster.address, APPLICATION, directory / "state", jars=jvm.NEWEST_JARS)
        with open(self.output, "wb") as output, open(directory / "application.log", "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=log)

    def command(self, line: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()

    def wait_for(self, status: str) -> None:
        def is_latest() -> bool:
            assert self.process.poll() is None, "the application has exited"
            return self.output.read_text().splitlines()[-1:] == [status]
        wait_until(is_latest, f"the status {status!r} in {self.output}", seconds=90)


class Words:
    """Writes lines, and checks that each word's committed counts are 1, 2, 3 and so on."""

    def __init__(self, cluster: launcher.Cluster) -> None:
        self.producer = confluent_kafka.Producer({**cluster.servers, "enable.idempotence": True})
        self.consumer = confluent_kafka.Consumer({**cluster.servers, "group.id": "reader", "enable.auto.commit": False,
                                                  "isolation.level": "read_committed", "fetch.wait.max.ms": 100})
        self.consumer.assign([confluent_kafka.TopicPartition("counts", 0, 0)])
        self.lines = 0
        self.counts = dict.fromkeys("abcdef", 0)

    def write(self) -> None:
        for _ in range(20):
            self.producer.produce("lines", " ".join(self.counts), partition=self.lines % PARTITIONS)
            self.lines += 1
        assert self.producer.flush(60) == 0

    def wait_until_counted(self) -> None:
        def are_counted() -> bool:
            for message in self.consumer.consume(500, 0.1):
                if not message.error():
                    word = (message.key() or b"").decode()
                    self.counts[word] += 1
                    assert int(message.value() or 0) == self.counts[word], word
            return set(self.counts.values()) == {self.lines}
        wait_until(are_counted, "the counts", seconds=90)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[launcher.Cluster]:
    cluster = launcher.Cluster.static(tmp_path, settings=SETTINGS)
    cluster.start()
    yield cluster
    cluster.stop()


@pytest.fixture
def application(cluster: launcher.Cluster, tmp_path: Path) -> Iterator[Application]:
    cluster.create_topic("lines", PARTITIONS, 3)
    cluster.create_topic("counts", 1, 3)
    application = Application(cluster, tmp_path)
    yield application
    application.process.kill()
    application.process.wait()


def test_words_are_counted_once_through_rebalances_and_a_coordinator_failover(
        cluster: launcher.Cluster, application: Application, tools: Tools) -> None:
    def groups(*arguments: str) -> str:
        return str(tools("streams.StreamsGroupCommand", "--bootstrap-server", cluster.address, *arguments))

    words = Words(cluster)
    words.write()
    application.command("start a")
    application.wait_for("a: 4 active, 0 standby, store on [a]")
    words.wait_until_counted()
    for topic in ("counts-repartition", "counts-changelog"):
        assert len(cluster.partitions(f"{APPLICATION}-{topic}")) == PARTITIONS

    application.command("start b")
    words.write()
    application.wait_for("a: 2 active, 1 standby, store on [a, b]; b: 2 active, 1 standby, store on [a, b]")
    words.wait_until_counted()
    members = groups("--describe", "--group", APPLICATION, "--members", "--verbose")
    assert members.count("ACTIVE") >= 2 and members.count("STANDBY") >= 2, members

    coordinator = cluster.coordinators(0, [APPLICATION])[APPLICATION]
    words.write()
    cluster.nodes[coordinator].kill()
    words.write()
    words.wait_until_counted()
    cluster.start(coordinator)

    application.command("stop a")
    words.write()
    application.wait_for("b: 4 active, 0 standby, store on [b]")
    words.wait_until_counted()
    assert [APPLICATION, "Stable"] in [line.split() for line in groups("--list", "--state").splitlines()]
    assert f"{APPLICATION}-counts-repartition" in groups("--describe", "--group", APPLICATION, "--offsets")

    application.command("stop b")
    wait_until(lambda: "Empty" in groups("--list", "--state"), "an empty group", seconds=60)
    assert "successful" in groups("--delete", "--group", APPLICATION, "--delete-all-internal-topics")
    assert APPLICATION not in groups("--list")


def test_internal_topics_are_created_as_the_client(authority: Authority, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    """The controller is another node, so the broker forwards the creation."""
    cluster = launcher.Cluster(tmp_path)
    request.addfinalizer(cluster.stop)
    controller = cluster.add(1, "controller")
    broker = cluster.add(2, "broker")
    cluster.configure({**SETTINGS, "default.replication.factor": "1", "controller.quorum.voters": cluster.static_voters})
    for node in cluster.nodes.values():
        secure(node, authority)
    controller.settings["listeners"] = f"CONTROLLER://{cluster.controllers[1]}"
    controller.settings.pop("advertised.listeners", None)
    cluster.start()
    with broker.connect() as admin, sasl_login(authority, "alice").connect(broker.address) as alice:
        def allow(operation: Operation, resource: Resource) -> None:
            grant(admin, [Acl("User:alice", operation, resource, "app", PREFIXED)])

        def join(group: str, policy: str = "compact") -> Any:
            changelog = {"name": f"{group}-log", "topic_configs": [{"key": "cleanup.policy", "value": policy}]}
            subtopology = {"subtopology_id": "0", "source_topics": ["app-in"], "state_changelog_topics": [changelog]}
            return alice.ask("StreamsGroupHeartbeat", 0, group_id=group, member_id="m", member_epoch=0, rebalance_timeout_ms=1000, process_id="p",
                             active_tasks=[], standby_tasks=[], warmup_tasks=[], topology={"epoch": 0, "subtopologies": [subtopology]})

        def has_status(response: Any, text: str) -> bool:
            return any(text in status.status_detail for status in response.status)

        admin.create("app-in", 3)
        wait_until(lambda: admin.ask("FindCoordinator", 3, key="app", key_type=0).error_code == 0, "a coordinator")
        allow(Operation.READ, Resource.GROUP)
        assert join("app").error_code == TOPIC_AUTHORIZATION_FAILED
        allow(Operation.DESCRIBE, Resource.TOPIC)
        wait_until(lambda: has_status(join("app"), "may not create app-log"), "the denial")
        assert admin.topic("app-log").error_code != 0

        allow(Operation.CREATE, Resource.TOPIC)
        assert wait_until(lambda: join("app").active_tasks, "tasks")[0].partitions == [0, 1, 2]
        [described] = admin.ask("DescribeConfigs", 4, resources=[
            {"resource_type": Resource.TOPIC, "resource_name": "app-log", "configuration_keys": ["cleanup.policy"]}]).results
        assert described.configs[0].value == "compact"
        wait_until(lambda: has_status(join("app-2", "nonsense"), "cannot create app-2-log (INVALID_CONFIG"), "the failure")
