"""Controllers that come and go: the voters are in the metadata log. By Apache Kafka's own tools, and without them."""

import base64
import json
import re
import shutil
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import confluent_kafka
import pytest
from brokers import Ottla, wait_until
from clients import Tools
from confluent_kafka.admin import AdminClient, NewTopic
from test_cluster import PARTITIONS, Cluster, Writer, cluster  # noqa: F401
from test_cluster_changes import Producing
from test_cluster_roles import Nodes, create, nodes, read, write  # noqa: F401
from test_releases import AGELESS, VECTORS, holds, unpacked
from wire import Connection

THREE = (1, 2, 3)


class Quorum:
    """The quorum of some nodes, as Kafka's tools see it by any of them."""

    def __init__(self, tools: Tools, nodes: Any) -> None:  # noqa: F811
        self.tools, self.nodes = tools, nodes

    def ask(self, node: int, *what: Any, **options: Any) -> str:
        return str(self.tools("MetadataQuorumCommand", "--bootstrap-server", self.nodes.nodes[node].address, *what, **options))

    def voters(self, by: int) -> dict[int, str]:
        """Their directories' ids."""
        with Connection(self.nodes.nodes[by].address) as raw:
            told = raw.ask("DescribeQuorum", 2, topics=[{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}])
        voters = told.topics[0].partitions[0].current_voters
        return {voter.replica_id: base64.urlsafe_b64encode(voter.replica_directory_id.bytes).decode().rstrip("=") for voter in voters}

    def await_voters(self, by: int, *expected: int) -> dict[int, str]:
        wait_until(lambda: set(self.voters(by)) == set(expected), f"the voters {expected}", seconds=60, pause=0.1)
        return self.voters(by)


@pytest.fixture
def quorum(tools: Tools, nodes: Nodes) -> Iterator[Quorum]:  # noqa: F811
    yield Quorum(tools, nodes)


def name_all(nodes: Nodes) -> None:  # noqa: F811
    nodes.configure({"controller.quorum.bootstrap.servers": ",".join(nodes.controllers.values())})


def test_nodes_that_name_one_another_become_a_cluster_and_replace_a_disk(quorum: Quorum) -> None:
    nodes = quorum.nodes  # noqa: F811
    for node in THREE:
        nodes.add_sample(node, "broker,controller")
    name_all(nodes)
    nodes.start(*THREE)
    before = quorum.await_voters(2, *THREE)
    servers = nodes.servers_of(*THREE)
    create(servers, "letters", 3)
    write(servers, "letters", range(100))
    # The first node founded the cluster; without its disk it must not found another one.
    nodes.nodes[1].kill()
    shutil.rmtree(nodes.nodes[1].data)
    write(servers, "letters", range(100, 200))
    nodes.start(1)
    wait_until(lambda: quorum.voters(2).get(1) not in (None, before[1]), "the new disk to vote", seconds=60, pause=0.1)
    assert set(quorum.voters(3)) == set(THREE)
    wait_until(lambda: len(AdminClient(servers).list_topics("letters", timeout=30).topics["letters"].partitions[0].isrs) == 3,
               "the copy on the new disk", seconds=60)
    nodes.nodes[2].kill()
    assert read(servers, "letters", 200) == list(range(200))
    nodes.start(2)


def test_administrators_add_and_remove_controllers(quorum: Quorum, tmp_path: Path) -> None:
    nodes = quorum.nodes  # noqa: F811
    by_hand = {"controller_quorum_auto_join_enable": "false"}
    nodes.add_sample(1, "broker,controller")
    nodes.start(1)
    nodes.add_sample(2, "controller", **by_hand)
    nodes.start(2)
    assert set(quorum.voters(1)) == {1}
    table = quorum.ask(1, "describe", "--replication")
    assert re.search(r"^1\s.*Leader", table, re.M) and re.search(r"^2\s.*Observer", table, re.M), table
    added = tmp_path / "added.properties"
    settings = {"process.roles": "controller", "controller.listener.names": "CONTROLLER", **nodes.nodes[2].settings, "log.dirs": nodes.nodes[2].data}
    added.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    assert "Added controller 2" in quorum.ask(1, "--command-config", added, "add-controller")
    directory = quorum.await_voters(1, 1, 2)[2]
    assert "already" in quorum.ask(1, "--command-config", added, "add-controller", ok=False)
    remove = ("remove-controller", "--controller-id", 2, "--controller-directory-id", directory)
    assert "KRaft controller 2 with" in quorum.ask(1, *remove)
    assert set(quorum.voters(1)) == {1}
    nodes.nodes[2].kill()
    create(nodes.servers_of(1), "alone-again", 1)
    nodes.start(2)


