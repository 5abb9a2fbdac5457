"""Clients in threads of this process (librdkafka): writers, readers that commit, group members, and the reading of everything at the end.

In: how to reach the cluster. Out: every operation in the history.
"""

import random
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from .history import OK, UNKNOWN, Commit, Committed, Read, Recorder, Surprise, Write

# The topics of a run
LETTERS, BANK = "letters", "bank"
PARTITIONS = 4
GROUP = "members"
# More than this waits for no answer: who cannot write does not fill the memory.
MOST_UNANSWERED = 500
# Once all faults are healed
PATIENCE_SECONDS = 60
WRITER_SETTINGS = {"linger.ms": 2, "message.timeout.ms": 600_000}


class Shared(NamedTuple):
    """What every client is given: the run's clock and history, how librdkafka reaches the cluster, how many records a second, and whose
    acknowledgement its writers ask for."""

    clock: Callable[[], float]
    recorder: Recorder
    options: dict[str, Any]
    rate: int
    acks: str = "all"


class Client(threading.Thread):
    """Does something again and again until it is asked to stop."""

    # The coordinator faults target the coordinators of these, if the client has them.
    group = ""
    transactional_id = ""

    def __init__(self, name: str, run: Shared) -> None:
        super().__init__(name=name, daemon=True)
        self.clock, self.recorder, self.options, self.rate, self.acks = run
        self.stopping = threading.Event()

    def run(self) -> None:
        try:
            while not self.stopping.is_set():
                self.turn()
            self.close()
        except Exception as error:  # whatever ends a client has to be seen
            self.surprise(f"the client failed: {error!r}")

    def stop(self) -> None:
        """Asks it to end; `finish` waits for it."""
        self.stopping.set()

    def finish(self) -> None:
        """Waits for the client to stop. Its last operation and `close` may each use their full timeouts."""
        self.join(3 * PATIENCE_SECONDS)
        if self.is_alive():
            self.surprise(f"did not stop within {3 * PATIENCE_SECONDS} seconds")

    def turn(self) -> None:
        raise NotImplementedError

    def close(self) -> None:
        """The last that it does."""

    def surprise(self, text: str) -> None:
        self.recorder.note(Surprise(self.name, self.clock(), text))


class Writer(Client):
    """An idempotent producer with `acks=all`, or a plain one with less, which sends numbered records to one partition after the other."""

    # Follows each value in its record, but not in the history.
    padding = ""

    def __init__(self, name: str, run: Shared, topic: str = LETTERS, settings: Mapping[str, Any] = WRITER_SETTINGS) -> None:
        super().__init__(name, run)
        self.topic = topic
        self.why = ""
        self.producer = Producer({**self.options, "acks": self.acks, "enable.idempotence": self.acks == "all", **settings, "error_cb": self.troubled})
        self.sent = 0
        # By number, what has not been answered: partition, and when it was sent
        self.open: dict[int, tuple[int, float]] = {}

    def turn(self) -> None:
        if len(self.open) < MOST_UNANSWERED:
            self.send(self.sent % PARTITIONS)
        self.producer.poll(1 / self.rate)

    def send(self, partition: int) -> None:
        number, self.sent = self.sent, self.sent + 1
        self.open[number] = partition, self.clock()
        try:
            self.producer.produce(self.topic, self.value(number) + self.padding, partition=partition,
                                  on_delivery=lambda error, message: self.told(number, error, message))
        except KafkaException as error:
            # A fatal error: it takes no more records.
            del self.open[number]
            self.surprise(f"fatal producer error: {self.why or error}")
            self.stopping.set()

    def troubled(self, error: KafkaError) -> None:
        if error.fatal():
            self.why = error.str()

    def value(self, number: int) -> str:
        return f"{self.name}.{number}"

    def told(self, number: int, error: Any, message: Message) -> None:
        partition, began = self.open.pop(number)
        # A record that was there already is acknowledged without an offset when the broker has forgotten where.
        offset = message.offset()
        self.note(number, partition, began, UNKNOWN if error else OK, -1 if error or offset is None else offset)

    def note(self, number: int, partition: int, began: float, outcome: str, offset: int) -> None:
        self.recorder.note(Write(self.name, number, f"{self.topic}-{partition}", self.value(number), began, self.clock(), outcome, offset))

    def close(self) -> None:
        self.flush(PATIENCE_SECONDS)

    def flush(self, seconds: float) -> None:
        self.producer.flush(seconds)
        for number, (partition, began) in list(self.open.items()):
            self.note(number, partition, began, UNKNOWN, -1)


