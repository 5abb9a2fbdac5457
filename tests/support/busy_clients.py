"""Clients that keep a cluster busy in the background, and check afterwards that it has lost nothing."""

import contextlib
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Protocol

from brokers import wait_until
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, ShareConsumer, TopicPartition
from stored_records import read_to_end

SECONDS = 120
PARTITIONS = range(3)
# A record's partition, offset, key and value.
Record = tuple[int, int, bytes | None, bytes | None]
Settings = Mapping[str, Any]


def _record(message: Any) -> Record:
    return message.partition(), message.offset(), message.key(), message.value()


def read_committed(settings: Settings, topic: str) -> list[Record]:
    """The visible records of a topic, by partition and offset."""
    messages, unfinished = read_to_end(settings, topic, dict.fromkeys(PARTITIONS, OFFSET_BEGINNING), SECONDS)
    assert not unfinished, f"partitions {unfinished} of {topic} do not end"
    return sorted(_record(it) for some in messages.values() for it in some)


class Client(Protocol):
    def step(self) -> bool:
        """Does a little work, and returns whether the cluster has acknowledged any."""


def _step_until(client: Client, condition: Callable[[], bool], what: str) -> None:
    def is_done() -> bool:
        client.step()
        return condition()

    wait_until(is_done, what, SECONDS)


class Writer:
    """An idempotent producer with `acks=all`. It repeats its keys, and every seventh record is a tombstone."""

    def __init__(self, settings: Settings, topic: str) -> None:
        self.producer = Producer({**settings, "enable.idempotence": True, "linger.ms": 1, "compression.type": "lz4"})
        self.topic, self.sent = topic, 0
        self.acknowledged: list[Record] = []

    def step(self) -> bool:
        results: list[tuple[Any, Record]] = []
        for number in range(self.sent, self.sent + 12):
            self.producer.produce(self.topic, f"{number}" if number % 7 else None, f"{number % 60}", number % len(PARTITIONS),
                                  on_delivery=lambda error, message: results.append((error, _record(message))))
        self.sent += 12
        assert self.producer.flush(SECONDS) == 0 and not any(error for error, _ in results), results
        self.acknowledged += [record for _, record in results]
        return True


class TransactionalWriter:
    """Writes each transaction's number to all partitions, with its id as the key. It aborts every third one."""

    def __init__(self, settings: Settings, topic: str, transactional_id: str) -> None:
        self.producer = Producer({**settings, "transactional.id": transactional_id, "linger.ms": 1, "transaction.timeout.ms": 600_000})
        self.producer.init_transactions(SECONDS)
        self.producer.list_topics(topic, SECONDS)
        self.topic, self.key, self.number = topic, transactional_id.encode(), 0
        self.committed: list[bytes] = []

    def step(self) -> bool:
        self.number += 1
        value = b"%d" % self.number
        self.producer.begin_transaction()
        for index in PARTITIONS:
            self.producer.produce(self.topic, value, self.key, index)
        assert self.producer.flush(SECONDS) == 0
        if self.number % 3 == 0:
            self.producer.abort_transaction(SECONDS)
            return False
        self.producer.commit_transaction(SECONDS)
        self.committed.append(value)
        return True

    def check(self, stored: Sequence[Record]) -> None:
        for index in PARTITIONS:
            assert [value for partition, _, key, value in stored if (partition, key) == (index, self.key)] == self.committed


class Reader:
    """The only member of a group. It reads committed records, and commits its offsets after each poll."""

    # The errors of a commit while the coordinator moves.
    RETRIABLE = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
                 KafkaError.REQUEST_TIMED_OUT, KafkaError._TRANSPORT, KafkaError._WAIT_COORD)

    def __init__(self, settings: Settings, topic: str, group: str, protocol: str) -> None:
        self.consumer = Consumer({**settings, "group.id": group, "group.protocol": protocol, "isolation.level": "read_committed",
                                  "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])
        self.topic = topic
        self.received: list[Record] = []
        self.positions: dict[int, int] = {}
        self.committed: dict[int, int] = {}

    def step(self) -> bool:
        for record in (_record(it) for it in self.consumer.consume(1000, 0.1) if not it.error()):
            self.received.append(record)
            self.positions[record[0]] = record[1] + 1
        if self.positions == self.committed:
            return False
        try:
            results = self.consumer.commit(offsets=[TopicPartition(self.topic, *it) for it in self.positions.items()], asynchronous=False)
        except KafkaException as error:
            if error.args[0].code() not in self.RETRIABLE:
                raise
            return False
        self.committed |= {it.partition: it.offset for it in results if not it.error}
        return True

    def check(self, stored: Sequence[Record]) -> None:
        """Reads the rest, and leaves the group."""
        ends = {partition: offset + 1 for partition, offset, _, _ in stored}
        _step_until(self, lambda: self.committed == ends, "the last commit")
        assert sorted(self.received, key=lambda it: it[0]) == stored
        offsets = self.consumer.committed([TopicPartition(self.topic, index) for index in PARTITIONS], SECONDS)
        assert {it.partition: it.offset for it in offsets} == ends
        self.consumer.close()


class ShareReader:
    """The only member of a share group. It accepts every record."""

    def __init__(self, settings: Settings, topic: str, group: str) -> None:
        self.consumer = ShareConsumer({**settings, "group.id": group})
        self.consumer.subscribe([topic])
        self.received: set[Record] = set()
        self.accepted: set[Record] = set()

    def step(self) -> bool:
        records = {_record(it) for it in self.consumer.poll(0.1) if not it.error()}
        assert not records & self.accepted, "an accepted record was delivered again"
        self.received |= records
        # An acknowledgement fails if the leader has changed, and the new leader delivers the record again.
        succeeded = {it.partition for it, error in self.consumer.commit_sync(SECONDS).items() if not error} if records else set()
        self.accepted |= {it for it in records if it[0] in succeeded}
        return bool(succeeded)

    def check(self, stored: Sequence[Record]) -> None:
        """Reads the rest, and leaves the group."""
        _step_until(self, lambda: self.received >= set(stored), "the share group's last record")
        assert self.received == set(stored)
        self.consumer.close()


class Load:
    """Runs each client in a thread."""

    def __init__(self, clients: Sequence[Client]) -> None:
        self.successes = dict.fromkeys(clients, 0)
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(len(clients))
        self.threads = [self.pool.submit(self._run, it) for it in clients]

    def _run(self, client: Client) -> None:
        # The pause leaves CPU time for the nodes.
        while not self.stopping.wait(0.05):
            self.successes[client] += client.step()

    def await_progress(self) -> None:
        """Waits until every client has succeeded several more times."""
        goals = {client: count + 5 for client, count in self.successes.items()}

        def has_progressed() -> bool:
            for thread in self.threads:
                assert not thread.done(), thread.result()
            return all(self.successes[client] >= goal for client, goal in goals.items())

        wait_until(has_progressed, "progress of all clients", SECONDS, pause=0.05)


@contextlib.contextmanager
def running(clients: Sequence[Client]) -> Iterator[Load]:
    load = Load(clients)
    try:
        yield load
    finally:
        load.stopping.set()
        load.pool.shutdown()
    for thread in load.threads:
        thread.result()
