"""Configures, starts and stops a cluster of real processes.

tests/, jepsen/ and scripts/ all launch their clusters here. `brokers.py` runs the single nodes,
which may be Ottla, Apache Kafka or a mix of both.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from brokers import Apache, Broker, Ottla, await_serving, free_port, random_id
from confluent_kafka.admin import AdminClient, NewTopic
from wire import Refused

# The key types of FindCoordinator.
GROUP, TRANSACTION, SHARE = 0, 1, 2


class Cluster:
    """Nodes by their id. Each node keeps its output and its data in a directory of its own."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.nodes: dict[int, Any] = {}

    @classmethod
    def static(cls, directory: Path, count: int = 3, kind: type[Broker] = Ottla,
               settings: Mapping[str, str] | None = None,
               host: Callable[[int], str] = lambda _: "127.0.0.1") -> Self:
        """Configures `count` combined nodes that are all static voters, without starting them."""
        cluster = cls(directory)
        # Kafka needs formatted directories. Ottla nodes agree on a cluster id by themselves.
        options = {"cluster_id": random_id()} if issubclass(kind, Apache) else {}
        for node_id in range(1, count + 1):
            cluster.add(node_id, settings=settings, kind=kind, host=host(node_id), **options)
        cluster.configure({"controller.quorum.voters": cluster.static_voters})
        return cluster

    def add(self, node_id: int, roles: str = "", settings: Mapping[str, str] | None = None, *,
            kind: Callable[..., Any] = Ottla, host: str = "127.0.0.1",
            ports: tuple[int, int] | None = None, **options: Any) -> Any:
        """Configures one node without starting it, and returns it.

        Without `roles`, the node is a broker and a controller. `ports` are the client port and the
        controller port. `options` go to `kind`.
        """
        port, controller_port = ports or (free_port(), free_port())
        listeners = {"broker": f"PLAINTEXT://{host}:{port}", "controller": f"CONTROLLER://{host}:{controller_port}"}
        used = roles.split(",") if roles else list(listeners)
        node = kind(self.directory / f"node-{node_id}", **options, settings={
            "node.id": str(node_id), **({"process.roles": roles} if roles else {}),
            "controller.listener.names": "CONTROLLER", "listeners": ",".join(listeners[role] for role in used),
            **(settings or {})})
        node.host, node.port = host, port
        node.controller_port = controller_port if "controller" in used else 0
        self.nodes[node_id] = node
        return node

    def configure(self, settings: Mapping[str, str]) -> None:
        """Changes settings on all nodes, with effect from their next start."""
        for node in self.nodes.values():
            node.settings.update(settings)

    @property
    def controllers(self) -> dict[int, str]:
        """The controller address of each node that has one."""
        return {node_id: f"{node.host}:{node.controller_port}" for node_id, node in self.nodes.items() if node.controller_port}

    @property
    def static_voters(self) -> str:
        """All controllers, as a value for `controller.quorum.voters`."""
        return ",".join(f"{node_id}@{address}" for node_id, address in self.controllers.items())

    @property
    def address(self) -> str:
        """All nodes, as a value for `bootstrap.servers`."""
        return ",".join(node.address for node in self.nodes.values())

    @property
    def servers(self) -> dict[str, Any]:
        """The librdkafka settings that bootstrap from all nodes."""
        return self.servers_of(*self.nodes)

    def servers_of(self, *node_ids: int) -> dict[str, Any]:
        """The librdkafka settings that bootstrap from the given nodes."""
        nodes = [self.nodes[node_id] for node_id in node_ids]
        security = nodes[0].login.librdkafka() if nodes[0].login else {}
        return {"bootstrap.servers": ",".join(node.address for node in nodes), "log_level": 0, **security}

    def start(self, *node_ids: int) -> None:
        """Starts the given nodes, or all nodes, and waits until they serve."""
        start_together([self.nodes[node_id] for node_id in node_ids or self.nodes])

    def stop(self) -> None:
        """Shuts down the running nodes. Asserts that they exit cleanly and that no node panicked."""
        running = self._running()
        # A broker needs the controllers for its controlled shutdown, so it stops first. The
        # controllers stop together, or the last one would wait for a quorum.
        for controllers in (False, True):
            nodes = [node for node in running if bool(node.controller_port) == controllers]
            for node in nodes:
                node.terminate()
            for node in nodes:
                assert node.await_exit() == node.CLEAN_EXIT, node.log()
        for node in self.nodes.values():
            assert not node.starts or "panicked" not in node.log(10_000), node.log()

    def kill(self) -> None:
        """Sends SIGKILL to the running nodes."""
        for node in self._running():
            node.kill()

    def _running(self) -> list[Any]:
        return [node for node in self.nodes.values() if node.process and node.alive()]

    def create_topic(self, name: str, partitions: int, replicas: int, configs: Mapping[str, str] | None = None) -> None:
        admin = AdminClient(self.servers)
        admin.create_topics([NewTopic(name, partitions, replicas, config=dict(configs or {}))])[name].result(60)

    def partitions(self, name: str) -> dict[int, tuple[int, set[int]]]:
        """The leader and the ISR of each partition of a topic."""
        topic = AdminClient(self.servers).list_topics(name, timeout=30).topics[name]
        return {index: (partition.leader, set(partition.isrs)) for index, partition in topic.partitions.items()}

    def fully_replicated(self) -> bool:
        """Whether every node responds, and reports a leader and a full ISR for every partition."""
        for node in self.nodes.values():
            metadata = _request(node, "Metadata", 12, topics=None, allow_auto_topic_creation=False)
            if metadata is None or len(metadata.brokers) < len(self.nodes):
                return False
            partitions = [partition for topic in metadata.topics for partition in topic.partitions]
            if any(it.leader_id < 0 or len(it.isr_nodes) < len(it.replica_nodes) for it in partitions):
                return False
        return True

    def coordinators(self, key_type: int, keys: Iterable[str]) -> dict[str, int]:
        """The coordinator of each group, transactional id or share partition that currently has one."""
        wanted = list(keys)
        for node in self._running():
            response = _request(node, "FindCoordinator", 6 if key_type == SHARE else 4, key_type=key_type, coordinator_keys=wanted)
            if response and (found := {it.key: it.node_id for it in response.coordinators if not it.error_code}):
                return found
        return {}


def start_together(nodes: Sequence[Broker], pause: float = 0.005) -> None:
    """Starts configured nodes, and checks every `pause` seconds until they all serve."""
    # No node serves before the quorum has formed, so launch all of them first.
    for node in nodes:
        node.launch()
    await_serving(nodes, pause)


def _request(node: Broker, api: str, version: int, **fields: Any) -> Any:
    """Returns the node's response, or None if the node is unreachable."""
    try:
        with node.connect(seconds=2) as connection:
            return connection.ask(api, version, **fields)
    except (OSError, Refused):
        return None
