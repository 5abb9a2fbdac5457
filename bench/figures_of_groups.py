"""Measures Kafka 4's group protocols, with Ottla and Apache Kafka taking turns, both as shipped.

- A consumer group of 1,000 members over 10,000 partitions, which one more member joins. The members
  are raw heartbeats that are sent without a pause, so the time is not a multiple of the interval.
- Share consumers that drain a backlog with Kafka's ShareConsumerPerformance.

CPU times exclude Kafka's JIT compiler threads, as in load.py.
"""

import contextlib
import itertools
import multiprocessing
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection as Pipe
from pathlib import Path
from typing import Any

from brokers import Broker, Ottla
from clients import Tools
from load import JIT_THREADS
from measuring import PARTITIONS, RECORD, STOPPABLE, Shipped, settled, show, suspended
from wire import Connection

MEMBERS, TOPICS, PARTITIONS_PER_TOPIC = 1_000, 10, 1_000
PIPELINE = 100
BACKLOG, SHARE_CONSUMERS = 500_000, 4
# Short intervals keep the wait for the first assignment out of the measured time.
SETTINGS = {"group.share.heartbeat.interval.ms": "50", "group.share.min.heartbeat.interval.ms": "50",
            "group.share.assignment.interval.ms": "0", "offsets.topic.num.partitions": "1",
            # The members of one broker send no heartbeats while the other broker is measured.
            "group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000"}

Figures = dict[str, float]
Nodes = Mapping[str, tuple[Broker, Connection]]


def cpu_seconds(node: Broker) -> float:
    """The broker's CPU time without that of the JIT compiler."""
    threads = [it for it in Path(f"/proc/{node.pid}/task").iterdir() if (it / "comm").read_text().strip() not in JIT_THREADS]
    return sum(int((it / "schedstat").read_text().split()[0]) for it in threads) / 1e9


@dataclass
class Member:
    id: str = field(default_factory=lambda: uuid.uuid4().hex[:22])
    epoch: int = 0
    partitions: int = 0
    # An assignment that the next heartbeat acknowledges.
    unacknowledged: list[dict[str, Any]] | None = None

    def send(self, connection: Connection) -> None:
        joins = self.epoch == 0
        connection.send(
            "ConsumerGroupHeartbeat", 1, group_id="large", member_id=self.id, member_epoch=self.epoch,
            rebalance_timeout_ms=300_000 if joins else -1, topic_partitions=[] if joins else self.unacknowledged,
            subscribed_topic_names=[f"wide-{n}" for n in range(TOPICS)] if joins else None)

    def receive(self, connection: Connection) -> None:
        response = connection.receive()
        assert response.error_code == 0, response
        self.epoch, self.unacknowledged = response.member_epoch, None
        if response.assignment:
            topics = response.assignment.topic_partitions
            self.unacknowledged = [{"topic_id": it.topic_id, "partitions": it.partitions} for it in topics]
            self.partitions = sum(len(it.partitions) for it in topics)


def settle(connection: Connection, members: Sequence[Member]) -> None:
    """Sends heartbeats until all members have the same epoch and their share of the partitions."""
    def is_settled() -> bool:
        counts = [member.partitions for member in members]
        return (len({member.epoch for member in members}) == 1 and sum(counts) == TOPICS * PARTITIONS_PER_TOPIC
                and max(counts) - min(counts) <= 1)

    while not is_settled():
        for first in range(0, len(members), PIPELINE):
            for member in members[first:first + PIPELINE]:
                member.send(connection)
            for member in members[first:first + PIPELINE]:
                member.receive(connection)


def produce_until_told(address: str, pipe: Pipe) -> None:
    """Produces one record at a time, and reports the longest wait for an acknowledgement."""
    longest = 0.0
    with Connection(address) as connection:
        pipe.send(connection.produce("probe", [b"ready"]).error_code)
        while not pipe.poll(0.005):
            start = time.perf_counter()
            assert connection.produce("probe", [bytes(100)]).error_code == 0
            longest = max(longest, time.perf_counter() - start)
    pipe.send(longest)