class Reader(Client):
    """Reads all partitions from their beginning; commits where it is, and asks what is committed."""

    def __init__(self, name: str, run: Shared, topics: list[str]) -> None:
        super().__init__(name, run)
        self.group = name
        self.consumer = Consumer(reading(self.options, name))
        self.places = [TopicPartition(topic, partition, 0) for topic in topics for partition in range(PARTITIONS)]
        self.consumer.assign(self.places)
        self.next: dict[str, int] = {}
        self.due = 0.0

    def turn(self) -> None:
        records = received(self.consumer)
        if records:
            self.recorder.note(Read(self.name, self.clock(), records))
            self.next.update({partition: offset + 1 for partition, offset, _ in records})
        if self.next and time.monotonic() > self.due:
            self.recorder.note(commit(self.consumer, self.name, self.next, self.clock))
            if told := committed(self.consumer, self.name, self.places, self.clock):
                self.recorder.note(told)
            self.due = time.monotonic() + 0.5

    def close(self) -> None:
        self.consumer.close()


class Member(Client):
    """Shares the partitions with the other members of its group, commits what it has read, and leaves and rejoins."""

    group = GROUP

    def __init__(self, name: str, run: Shared) -> None:
        super().__init__(name, run)
        self.draw = random.Random(name)
        self.consumer: Consumer | None = None
        self.next: dict[str, int] = {}
        self.leaves = self.due = 0.0

    def turn(self) -> None:
        if self.consumer is None:
            # All clients of a group have this way to share partitions.
            self.consumer = Consumer({**reading(self.options, GROUP), "session.timeout.ms": 6000, "partition.assignment.strategy": "range"})
            self.consumer.subscribe([LETTERS], on_assign=self.assigned, on_revoke=self.revoked, on_lost=self.revoked)
            self.leaves = time.monotonic() + self.draw.uniform(5, 20)
        records = received(self.consumer)
        if records:
            self.recorder.note(Read(self.name, self.clock(), records, GROUP))
            self.next.update({partition: offset + 1 for partition, offset, _ in records})
        if self.next and time.monotonic() > self.due:
            self.recorder.note(commit(self.consumer, GROUP, self.next, self.clock))
            self.due = time.monotonic() + 0.3
        if time.monotonic() > self.leaves:
            self.close()

    def assigned(self, consumer: Consumer, places: list[TopicPartition]) -> None:
        if places and (told := committed(consumer, GROUP, places, self.clock)):
            self.recorder.note(told)

    def revoked(self, _consumer: Consumer, places: list[TopicPartition]) -> None:
        for place in places:
            self.next.pop(f"{place.topic}-{place.partition}", None)

    def close(self) -> None:
        if self.consumer:
            try:
                self.consumer.close()
            except KafkaException as error:
                self.surprise(f"cannot leave the group: {error}")
            self.consumer = None
            self.next.clear()


def reading(options: dict[str, Any], group: str) -> dict[str, Any]:
    """What consumers are told."""
    return {**options, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}


def received(consumer: Consumer) -> list[tuple[str, int, str]]:
    """The records that came in a tenth of a second."""
    return [(f"{message.topic()}-{message.partition()}", message.offset() or 0, (message.value() or b"").decode(errors="replace"))
            for message in consumer.consume(1000, 0.1) if not message.error()]


def commit(consumer: Consumer, group: str, offsets: dict[str, int], clock: Callable[[], float]) -> Commit:
    """Stores offsets, and what came of it."""
    began, outcome, offsets = clock(), OK, dict(offsets)
    names = ((partition.rsplit("-", 1), offset) for partition, offset in offsets.items())
    try:
        places = [TopicPartition(topic, int(number), offset) for (topic, number), offset in names]
        told = consumer.commit(offsets=places, asynchronous=False) or []
        outcome = UNKNOWN if any(place.error for place in told) else OK
    except KafkaException:
        outcome = UNKNOWN
    return Commit(group, began, clock(), offsets, outcome)


def committed(consumer: Consumer, group: str, places: list[TopicPartition], clock: Callable[[], float]) -> Committed | None:
    """What is stored, if somebody answers."""
    began = clock()
    try:
        found = consumer.committed(places, timeout=5)
    except KafkaException:
        return None
    if any(place.error for place in found):
        return None
    return Committed(group, began, clock(), {f"{place.topic}-{place.partition}": max(place.offset, -1) for place in found})


def read_all(run: Shared, topics: list[str]) -> bool:
    """Reads everything once more; whether it came to the end of all partitions."""
    consumer = Consumer(reading(run.options, "final"))
    places = [TopicPartition(topic, partition, 0) for topic in topics for partition in range(PARTITIONS)]
    limit = time.monotonic() + PATIENCE_SECONDS
    ends: dict[tuple[str, int], int] = {}
    while len(ends) < len(places) and time.monotonic() < limit:
        for place in places:
            try:
                ends[place.topic, place.partition] = consumer.get_watermark_offsets(place, timeout=5)[1]
            except KafkaException:
                continue
    consumer.assign(places)
    done = False
    while not done and time.monotonic() < limit:
        records = received(consumer)
        if records:
            run.recorder.note(Read("final", run.clock(), records, final=True))
        # The position is negative until a record arrives, so it stays negative in an empty partition.
        done = len(ends) == len(places) and all(max(place.offset, 0) >= ends[place.topic, place.partition] for place in consumer.position(places))
    consumer.close()
    return done
