"""A running cluster moves from a PLAINTEXT controller listener to a secured one, one restart at a time."""

import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from brokers import Ottla, free_port, wait_until
from launcher import Cluster
from test_cluster_roles import create, read, write
from wire import Connection, Refused

OLD, NEW = "CONTROLLER", "SECURED"
MAP = "listener.security.protocol.map"
METADATA = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
METADATA_ID = uuid.UUID(int=1)
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret" user_node="secret";'


def security(protocol: str, directory: Path) -> dict[str, str]:
    """The settings of the listener NEW."""
    protocols = {MAP: f"PLAINTEXT:PLAINTEXT,{OLD}:PLAINTEXT,{NEW}:{protocol}"}
    if protocol == "SASL_PLAINTEXT":
        return protocols | {"sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
                            "listener.name.secured.plain.sasl.jaas.config": LOGIN}
    key, certificate, both = (directory / name for name in ("key.pem", "certificate.pem", "keystore.pem"))
    subprocess.run(["openssl", "req", "-x509", "-config", "/dev/null", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365",
                    "-keyout", key, "-out", certificate, "-subj", "/CN=node", "-addext", "subjectAltName=IP:127.0.0.1"],
                   check=True, capture_output=True, timeout=60)
    both.write_bytes(key.read_bytes() + certificate.read_bytes())
    return protocols | {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(both), "ssl.truststore.type": "PEM",
                        "ssl.truststore.location": str(certificate), "ssl.client.auth": "required"}


class Moving(Cluster):
    """A cluster whose controllers have a port for each of the listeners OLD and NEW."""

    def prepare(self, roles: list[str], is_static: bool) -> None:
        self.is_static, self.written = is_static, 0
        for node_id, role in enumerate(roles, 1):
            self.add(node_id, role)
        self.brokers = [node_id for node_id, role in enumerate(roles, 1) if "broker" in role]
        self.ports = {node_id: {OLD: self.nodes[node_id].controller_port, NEW: free_port()} for node_id in self.controllers}
        for node_id in self.nodes:
            self.use(node_id, OLD)

    def quorum_on(self, name: str) -> dict[str, str]:
        if self.is_static:
            return {"controller.quorum.voters": ",".join(f"{node_id}@127.0.0.1:{it[name]}" for node_id, it in self.ports.items())}
        return {"controller.quorum.bootstrap.servers": ",".join(f"127.0.0.1:{it[name]}" for it in self.ports.values())}

    def use(self, node_id: int, *names: str) -> None:
        """Sets a node's controller listeners for its next start."""
        node = self.nodes[node_id]
        clients = [f"PLAINTEXT://{node.address}"] if node_id in self.brokers else []
        own = [f"{name}://127.0.0.1:{port}" for name, port in self.ports.get(node_id, {}).items() if name in names]
        node.settings |= {"controller.listener.names": ",".join(names), "listeners": ",".join(clients + own), **self.quorum_on(names[0])}

    def roll(self, *names: str) -> None:
        """Restarts each node with these listeners. The quorum must work while it is down, and afterwards."""
        for node_id, node in self.nodes.items():
            assert node.stop() == Ottla.CLEAN_EXIT, node.log()
            if running := [it for it in self.brokers if it != node_id]:
                create(self.servers_of(*running), f"without-{node_id}-{'-'.join(names)}", 1)
            self.use(node_id, *names)
            self.start(node_id)
            create(self.servers_of(*self.brokers), f"with-{node_id}-{'-'.join(names)}", 1)
            self.write()
            self.await_quorum()

    def write(self) -> None:
        write(self.servers_of(*self.brokers), "numbers", range(self.written, self.written + 10))
        self.written += 10

    def describe(self) -> Any:
        with Connection(self.nodes[self.brokers[0]].address) as raw:
            return raw.ask("DescribeQuorum", 2, topics=METADATA)

    def await_quorum(self) -> None:
        """Waits until all voters have caught up, and a dynamic quorum has recorded their listeners."""
        def is_settled() -> bool:
            described = self.describe()
            if described.error_code or described.topics[0].partitions[0].error_code:
                return False
            quorum = described.topics[0].partitions[0]
            current = {it.replica_id for it in quorum.current_voters if it.log_end_offset >= quorum.high_watermark}
            recorded = {it.node_id: {at.name: at.port for at in it.listeners} for it in described.nodes}
            return current == set(self.ports) and (self.is_static or recorded == {it: self.served(it) for it in self.ports})
        wait_until(is_settled, "the voters to catch up", seconds=60, pause=0.05)

    def served(self, node_id: int) -> dict[str, int]:
        names = self.nodes[node_id].settings["controller.listener.names"].split(",")
        return {name: self.ports[node_id][name] for name in names}

    def await_addresses_of_old_listener(self) -> None:
        """On the PLAINTEXT listener, every controller must report only PLAINTEXT addresses."""
        expected = {node_id: it[OLD] for node_id, it in self.ports.items()}

        def reports_all(port: int) -> bool:
            with Connection(f"127.0.0.1:{port}") as raw:
                controllers = {it.broker_id: it.port for it in raw.ask("DescribeCluster", 1, endpoint_type=2).brokers}
                # The response to a request from an old epoch names the leader.
                fenced = raw.ask("Fetch", 17, topics=[
                    {"topic_id": METADATA_ID, "partitions": [{"partition": 0, "current_leader_epoch": 0}]}])
            leader = {it.node_id: it.port for it in fenced.node_endpoints}
            assert controllers.items() <= expected.items() and leader.items() <= expected.items()
            return controllers == expected and bool(leader)
        wait_until(lambda: all(map(reports_all, expected.values())), "the addresses of the controllers", pause=0.05)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Moving]:
    made = Moving(tmp_path)
    yield made
    made.stop()