def large_group(node: Broker, connection: Connection) -> Callable[[], Figures]:
    for number in range(TOPICS):
        connection.create(f"wide-{number}", PARTITIONS_PER_TOPIC)
    connection.create("probe")
    while connection.ask("FindCoordinator", 3, key="large", key_type=0).error_code or \
            connection.ask("OffsetFetch", 7, group_id="large", topics=None, require_stable=False).error_code:
        time.sleep(0.05)
    members = [Member() for _ in range(MEMBERS)]
    settle(connection, members)

    def one_joins() -> Figures:
        # A join within the assignment interval would wait for its end.
        time.sleep(1)
        settle(connection, members)
        ours, theirs = multiprocessing.Pipe()
        producer = multiprocessing.Process(target=produce_until_told, args=(node.address, theirs))
        producer.start()
        assert ours.recv() == 0
        members.insert(0, Member())
        start, before = time.perf_counter(), cpu_seconds(node)
        settle(connection, members)
        seconds, used = time.perf_counter() - start, cpu_seconds(node) - before
        ours.send(None)
        longest = ours.recv()
        producer.join()
        return {"one joins 1,000 members: seconds to settle": seconds, "one joins 1,000 members: CPU seconds": used,
                "one joins 1,000 members: slowest produce, ms": longest * 1e3}

    return one_joins


def share_group(node: Broker, connection: Connection, tools: Tools) -> Callable[[], Figures]:
    connection.create("backlog", PARTITIONS)
    tools("ProducerPerformance", "--bootstrap-server", node.address, "--topic", "backlog", "--num-records", BACKLOG,
          "--record-size", RECORD, "--throughput", -1, "--command-property", "batch.size=65536", seconds=600)
    groups = (f"workers-{number}" for number in itertools.count())

    def drain() -> Figures:
        group = next(groups)
        tools("kafka.admin.ConfigCommand", "--bootstrap-server", node.address, "--alter", "--entity-type", "groups",
              "--entity-name", group, "--add-config", "share.auto.offset.reset=earliest")
        settled(node, idle=0.1)
        before = cpu_seconds(node)
        output = tools("ShareConsumerPerformance", "--bootstrap-server", node.address, "--topic", "backlog", "--group", group,
                       "--num-records", BACKLOG, "--threads", SHARE_CONSUMERS, "--timeout", 30_000, seconds=600)
        used = cpu_seconds(node) - before
        *_, rate, records, _ = output.strip().splitlines()[-1].split(", ")
        assert int(records) >= BACKLOG, output
        return {"share consumers: thousand records/s": float(rate) / 1e3,
                "share consumers: CPU seconds per GB": used / (BACKLOG * RECORD / 1e9)}

    return drain


@contextlib.contextmanager
def both_brokers(directory: Path) -> Iterator[Nodes]:
    with contextlib.ExitStack() as stack:
        nodes = {}
        for name, kind in (("ottla", Ottla), ("kafka", Shipped)):
            node = kind(directory / name, settings=SETTINGS | STOPPABLE).start()
            stack.callback(node.kill)
            nodes[name] = node, stack.enter_context(Connection(node.address, 120))
        yield nodes


def compare(rounds: int, warmups: int, nodes: Nodes, runs: Mapping[str, Callable[[], Figures]]) -> None:
    def alone(name: str) -> Figures:
        with suspended([node.pid for other, (node, _) in nodes.items() if other != name]):
            return runs[name]()

    results = [{name: alone(name) for name in runs} for _ in range(warmups + rounds)][warmups:]
    for what in results[0]["ottla"]:
        for name in runs:
            show(f"{name}: {what}", [result[name][what] for result in results], "")
        show(f"ratio: {what}", [result["ottla"][what] / result["kafka"][what] for result in results], "")


def measure(directory: Path, tools: Tools, rounds: int) -> None:
    with both_brokers(directory / "share") as nodes:
        compare(rounds, 3, nodes, {name: share_group(*node, tools) for name, node in nodes.items()})
    with both_brokers(directory / "large") as nodes:
        compare(rounds, 3, nodes, {name: large_group(*node) for name, node in nodes.items()})
