"""The cluster of one scenario, and the operations and measurements that scenarios share.

The nodes have default timeouts. Three nodes have three replicas and `min.insync.replicas=2`.
"""

import fcntl
import json
import math
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from confluent_kafka import ElectionType
from confluent_kafka.admin import AdminClient, NewTopic
from wire import Refused

from ..corruption import METADATA_LOG
from ..disks import BlockDisk, block_disks
from ..injection import stop
from ..nodes import Failed, Node, Nodes, waited
from ..surroundings import Clock, Network, Surroundings, clock_shim, is_static
from .outcome import WINDOW_SECONDS, Outcome
from .traffic import Traffic

TOPIC = "records"
RECOVERY_SECONDS = 60
# Writes have resumed when they have been steady for this long.
STEADY_SECONDS = 5


class Testbed:
    """Lives in the scenario's own namespaces. Without `binary`, the nodes run Apache Kafka."""

    def __init__(self, directory: Path, binary: Path | None) -> None:
        self.directory = directory
        self.binary = binary
        self.around = Surroundings()
        self.by_id: dict[int, Node] = {}
        self.exits = 0

    def add_disk(self, number: int) -> BlockDisk:
        """Gives one node an ext4 file system. Call it before `start`."""
        disks = block_disks({number: self.directory / "disk"}, 0, {number: "ext4"}, seed=0)
        self.around.disks = disks
        return disks[number]

    def add_clock(self, number: int) -> Clock:
        """Gives one node its own wall clock. Call it before `start`."""
        if self.binary and is_static(self.binary):
            raise Failed(f"cannot change the clock of the static binary {self.binary}; use a build from source")
        shim = clock_shim(self.directory)
        assert shim, "the command has checked for a C compiler"
        self.around.clocks[number] = Clock(self.directory / "clock", shim)
        return self.around.clocks[number]

    def start(self, count: int, settings: dict[str, str] | None = None) -> None:
        self.network = Network(count)
        self.around.network = self.network
        places = {number: self.around.place(number, self.directory) for number in range(1, count + 1)}
        # Scenarios use no groups, and at most one transactional id.
        internal = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
        nodes = Nodes(self.directory, places, self.binary, internal | (settings or {}))
        self.cluster = nodes.cluster
        self.by_id = nodes.by_id
        # Scenarios start their clusters in turn, because a dozen JVMs together could exceed the launcher's timeout.
        with (self.directory.parent / "start.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            nodes.start()

    def end(self, keep: bool) -> None:
        for node in self.by_id.values():
            node.kill()
        self.around.end(self.directory, keep)

    def create(self, leaders: list[int], topic: str = TOPIC, *, value_bytes: int = 100, configs: dict[str, str] | None = None,
               producer: dict[str, Any] | None = None) -> Traffic:
        """Creates a topic with a partition for each of these leaders, and a replica on every node."""
        assignment = [[leader, *(number for number in self.by_id if number != leader)] for leader in leaders]
        admin = AdminClient(self.cluster.servers)
        admin.create_topics([NewTopic(topic, len(leaders), replica_assignment=assignment, config=configs or {})])[topic].result(60)
        if not waited(lambda: all(self.leaders(number, topic) == leaders for number in self.by_id), RECOVERY_SECONDS):
            raise Failed(f"the topic {topic} did not get its leaders within {RECOVERY_SECONDS} seconds")
        return Traffic(self.directory, self.cluster.servers, topic, len(leaders), value_bytes, producer or {})

    def segments(self, number: int, partition: int = 0) -> list[Path]:
        return sorted(self.by_id[number].broker.data.glob(f"{TOPIC}-{partition}/*.log"))

    def active_controller(self) -> int:
        state = self.by_id[1].broker.data / METADATA_LOG / "quorum-state"
        return int(json.loads(state.read_text())["leaderId"])

    def leaders(self, number: int, topic: str = TOPIC) -> list[int]:
        """Each partition's leader according to one node, or nothing if the node does not respond."""
        try:
            with self.by_id[number].broker.connect(seconds=1) as connection:
                partitions = connection.topic(topic).partitions
        except (OSError, Refused):
            return []
        return [partition.leader_id for partition in sorted(partitions, key=lambda it: it.partition_index)]

    def stop(self, number: int) -> None:
        self.count_exits()
        for name, trouble in stop([self.by_id[number]]):
            raise Failed(f"{name} {trouble}")

    def restart(self, *numbers: int) -> None:
        """Starts stopped nodes, and gives them time to rejoin every ISR. The outcome shows if they do not."""
        for number in numbers:
            self.by_id[number].start()
        self.await_replicas()

    def await_replicas(self) -> None:
        waited(lambda: not all(map(Node.running, self.by_id.values())) or self.cluster.fully_replicated(), RECOVERY_SECONDS, pause=0.5)

    def elect_preferred(self, number: int) -> None:
        """Does now what the controller does every five minutes. Partition 0 prefers this node."""
        admin = AdminClient(self.cluster.servers)

        def elected() -> bool:
            admin.elect_leaders(ElectionType.PREFERRED, None).result(30)
            return all(self.leaders(it)[:1] == [number] for it in self.by_id)

        # A node that is still repairing its replica may refuse to lead.
        waited(elected, 15, pause=1)

    def count_exits(self) -> int:
        """The number of times that a node has exited by itself."""
        self.exits += sum(node.crashed() for node in self.by_id.values())
        return self.exits

    def observe(self, traffic: Traffic, fault: Callable[[], None], replaced: int | None = None) -> tuple[list[float], float]:
        """Injects a fault into steady traffic, and waits until writes have resumed.

        Returns each partition's pause, and the time until the other nodes name a successor for the
        leader `replaced`, which the wait then includes.
        """
        with traffic.streaming():
            if not waited(lambda: traffic.is_steady(2), RECOVERY_SECONDS):
                raise Failed(f"the healthy cluster did not acknowledge writes steadily within {RECOVERY_SECONDS} seconds")
            start = traffic.clock()
            fault()
            failover = 0.0
            if replaced:
                is_replaced = waited(lambda: self._is_replaced(replaced), WINDOW_SECONDS, pause=0.1)
                failover = traffic.clock() - start if is_replaced else math.inf
            earliest = time.monotonic() + STEADY_SECONDS
            waited(lambda: time.monotonic() > earliest and traffic.is_steady(STEADY_SECONDS), start + WINDOW_SECONDS - traffic.clock())
            return [traffic.pause(partition, start) for partition in traffic.partitions], failover

    def _is_replaced(self, leader: int) -> bool:
        views = (self.leaders(number) for number in self.by_id if number != leader)
        return any(view and not {leader, -1} & set(view) for view in views)

    def verify(self, traffic: Traffic, pause: float | None = None, failover: float | None = None) -> Outcome:
        return replace(traffic.verify(), exits=self.count_exits(), pause=pause, failover=failover)
