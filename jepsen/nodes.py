"""The cluster under test, and the process faults that its nodes can suffer.

tests/support/launcher.py configures and starts the nodes. This module tracks which of them should be
running, so that it can tell a crash from an injected fault.
"""

import re
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from brokers import Apache, Broker, Ottla
from launcher import Cluster

# A node may take 30 seconds for its controlled shutdown, and 30 more for requests in flight.
STOP_SECONDS = 75

# These timeouts are shorter than the defaults, so that a short run sees many failovers.
SETTINGS = {
    "broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "3000", "group.initial.rebalance.delay.ms": "0",
    "replica.lag.time.max.ms": "5000",
    "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", "auto.create.topics.enable": "false",
}


class Failed(Exception):
    """The run cannot continue. The message is for the user."""


class Place(NamedTuple):
    """A node's host, command prefix, data directory and additional environment variables."""

    host: str
    before: list[str]
    data: Path
    environment: dict[str, str]


class Node:
    """Supervises one server process across restarts."""

    # Exit codes that may follow SIGTERM: -9 from an earlier injected kill, -15 from a process that
    # had no signal handler yet, and 143 from a JVM.
    CLEAN = (0, -9, -15, 143)

    def __init__(self, broker: Broker) -> None:
        self.broker, self.name = broker, broker.directory.name
        # Cleared before the process is stopped and set after it is started, because `crashed` runs
        # on another thread.
        self.should_run = False
        self.starting = threading.Lock()

    def start(self) -> None:
        with self.starting:
            self.broker.launch()
            self.should_run = True

    def running(self) -> bool:
        return self.broker.process is not None and bool(self.broker.alive())

    def crashed(self) -> bool:
        """Whether the process exited on its own. Reports each exit once."""
        with self.starting:
            crashed = not self.running() and self.should_run
            self.should_run = self.should_run and not crashed
        return crashed

    def signal(self, what: signal.Signals) -> None:
        if self.broker.process and self.running():
            self.broker.process.send_signal(what)

    def freeze(self) -> None:
        """Stops a process that is about to be killed."""
        self.should_run = False
        self.signal(signal.SIGSTOP)

    def kill(self) -> None:
        self.should_run = False
        if self.running():
            self.broker.kill()

    def terminate(self) -> None:
        self.should_run = False
        self.signal(signal.SIGTERM)

    def await_exit(self) -> str:
        """Waits for the exit after `terminate`. Returns an error message, or "" for a clean exit."""
        assert self.broker.process
        try:
            code = self.broker.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            return f"did not exit within {STOP_SECONDS} seconds of SIGTERM"
        return "" if code in self.CLEAN else f"exited with code {code} after SIGTERM: {self.last_error()}"

    def wipe(self) -> None:
        """Empties the data directory of a stopped node, like a disk replacement."""
        shutil.rmtree(self.broker.data)
        self.broker.data.mkdir()

    def last_error(self) -> str:
        """The last line of the log that looks like an error, or else the last line."""
        lines = self.broker.log(40).splitlines()
        errors = [line for line in lines if re.search("panicked|error|cannot|failed", line, re.I)]
        return (errors or lines or [""])[-1]


class Nodes:
    """A cluster of combined nodes with static voters. Without `binary`, they run Apache Kafka."""

    def __init__(self, directory: Path, places: dict[int, Place], binary: Path | None, settings: dict[str, str]) -> None:
        self.count, self.replicas = len(places), min(len(places), 3)
        replicas, min_isr = str(self.replicas), str(self.replicas // 2 + 1)
        replication = {
            "default.replication.factor": replicas, "min.insync.replicas": min_isr, "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": min_isr}
        self.cluster = Cluster.static(directory, self.count, Ottla if binary else Apache, replication | settings,
                                      host=lambda node_id: places[node_id].host)
        for node_id, broker in self.cluster.nodes.items():
            _, broker.wrapper, broker.data, broker.environment = places[node_id]
            if binary:
                broker.binary, broker.arguments = binary, ["--log", "info"]
        self.by_id = {node_id: Node(broker) for node_id, broker in self.cluster.nodes.items()}

    def client(self) -> dict[str, Any]:
        """The settings of every librdkafka client. Backoffs are short because nodes return quickly."""
        return {**self.cluster.servers, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 500, "retry.backoff.ms": 50,
                "retry.backoff.max.ms": 500, "socket.timeout.ms": 10_000, "topic.metadata.refresh.interval.ms": 5_000}

    def start(self) -> None:
        try:
            self.cluster.start()
        except AssertionError as error:
            raise Failed(f"the cluster did not start: {error}") from None
        for node in self.by_id.values():
            node.should_run = True
        if not self.await_replicas(60):
            raise Failed(f"not all brokers registered within 60 seconds; see their logs in {self.cluster.directory}")

    def await_replicas(self, seconds: float) -> bool:
        """Waits until all nodes serve and every ISR is full. Returns False on a timeout."""
        return waited(self.cluster.fully_replicated, seconds)

    def end(self) -> None:
        """Stops all processes, whatever state the run left them in."""
        running = [node for node in self.by_id.values() if node.running()]
        for node in running:
            node.signal(signal.SIGCONT)
            node.terminate()
        for node in running:
            node.await_exit()


def waited(condition: Callable[[], bool], seconds: float, pause: float = 0.2) -> bool:
    """Whether the condition became true before the timeout."""
    limit = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > limit:
            return False
        time.sleep(pause)
    return True
