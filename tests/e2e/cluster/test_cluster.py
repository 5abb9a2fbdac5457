"""Three nodes: each votes, keeps a copy of every partition, and may die. Whatever was acknowledged to `acks=all` is there afterwards, once."""

import collections
import itertools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import launcher
import pytest
from brokers import wait_until
from confluent_kafka import TopicPartition

PARTITIONS = 3


class Cluster(launcher.Cluster):
    """A cluster with the queries that these tests share."""

    def topic(self, name: str, **configs: str) -> None:
        self.create_topic(name, PARTITIONS, 3, configs)

    def whole(self, name: str) -> bool:
        return all(isr == {1, 2, 3} for _, isr in self.partitions(name).values())

    def coordinated_by(self, node: int, kind: int) -> str:
        """The name of a group, or of a transactional producer, whose coordinator is that node."""
        def found() -> str | None:
            coordinators = self.coordinators(kind, (f"name-{number}" for number in range(20)))
            return next((key for key, coordinator in coordinators.items() if coordinator == node), None)
        return str(wait_until(found, f"a coordinator on node {node}"))

    def committed(self, name: str) -> list[int]:
        """All values of a topic, as numbers."""
        consumer = confluent_kafka.Consumer({**self.servers, "group.id": "all", "isolation.level": "read_committed"})

        def bounds(index: int) -> tuple[int, int] | None:
            try:
                return consumer.get_watermark_offsets(TopicPartition(name, index), timeout=30)
            except confluent_kafka.KafkaException as error:
                # Not every node knows at once who leads now.
                if error.args[0].code() != confluent_kafka.KafkaError.NOT_LEADER_FOR_PARTITION:
                    raise
                return None
        ends = {index: wait_until(lambda: bounds(index), "a leader")[1] for index in range(PARTITIONS)}
        consumer.assign([TopicPartition(name, index, 0) for index in range(PARTITIONS)])
        found: list[int] = []

        def read() -> bool:
            found.extend(int(message.value() or 0) for message in consumer.consume(500, 0.1) if not message.error())
            positions = consumer.position([TopicPartition(name, index) for index in range(PARTITIONS)])
            return all(place.offset >= ends[place.partition] for place in positions)
        wait_until(read, f"the records of {name}", seconds=60)
        consumer.close()
        return found


class Writer:
    """An idempotent producer with `acks=all`; it notes what was acknowledged."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        self.producer = confluent_kafka.Producer({**cluster.servers, "enable.idempotence": True, "linger.ms": 1})
        self.topic, self.numbers, self.acknowledged, self.failed = topic, itertools.count(), set[int](), list[str]()

    def write(self, count: int) -> None:
        """So many more are acknowledged."""
        least = len(self.acknowledged) + count

        def more() -> bool:
            for _ in range(20):
                number = next(self.numbers)
                self.producer.produce(self.topic, str(number), partition=number % PARTITIONS, on_delivery=self.told)
            self.producer.poll(0.005)
            return len(self.acknowledged) >= least
        wait_until(more, "acknowledgements", seconds=60)

    def told(self, error: Any, message: Any) -> None:
        if error:
            self.failed.append(str(error))
        else:
            self.acknowledged.add(int(message.value() or 0))

    def end(self) -> None:
        assert self.producer.flush(60) == 0
        assert not self.failed


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    yield from serving(Cluster.static(tmp_path))


def serving(made: Cluster) -> Iterator[Cluster]:
    """For as long as a test takes: afterwards every node that still runs ends well."""
    made.start(1, 2, 3)
    yield made
    made.stop()


def hold(cluster: Cluster, writer: Writer) -> None:
    """Everything that was acknowledged is there, once."""
    writer.end()
    found = collections.Counter(cluster.committed(writer.topic))
    assert not writer.acknowledged - found.keys()
    assert not [number for number, count in found.items() if count > 1]


def test_the_leader_is_killed_and_nothing_is_lost(cluster: Cluster) -> None:
    cluster.topic("letters", **{"min.insync.replicas": "2"})
    writer = Writer(cluster, "letters")
    for _ in range(3):
        writer.write(300)
        leader, _ = cluster.partitions("letters")[0]
        cluster.nodes[leader].kill()
        writer.write(300)
        cluster.start(leader)
        wait_until(lambda: cluster.whole("letters"), "the killed node to catch up", seconds=60)
        logs = "".join(broker.stderr() for node, broker in cluster.nodes.items() if node != leader)
        assert f"broker {leader} (" in logs and f"broker {leader} is back" in logs
    hold(cluster, writer)


def test_nodes_are_restarted_one_after_the_other(cluster: Cluster) -> None:
    cluster.topic("letters", **{"min.insync.replicas": "2"})
    writer = Writer(cluster, "letters")
    for node, broker in cluster.nodes.items():
        writer.write(200)
        assert broker.stop() == broker.CLEAN_EXIT, broker.log()
        writer.write(200)
        cluster.start(node)
        wait_until(lambda: cluster.whole("letters"), f"node {node} to catch up", seconds=60)
    hold(cluster, writer)
    # Whoever does what the manual says has nothing to act on.
    said = [path.read_text() for broker in cluster.nodes.values() for path in broker.directory.glob("stderr-*")]
    assert said == [""] * 6


def test_all_nodes_are_killed_at_once(cluster: Cluster) -> None:
    cluster.topic("letters")
    writer = Writer(cluster, "letters")
    writer.write(500)
    for broker in cluster.nodes.values():
        broker.kill()
    cluster.start(1, 2, 3)
    writer.write(500)
    hold(cluster, writer)


def test_groups_and_transactions_go_on_with_another_coordinator(cluster: Cluster) -> None:
    cluster.topic("letters")
    producer = confluent_kafka.Producer({**cluster.servers, "transactional.id": "writer"})
    producer.init_transactions(60)
    reader = confluent_kafka.Consumer({**cluster.servers, "group.id": "readers", "auto.offset.reset": "earliest",
                                       "isolation.level": "read_committed", "enable.auto.commit": False})
    reader.subscribe(["letters"])
    read: list[int] = []

    def transact(first: int, commit: bool) -> None:
        producer.begin_transaction()
        for number in range(first, first + 3 * PARTITIONS):
            producer.produce("letters", str(number), partition=number % PARTITIONS)
        producer.commit_transaction(60) if commit else producer.abort_transaction(60)

    def heard(count: int) -> Callable[[], bool]:
        def hear() -> bool:
            messages = [message for message in reader.consume(100, 0.1) if not message.error()]
            read.extend(int(message.value() or 0) for message in messages)
            return len(read) >= count
        return hear
    for turn in range(3):
        transact(100 * turn, commit=True)
        transact(100 * turn + 50, commit=False)
        wait_until(heard(9 * (turn + 1)), "the committed records", seconds=60)
        reader.commit(asynchronous=False)
        broker = cluster.nodes[turn + 1]
        broker.kill()
        cluster.start(turn + 1)
    reader.close()
    assert sorted(read) == [100 * turn + number for turn in range(3) for number in range(9)]
