"""A node of ours joins a cluster of Apache Kafka as a broker: Kafka's node is the controller, and a broker, too.

All tests share one cluster. Whoever is restarted waits for the end of its session, also after a clean stop: so Apache Kafka has it.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import Apache, Ottla, wait_until
from clients import Tools
from launcher import GROUP, TRANSACTION
from test_cluster import PARTITIONS, Cluster, Writer, hold

KAFKAS, OURS = 1, 2


class Guest(Cluster):
    """Apache Kafka's node as it comes out of `kafka-storage.sh format --standalone`, and one of ours."""

    def __init__(self, directory: Path) -> None:
        # Who is missing is missed soon.
        beats = {"broker.heartbeat.interval.ms": "300", "broker.session.timeout.ms": "2000"}
        acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
        super().__init__(directory)
        self.kafka = self.add(KAFKAS, settings={**beats, **acls}, kind=Apache)
        self.ours = self.add(OURS, "broker", {**beats, "controller.quorum.voters": self.static_voters})

    def topic(self, name: str, **configs: str) -> None:
        """With a copy on each node."""
        self.create_topic(name, PARTITIONS, 2, configs)

    def whole(self, name: str) -> bool:
        return all(isr == {KAFKAS, OURS} for _, isr in self.partitions(name).values())

    def leaders(self, name: str) -> set[int]:
        return {leader for leader, _ in self.partitions(name).values()}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guest]:
    made = Guest(tmp_path_factory.mktemp("cluster"))
    made.start(KAFKAS, OURS)
    yield made
    made.stop()


def test_each_copies_what_the_other_leads(cluster: Guest) -> None:
    cluster.topic("letters", **{"min.insync.replicas": "2"})
    wait_until(lambda: cluster.whole("letters"), "both copies")
    assert cluster.leaders("letters") == {KAFKAS, OURS}
    writer = Writer(cluster, "letters")
    writer.write(300)
    hold(cluster, writer)


def test_each_is_killed_and_comes_back(cluster: Guest) -> None:
    cluster.topic("survivors")
    writer = Writer(cluster, "survivors")
    for broker in (cluster.ours, cluster.kafka):
        wait_until(lambda: cluster.whole("survivors"), "both copies", seconds=60)
        writer.write(300)
        broker.kill()
        if broker is cluster.ours:
            writer.write(300)
        broker.start()
        writer.write(300)
    wait_until(lambda: cluster.whole("survivors"), "both copies", seconds=60)
    # A clean stop hands over first: nobody has to find out.
    assert cluster.leaders("survivors") == {OURS}
    assert cluster.ours.stop() == Ottla.CLEAN_EXIT
    assert cluster.leaders("survivors") == {KAFKAS}
    cluster.ours.start()
    hold(cluster, writer)


def test_transactions_and_groups_reach_over_both(cluster: Guest, tools: Tools) -> None:
    reach_over(cluster, tools, KAFKAS, OURS)


def reach_over(cluster: Cluster, tools: Tools, *nodes: int) -> None:
    """Transactions and groups with each of these as coordinator, over partitions of all."""
    cluster.topic("accounts")
    count = 0
    for node in nodes:
        name = cluster.coordinated_by(node, TRANSACTION)
        # Partitions join these transactions when they are first written to (KIP-890).
        tools("ProducerPerformance", "--topic", "accounts", "--num-records", 90, "--record-size", 5, "--throughput", -1, "--transactional-id", name,
              "--transaction-duration-ms", 10, "--bootstrap-server", cluster.servers["bootstrap.servers"])
        producer = confluent_kafka.Producer({**cluster.servers, "transactional.id": name})
        producer.init_transactions(60)
        reader = confluent_kafka.Consumer({
            **cluster.servers, "group.id": cluster.coordinated_by(node, GROUP), "auto.offset.reset": "earliest",
            "isolation.level": "read_committed", "enable.auto.commit": False})
        reader.subscribe(["accounts"])
        for commits in (True, False):
            producer.begin_transaction()
            for number in range(3 * PARTITIONS):
                producer.produce("accounts", str(number), partition=number % PARTITIONS)
            assert producer.flush(60) == 0
            producer.commit_transaction(60) if commits else producer.abort_transaction(60)
        count += 3 * PARTITIONS + 90
        read: list[Any] = []

        def all_read(reader: Any = reader, read: list[Any] = read, count: int = count) -> bool:
            read.extend(message for message in reader.consume(500, 0.1) if not message.error())
            return len(read) >= count
        wait_until(all_read, "what was committed", seconds=60)
        producer.begin_transaction()
        producer.send_offsets_to_transaction(reader.position(reader.assignment()), reader.consumer_group_metadata(), 60)
        producer.commit_transaction(60)
        assert len(read) == count
        assert all(place.offset > 0 for place in reader.committed(reader.assignment(), 60))
        reader.close()


