"""An Ottla node joins a cluster of the oldest supported Apache Kafka, which lacks the newest version of several inter-node APIs.

The whole procedure of docs/migration.md is in test_migration_nightly.py.
"""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import Apache, Broker, Ottla, wait_until
from clients import Tools
from jvm import OLDEST_JARS
from launcher import TRANSACTION
from test_cluster import PARTITIONS, Cluster
from test_cluster_of_kafka import move
from wire import Connection

BROKER_RESOURCE = 4
INVALID_REQUEST = 42


class Migration(Cluster):
    """Nodes of both kinds, each a broker and a controller. `own` is the fixture that creates and stops them."""

    def __init__(self, directory: Path, own: Callable[..., Any], replicas: int) -> None:
        super().__init__(directory)
        self.own, self.replicas = own, replicas
        self.common = {
            "broker.heartbeat.interval.ms": "500",
            "offsets.topic.num.partitions": "3", "offsets.topic.replication.factor": str(replicas),
            "transaction.state.log.num.partitions": "3", "transaction.state.log.replication.factor": str(replicas),
            "transaction.state.log.min.isr": "1", "group.initial.rebalance.delay.ms": "0"}

    def owned(self, kind: type[Broker]) -> Callable[..., Any]:
        return lambda directory, **options: self.own(name=f"{kind.__name__}-{directory.name}", kind=kind, **options)

    def add_kafka(self, node: int) -> Apache:
        kafka: Apache = self.add(node, settings=self.common, kind=self.owned(Apache))
        kafka.jars = OLDEST_JARS
        return kafka

    def add_ottla(self, node: int, quorum: dict[str, str], ports: tuple[int, int] | None = None) -> Ottla:
        return self.add(node, settings={**self.common, **quorum}, kind=self.owned(Ottla), ports=ports)

    def topic(self, name: str, **configs: str) -> None:
        self.create_topic(name, PARTITIONS, self.replicas, configs)

    def voters(self, tools: Tools, through: int) -> dict[int, str]:
        """The directory id of each voter."""
        table = tools("MetadataQuorumCommand", "--bootstrap-server", self.nodes[through].address, "describe", "--replication")
        return {int(node): directory for node, directory in re.findall(r"^(\d+)\s+(\S+).*(?:Leader|Follower)", table, re.M)}


@pytest.mark.ottla_only
def test_node_joins_the_oldest_supported_kafka(own: Callable[..., Any], tools: Tools, tmp_path: Path) -> None:
    cluster = Migration(tmp_path, own, replicas=1)
    kafka = cluster.add_kafka(1).start()
    cluster.topic("on-kafka")
    ottla = cluster.add_ottla(2, {"controller.quorum.bootstrap.servers": f"127.0.0.1:{kafka.controller_port}"}).start()
    wait_until(lambda: set(cluster.voters(tools, 2)) == {1, 2}, "the new node to become a voter")

    # Ottla's coordinator writes markers to Kafka's partitions.
    producer = confluent_kafka.Producer({**cluster.servers, "transactional.id": cluster.coordinated_by(2, TRANSACTION)})
    producer.init_transactions(60)
    for number, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.commit_transaction)):
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce("on-kafka", str(number), partition=partition)
        assert producer.flush(60) == 0
        end(60)
    wait_until(lambda: sorted(cluster.committed("on-kafka")) == sorted([0, 2] * PARTITIONS), "the transactions to become stable")

    # Kafka's controller would store this value.
    with Connection(ottla.address) as raw:
        change = {"name": "log.retention.ms", "config_operation": 0, "value": "abc"}
        response = raw.ask("IncrementalAlterConfigs", 1, validate_only=False, resources=[
            {"resource_type": BROKER_RESOURCE, "resource_name": "", "configs": [change]}])
    assert response.responses[0].error_code == INVALID_REQUEST

    # A newer tool must be offered only versions that the controller has.
    move(cluster, tools, tmp_path / "plan.json", 2)
    assert "cannot send" not in ottla.stderr()

    # With two voters, neither node could stop cleanly after the other.
    tools("MetadataQuorumCommand", "--bootstrap-server", ottla.address, "remove-controller",
          "--controller-id", 2, "--controller-directory-id", cluster.voters(tools, 2)[2])
    assert ottla.stop() == ottla.CLEAN_EXIT