class Reading:
    """A member of a group that reads a topic all the time; it notes what stands where. What it reads again after a rebalance stands there once."""

    def __init__(self, servers: dict[str, Any], topic: str) -> None:
        self.consumer = confluent_kafka.Consumer({**servers, "group.id": f"readers of {topic}", "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])
        self.found, self.over = dict[tuple[int, int], int](), threading.Event()
        self.thread = threading.Thread(target=self.go_on)
        self.thread.start()

    def go_on(self) -> None:
        while not self.over.is_set():
            for message in self.consumer.consume(500, 0.1):
                if not message.error():
                    self.found[message.partition() or 0, message.offset() or 0] = int(message.value() or 0)
        self.consumer.close()

    def stop(self) -> None:
        self.over.set()
        self.thread.join()


def test_a_released_single_node_grows_to_three(own: Callable[..., Any], quorum: Quorum, tmp_path: Path) -> None:
    """What docs/cluster-operations.md says under "From one node to three", while a producer and a consumer are at work."""
    release = "ottla-2f1afed"
    stored = (VECTORS / release / "expected-clean.txt").read_text().splitlines()
    alone = unpacked(own, release, "clean").start()
    assert alone.stop() == Ottla.CLEAN_EXIT, alone.log()
    nodes, ageless = quorum.nodes, {key.replace(".", "_"): value for key, value in AGELESS.items()}  # noqa: F811
    nodes.add_sample(1, "broker,controller", **ageless).data = alone.data
    nodes.start(1)
    admin = AdminClient(nodes.servers_of(1))
    admin.create_topics([NewTopic("letters", PARTITIONS)])["letters"].result(30)
    at: Any = SimpleNamespace(servers=nodes.servers_of(1))
    letters, reading = Producing(Writer(at, "letters")), Reading(at.servers, "letters")
    for node in (2, 3):
        nodes.add_sample(node, "broker,controller", **ageless)
    nodes.start(2, 3)
    quorum.await_voters(3, *THREE)

    def all_is_there(by: int) -> None:
        # Not what the producer writes meanwhile.
        assert holds(nodes.nodes[by], *(line.split()[1] for line in stored if line.startswith("topic "))) == stored

    def ask(tool: str, *what: Any) -> str:
        return str(quorum.tools(tool, "--bootstrap-server", nodes.nodes[3].address, *what))

    def reassign(name: str, content: Any, *what: Any) -> str:
        file = tmp_path / name
        file.write_text(json.dumps(content))
        return ask("reassign.ReassignPartitionsCommand", f"--{name}-json-file", file, *what)
    topics = {"version": 1, "topics": [{"topic": topic} for topic in ask("TopicCommand", "--list").split()]}
    moves = json.loads(reassign("topics-to-move", topics, "--broker-list", "1,2,3", "--generate").splitlines()[-1])
    for move in moves["partitions"]:
        del move["log_dirs"]
        move["replicas"] += [node for node in THREE if node not in move["replicas"]]
    # The controller may still be adding replicas to the newer topics.
    reassign("reassignment", moves, "--execute", "--additional")
    wait_until(lambda: "still in progress" not in reassign("reassignment", moves, "--verify"), "three copies of everything", seconds=60, pause=0.2)
    name_all(nodes)
    for node in THREE:
        assert nodes.nodes[node].stop() == Ottla.CLEAN_EXIT, nodes.nodes[node].log()
        letters.reached()
        if node == 1:
            # Until now its disk was the only one that had all this.
            all_is_there(by=2)
        nodes.start(node)
        wait_until(lambda: not ask("TopicCommand", "--describe", "--under-replicated-partitions").strip(), f"node {node} to catch up", 60, 0.2)
    letters.reached()
    letters.stop()
    letters.writer.end()
    wait_until(lambda: letters.writer.acknowledged <= set(reading.found.values()), "the consumer to have read everything", seconds=60)
    reading.stop()
    assert len(set(reading.found.values())) == len(reading.found), "nothing is stored twice"
    all_is_there(by=1)


def test_voters_by_configuration_come_into_the_metadata(tools: Tools, cluster: Cluster) -> None:  # noqa: F811
    quorum = Quorum(tools, cluster)
    features = ("FeatureCommand", "--bootstrap-server", cluster.nodes[2].address)
    assert re.search("Feature: kraft.version.*FinalizedVersionLevel: 0", tools(*features, "describe"))
    assert "upgraded to 1." in tools(*features, "upgrade", "--feature", "kraft.version=1")
    directories = quorum.voters(1)
    assert len(set(directories.values())) == len(THREE)
    quorum.ask(1, "remove-controller", "--controller-id", 3, "--controller-directory-id", directories[3])
    quorum.await_voters(1, 1, 2)
    # From now on the configuration only says whom to ask.
    for broker in cluster.nodes.values():
        voters = broker.settings.pop("controller.quorum.voters")
        broker.settings["controller.quorum.bootstrap.servers"] = re.sub(r"\d@", "", voters)
    for node in THREE:
        assert cluster.nodes[node].stop() == Ottla.CLEAN_EXIT, cluster.nodes[node].log()
        cluster.start(node)
    assert quorum.await_voters(1, *THREE) == directories