def test_partitions_move_from_one_to_the_other(cluster: Guest, tools: Tools, tmp_path: Path) -> None:
    move(cluster, tools, tmp_path / "plan.json", KAFKAS, OURS)


def move(cluster: Cluster, tools: Tools, plan: Path, *nodes: int) -> None:
    """A topic goes to each of these as a whole, while it is written to."""
    cluster.topic("moving")
    writer = Writer(cluster, "moving")
    for node in nodes:
        writer.write(300)
        at = ["--bootstrap-server", cluster.nodes[node].address]
        plan.write_text(json.dumps({"version": 1, "partitions": [
            {"topic": "moving", "partition": index, "replicas": [node]} for index in range(PARTITIONS)]}))
        tools("reassign.ReassignPartitionsCommand", *at, "--execute", "--reassignment-json-file", plan)
        wait_until(lambda node=node: all(place == (node, {node}) for place in cluster.partitions("moving").values()), f"all to be on node {node}")
    hold(cluster, writer)


def test_a_controller_of_ours_observes_and_votes(cluster: Guest, tools: Tools, tmp_path: Path) -> None:
    # The other tests bootstrap from every node of the shared cluster, so this node is not added to it.
    controller = Cluster(tmp_path).add(3, "controller", {
        "controller.quorum.auto.join.enable": "false", "controller.quorum.bootstrap.servers": cluster.controllers[KAFKAS]})
    file = tmp_path / "controller.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in {**controller.settings, "log.dirs": str(controller.data)}.items()))

    def quorum(*what: object) -> str:
        return str(tools("MetadataQuorumCommand", "--bootstrap-server", cluster.ours.address, *what))

    def becomes(role: str) -> None:
        wait_until(lambda: re.search(rf"^3\b.*{role}", quorum("describe", "--replication"), re.M), f"the controller to be {role}")
    controller.start()
    becomes("Observer")
    added = quorum("--command-config", file, "add-controller")
    directory = str(re.search(r"directory id (\S+)", added)[1])  # type: ignore[index]
    becomes("Follower")
    # Nothing is committed without it now.
    cluster.topic("voted")
    quorum("remove-controller", "--controller-id", 3, "--controller-directory-id", directory)
    becomes("Observer")
    assert controller.stop() == Ottla.CLEAN_EXIT, controller.log()


def test_a_directory_of_another_cluster_is_told(cluster: Guest, tmp_path: Path) -> None:
    stray = Ottla(tmp_path / "stray", settings={"node.id": "4"}).start()
    assert stray.stop() == Ottla.CLEAN_EXIT
    names = ("process.roles", "controller.listener.names", "controller.quorum.voters")
    stray.settings.update({name: cluster.ours.settings[name] for name in names})
    stray.launch()
    wait_until(lambda: "belongs to another cluster than this node" in stray.stderr(), "the warning")
    assert stray.stop() == Ottla.CLEAN_EXIT


def test_who_has_no_authorizer_says_so(cluster: Guest, tools: Tools) -> None:
    tools("AclCommand", "--bootstrap-controller", f"127.0.0.1:{cluster.kafka.controller_port}", "--add", "--force",
          "--allow-principal", "User:milena", "--operation", "Read", "--topic", "letters")
    wait_until(lambda: "every client has full access" in cluster.ours.stderr(), "the warning")
    assert cluster.ours.stop() == Ottla.CLEAN_EXIT
    with pytest.raises(AssertionError, match="contains ACLs"):
        cluster.ours.start()
    cluster.ours.settings["authorizer.class.name"] = ""
    cluster.ours.start()
