"""An open three-node cluster becomes secured in three rolling restarts, while clients keep running.

docs/security.md describes the same procedure.
"""

import itertools
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from brokers import Broker, Ottla, wait_until
from certificates import Authority
from launcher import Cluster
from logins import PLAIN, SCRAM_512, Login
from secured import (AUTHORIZER, SMALL_INTERNAL_TOPICS, TOPIC_AUTHORIZATION_FAILED, add_scram_user, can_log_in, full_access, grant, listen,
                     sasl_login, sasl_settings, tls_settings)
from wire import Connection

pytestmark = pytest.mark.ottla_only

TOPIC, PARTITIONS = "alice-orders", 3
OPEN = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"}
SECURED = {"SASL_SSL": "SASL_SSL", "CONTROLLER_SSL": "SSL"}


class Traffic:
    """The records of all producers and consumers."""

    def __init__(self) -> None:
        self.numbers = itertools.count()
        self.acknowledged: set[int] = set()
        self.consumed: set[int] = set()
        self.errors: list[str] = []

    @contextmanager
    def application(self, servers: Mapping[str, Any]) -> Iterator[None]:
        """Runs a producer and a member of the group in the background."""
        producer = confluent_kafka.Producer({**servers, "enable.idempotence": True, "reconnect.backoff.max.ms": 200})
        consumer = confluent_kafka.Consumer({**servers, "group.id": TOPIC, "auto.offset.reset": "earliest",
                                             "heartbeat.interval.ms": 200, "reconnect.backoff.max.ms": 200})
        consumer.subscribe([TOPIC])
        stopping = threading.Event()

        def run() -> None:
            while not stopping.is_set():
                for number in itertools.islice(self.numbers, PARTITIONS):
                    producer.produce(TOPIC, str(number), partition=number % PARTITIONS, on_delivery=self._on_delivery)
                producer.poll(0)
                self.consumed.update([int(message.value() or b"") for message in consumer.consume(500, 0.05) if not message.error()])

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()
        assert producer.flush(60) == 0
        consumer.close()

    def _on_delivery(self, error: Any, message: Any) -> None:
        if error:
            self.errors.append(str(error))
        else:
            self.acknowledged.add(int(message.value()))

    def await_progress(self) -> None:
        """Waits until a new record of every partition is acknowledged and consumed, and none so far is missing."""
        expected = self.acknowledged.copy()
        newest = max(expected, default=0)
        wait_until(lambda: len({it % PARTITIONS for it in self.acknowledged & self.consumed if it > newest}) == PARTITIONS and expected <= self.consumed,
                   "the clients to make progress", seconds=60, pause=0.05)
        assert not self.errors


@pytest.mark.parametrize("voters", ["static", pytest.param("dynamic", marks=pytest.mark.nightly)])
def test_open_cluster_is_secured_without_downtime(own: Callable[..., Any], authority: Authority, tmp_path: Path, voters: str) -> None:
    cluster, traffic = Cluster(tmp_path), Traffic()
    for node_id in (1, 2, 3):
        node = cluster.add(node_id, settings=SMALL_INTERNAL_TOPICS, kind=lambda directory, **options: own(directory.name, Ottla, **options))
        node.ports["PLAINTEXT"] = node.port
        listen(node, OPEN)

    def quorum_on(listener: str) -> dict[str, str]:
        if voters == "static":
            return {"controller.quorum.voters": ",".join(f"{node_id}@{it.address_of(listener)}" for node_id, it in cluster.nodes.items())}
        return {"controller.quorum.bootstrap.servers": ",".join(it.address_of(listener) for it in cluster.nodes.values())}

    def await_voters(listeners: set[str]) -> None:
        def recorded() -> bool:
            with cluster.nodes[1].connect() as admin:
                nodes = admin.ask("DescribeQuorum", 2, topics=[{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]).nodes
            return [{it.name for it in node.listeners} for node in nodes] == [listeners] * 3
        if voters == "dynamic":
            wait_until(recorded, f"three voters with {listeners}", pause=0.05)

    def roll(listeners: dict[str, str], settings: dict[str, str], admin: Login | None = None) -> None:
        node: Broker
        for node in cluster.nodes.values():
            assert node.stop() == node.CLEAN_EXIT, node.log()
            traffic.await_progress()
            listen(node, listeners)
            node.settings |= settings
            node.login = admin
            node.start()
            wait_until(cluster.fully_replicated, "full ISRs", seconds=60, pause=0.05)
            traffic.await_progress()
        await_voters({name for name in listeners if name.startswith("CONTROLLER")})

    if voters == "dynamic":
        cluster.start(1)
    cluster.configure(quorum_on("CONTROLLER"))
    cluster.start(*([2, 3] if voters == "dynamic" else []))
    await_voters({"CONTROLLER"})
    wait_until(cluster.fully_replicated, "all brokers", pause=0.05)
    cluster.create_topic(TOPIC, PARTITIONS, 3, {"min.insync.replicas": "2"})
    admin, alice = sasl_login(authority, "admin"), sasl_login(authority, "alice", SCRAM_512)

    with ExitStack() as secured_application:
        with traffic.application(cluster.servers):
            traffic.await_progress()
            # 1. Add the secured listeners and the authorizer. Anonymous clients and nodes keep all rights.
            roll(OPEN | SECURED, {
                "controller.listener.names": "CONTROLLER,CONTROLLER_SSL", "inter.broker.listener.name": "PLAINTEXT",
                **tls_settings(authority), "listener.name.controller_ssl.ssl.client.auth": "required", **sasl_settings("SASL_SSL"),
                **AUTHORIZER, "super.users": AUTHORIZER["super.users"] + ";User:ANONYMOUS"})

            # 2. Create the users and their ACLs, and move the clients.
            addresses = [node.address_of("SASL_SSL") for node in cluster.nodes.values()]
            with admin.connect(addresses[0]) as connection:
                grant(connection, full_access("alice"))
                add_scram_user(connection, "alice")
            wait_until(lambda: all(can_log_in(alice, address) for address in addresses), "the SCRAM user")
            secured_application.enter_context(traffic.application({"bootstrap.servers": ",".join(addresses), "log_level": 0, **alice.librdkafka()}))

        # 3. Move the traffic between the nodes.
        roll(SECURED | OPEN, {"controller.listener.names": "CONTROLLER_SSL,CONTROLLER", **quorum_on("CONTROLLER_SSL"),
                              "inter.broker.listener.name": "SASL_SSL", "sasl.mechanism.inter.broker.protocol": PLAIN}, admin)

        # 4. Remove the open listeners.
        roll(SECURED, {"controller.listener.names": "CONTROLLER_SSL", **AUTHORIZER}, admin)

    for node in cluster.nodes.values():
        for listener in OPEN:
            with pytest.raises(ConnectionRefusedError):
                Connection(node.address_of(listener))
        with sasl_login(authority, "bob").connect(node.address) as bob:
            assert bob.topic(TOPIC).error_code == TOPIC_AUTHORIZATION_FAILED
    assert not traffic.errors
    cluster.stop()
