"""The nodes of a run as processes of this machine, and what can be done to them.

In: a directory, and how a server is started. Out: processes with a directory and a log each, ended by their pids.
"""

import os
import re
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from .servers import Server

# Bounds on waiting, never a pace.
START_SECONDS = 60
# Half a minute to hand over what it leads, as much for requests under way.
STOP_SECONDS = 75

# Quicker than the defaults to see that a node is gone, so that a short run sees much of it.
SETTINGS = {
    "broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "3000", "group.initial.rebalance.delay.ms": "0",
    "replica.lag.time.max.ms": "5000",
    "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", "auto.create.topics.enable": "false",
}


class Failed(Exception):
    """The run cannot go on; the text is a sentence for the user."""


class Place(NamedTuple):
    """Where a node lives: its address, what goes before its command, its directory, and more for its environment."""

    host: str
    before: list[str]
    data: Path
    environment: dict[str, str]


class Node:
    """One server. What it says goes to one log over all of its lives."""

    # What it may end with when it was asked to: -9 is ours, of a fault before; -15 is a process that had hardly begun, 143 a JVM's end.
    CLEAN = (0, -9, -15, 143)

    def __init__(self, number: int, directory: Path, command: list[str], environment: dict[str, str]) -> None:
        self.number, self.name = number, f"node-{number}"
        self.log = directory / f"{self.name}.log"
        self.command, self.environment = command, environment
        self.process: subprocess.Popen[bytes] | None = None
        # Whether it should be running. It is no more before it is ended, and is again once it runs: `fell` looks from another thread.
        self.wanted = False
        self.starting = threading.Lock()

    def start(self) -> None:
        with self.log.open("ab") as log, self.starting:
            log.write(f"--- starts at {time.strftime('%X')}\n".encode())
            log.flush()
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)
            self.wanted = True

    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def fell(self) -> bool:
        """Whether it ended by itself; told once."""
        with self.starting:
            fell = not self.running() and self.wanted
            self.wanted = self.wanted and not fell
        return fell

    def signal(self, what: signal.Signals) -> None:
        if self.process and self.running():
            self.process.send_signal(what)

    def kill(self) -> None:
        self.wanted = False
        self.signal(signal.SIGKILL)
        if self.process:
            self.process.wait()

    def ask_to_stop(self) -> None:
        self.wanted = False
        self.signal(signal.SIGTERM)

    def stop(self) -> str:
        """Asks it to end and waits for it; what was wrong with that."""
        if not self.process:
            return ""
        self.ask_to_stop()
        try:
            code = self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            return f"it has not ended within {STOP_SECONDS} seconds of SIGTERM"
        return "" if code in self.CLEAN else f"it ended with {code} after SIGTERM: {self.last_words()}"

    def last_words(self) -> str:
        """What it said last, in a line."""
        said = self.log.read_text(errors="replace").splitlines()[-40:]
        return next((line for line in reversed(said) if re.search("panicked|error|cannot|failed", line, re.I)), said[-1] if said else "")


def clean_environment() -> dict[str, str]:
    """Ours without anything that would configure a server."""
    return {key: value for key, value in os.environ.items() if not key.startswith(("OTTLA_", "KAFKA_"))}


def free_ports(count: int) -> list[int]:
    """Ports that nobody listens on now."""
    taken = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in taken]
    for one in taken:
        one.close()
    return ports


class Cluster:
    """All nodes; each of them votes."""

    def __init__(self, directory: Path, places: dict[int, Place], server: Server, settings: dict[str, str]) -> None:
        self.count = len(places)
        ports = free_ports(2 * self.count)
        self.addresses = {number: (place.host, ports.pop(), ports.pop()) for number, place in places.items()}
        self.admin: AdminClient | None = None
        self.nodes: dict[int, Node] = {}
        for number, place in places.items():
            config = directory / f"node-{number}.properties"
            values = {**self._settings(number), "log.dirs": str(place.data), **settings}
            config.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
            self.nodes[number] = Node(number, directory, server(config, place.before), {**clean_environment(), **place.environment})

    def _settings(self, number: int) -> dict[str, str]:
        host, clients, controller = self.addresses[number]
        copies, enough = min(self.count, 3), min(self.count, 3) // 2 + 1
        return {
            "node.id": str(number), "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{one}@{where[0]}:{where[2]}" for one, where in self.addresses.items()),
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "listeners": f"PLAINTEXT://{host}:{clients},CONTROLLER://{host}:{controller}",
            "default.replication.factor": str(copies), "min.insync.replicas": str(enough),
            "offsets.topic.replication.factor": str(copies), "transaction.state.log.replication.factor": str(copies),
            "transaction.state.log.min.isr": str(enough), **SETTINGS}

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{host}:{clients}" for host, clients, _ in self.addresses.values())

    def client(self, **more: Any) -> dict[str, Any]:
        """What every client of librdkafka is told. It looks again soon: nodes come back quickly here."""
        return {"bootstrap.servers": self.bootstrap, "log_level": 0, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 500,
                "retry.backoff.ms": 50, "retry.backoff.max.ms": 500, "socket.timeout.ms": 10_000,
                "topic.metadata.refresh.interval.ms": 5_000, **more}

    def start(self) -> None:
        for node in self.nodes.values():
            node.start()
        admin = AdminClient(self.client())
        if not waited(lambda: self._brokers(admin) == self.count, START_SECONDS):
            logs = ", ".join(str(node.log) for node in self.nodes.values())
            raise Failed(f"the cluster does not serve after {START_SECONDS} seconds: see {logs}")

    def topic(self, name: str, partitions: int) -> None:
        admin = AdminClient(self.client())
        admin.create_topics([NewTopic(name, partitions, min(self.count, 3))])[name].result(30)

    def whole(self, name: str) -> bool:
        """Whether every partition of a topic has a leader and all of its copies."""
        self.admin = self.admin or AdminClient(self.client())
        try:
            topic = self.admin.list_topics(name, timeout=5).topics[name]
        except KafkaException:
            return False
        return bool(topic.partitions) and all(
            one.leader > 0 and len(one.isrs) == len(one.replicas) for one in topic.partitions.values())

    def end(self) -> None:
        """Whatever happened before, no process is left."""
        for node in self.nodes.values():
            node.signal(signal.SIGCONT)
            node.ask_to_stop()
        for node in self.nodes.values():
            node.stop()

    @staticmethod
    def _brokers(admin: AdminClient) -> int:
        try:
            return len(admin.list_topics(timeout=2).brokers)
        except KafkaException:
            return 0


def waited(condition: Callable[[], bool], seconds: float, pause: float = 0.2) -> bool:
    """Whether it came true in time."""
    limit = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > limit:
            return False
        time.sleep(pause)
    return True