COMBINED, DEDICATED = ["broker,controller"] * 3, ["controller"] * 3 + ["broker"]


@pytest.mark.parametrize(("roles", "is_static", "protocol"), [
    pytest.param(COMBINED, True, "SASL_PLAINTEXT", id="combined-static-sasl"),
    pytest.param(COMBINED, False, "SSL", id="combined-dynamic-tls"),
    pytest.param(DEDICATED, True, "SSL", id="dedicated-static-tls"),
    pytest.param(DEDICATED, False, "SASL_PLAINTEXT", id="dedicated-dynamic-sasl")])
def test_controllers_move_to_a_secured_listener(cluster: Moving, roles: list[str], is_static: bool, protocol: str) -> None:
    cluster.prepare(roles, is_static)
    cluster.start()
    cluster.await_quorum()
    create(cluster.servers_of(*cluster.brokers), "numbers", len(cluster.brokers))
    cluster.write()
    cluster.configure(security(protocol, cluster.directory))
    cluster.roll(OLD, NEW)
    cluster.await_addresses_of_old_listener()
    cluster.roll(NEW, OLD)
    cluster.await_addresses_of_old_listener()
    cluster.roll(NEW)

    assert read(cluster.servers_of(*cluster.brokers), "numbers", cluster.written) == list(range(cluster.written))
    for ports in cluster.ports.values():
        with pytest.raises(ConnectionRefusedError):
            Connection(f"127.0.0.1:{ports[OLD]}")
    # A node logs incoming connections that use the wrong protocol.
    for output in cluster.directory.glob("node-*/stderr-*"):
        lines = [it for it in output.read_text().splitlines() if " WARN " in it or " ERROR " in it]
        assert not [it for it in lines if any(word in it for word in ("closed the connection from", "sent plaintext"))], output
    for ports in cluster.ports.values():
        with Connection(f"127.0.0.1:{ports[NEW]}") as raw, pytest.raises((Refused, OSError)):
            raw.ask("DescribeCluster", 1, endpoint_type=2)


@pytest.mark.parametrize("is_static", [True, False])
def test_inconsistent_controller_listeners_stop_the_start(cluster: Moving, is_static: bool) -> None:
    cluster.prepare(COMBINED, is_static)
    cluster.configure(security("SASL_PLAINTEXT", cluster.directory))
    node = cluster.nodes[1]

    def error() -> str:
        node.launch()
        assert node.process.wait(60) == 2, node.log()
        return str(node.log())

    node.settings["controller.listener.names"] = f"{OLD},{NEW}"
    assert f"but {NEW} is missing" in error()
    for names in ((OLD, NEW), (NEW, OLD)):
        cluster.use(1, *names)
        node.settings |= cluster.quorum_on(names[1])
        assert f"is an address of the listener {names[1]}" in error()
