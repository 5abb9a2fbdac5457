"""Workloads of Ottla's own client: a producer, a group member and a transactional bank teller.

They record the same operations as the librdkafka workloads, so the same checkers apply.
"""

import random
import time
from collections import deque

import ottla

from .clients import BANK, GROUP, LETTERS, MOST_UNANSWERED, PARTITIONS, PATIENCE_SECONDS, Client, Shared
from .history import ABORTED, COMMITTED, OK, UNKNOWN, Commit, Read, Transaction, Write


class Sender(Client):
    """Sends numbered records, and records the result of each in order."""

    def __init__(self, name: str, run: Shared, settings: dict[str, str]) -> None:
        super().__init__(name, run)
        self.settings = {"client.id": name, "max.block.ms": "600000", "delivery.timeout.ms": "600000", **settings}
        self.producer = self.connect()
        self.sent = 0
        self.pending: deque[tuple[ottla.Delivery, int, str, str, float]] = deque()

    def connect(self) -> ottla.Producer:
        return ottla.Producer(self.options["bootstrap.servers"], self.settings)

    def send(self, topic: str, partition: int, suffix: str = "") -> None:
        value, began = f"{self.name}.{self.sent}{suffix}", self.clock()
        delivery = self.producer.send(topic, value, partition=partition)
        self.pending.append((delivery, self.sent, f"{topic}-{partition}", value, began))
        self.sent += 1

    def note_first(self, transaction: int = -1) -> None:
        delivery, number, partition, value, began = self.pending.popleft()
        try:
            outcome, offset = OK, delivery.result(PATIENCE_SECONDS).offset
        except ottla.KafkaError as error:
            outcome, offset = UNKNOWN, -1
            if transaction < 0:
                self.surprise(f"a record was not delivered: {error}")
        self.recorder.note(Write(self.name, number, partition, value, began, self.clock(), outcome, offset, transaction))


class OttlaWriter(Sender):
    """An idempotent producer that sends to one partition after the other."""

    def __init__(self, run: Shared) -> None:
        super().__init__("ottla-writer", run, {"acks": run.acks, "linger.ms": "2", "compression.type": "lz4"})

    def turn(self) -> None:
        if len(self.pending) < MOST_UNANSWERED:
            self.send(LETTERS, self.sent % PARTITIONS)
        while self.pending and self.pending[0][0].done():
            self.note_first()
        self.stopping.wait(1 / self.rate)

    def close(self) -> None:
        while self.pending:
            self.note_first()
        self.producer.close()


class OttlaTeller(Sender):
    """Transfers money between two accounts in each transaction, and aborts some."""

    def __init__(self, run: Shared) -> None:
        self.transactional_id = "ottla-teller"
        super().__init__(self.transactional_id, run, {"transactional.id": self.transactional_id, "transaction.timeout.ms": "10000",
                                                      "default.api.timeout.ms": "5000"})
        self.random = random.Random(self.name)
        self.transactions = 0

    def turn(self) -> None:
        self.transfer(abort=self.random.random() < 0.2)
        self.stopping.wait(0.02)

    def transfer(self, abort: bool) -> str:
        """Runs one transaction, and returns its outcome."""
        began, amount, outcome = self.clock(), self.random.randrange(1, 100), ABORTED
        try:
            with self.producer.transaction() as transaction:
                for account, change in zip(self.random.sample(range(PARTITIONS), 2), (-amount, amount)):
                    self.send(BANK, account, f" {change:+}")
                if abort:
                    self.producer.flush(5)
                    transaction.abort()
            outcome = COMMITTED if transaction.committed else ABORTED
        except ottla.KafkaError as error:
            outcome = UNKNOWN if error.outcome == "unknown" and not abort else ABORTED
            if self.producer.status().state == "failed":
                self.producer.close()
                self.producer = self.connect()
        while self.pending:
            self.note_first(self.transactions)
        self.recorder.note(Transaction(self.name, self.transactions, began, self.clock(), outcome))
        self.transactions += 1
        return outcome

    def close(self) -> None:
        limit = time.monotonic() + PATIENCE_SECONDS
        while self.transfer(abort=False) != COMMITTED:
            if time.monotonic() > limit:
                self.surprise(f"cannot commit a transaction {PATIENCE_SECONDS} seconds after the last fault")
                break
        self.producer.close()


class OttlaMember(Client):
    """A member of the group that it shares with the librdkafka and Java members."""

    group = GROUP

    def __init__(self, run: Shared) -> None:
        super().__init__("ottla-member", run)
        self.next: dict[tuple[str, int], int] = {}
        self.consumer = ottla.Consumer(
            self.options["bootstrap.servers"], group=GROUP, topics=[LETTERS], on_revoked=self.forget, on_lost=self.forget,
            enable_auto_commit=False, session_timeout_ms=6000, default_api_timeout_ms=5000)

    def turn(self) -> None:
        batch = self.consumer.poll(0.1)
        if batch:
            records = [(f"{it.topic}-{it.partition}", it.offset, (it.value or b"").decode()) for it in batch]
            self.recorder.note(Read(self.name, self.clock(), records, GROUP))
            self.next.update({(it.topic, it.partition): it.offset + 1 for it in batch})
        if self.next:
            self.commit()

    def commit(self) -> None:
        began, offsets = self.clock(), dict(self.next)
        try:
            self.consumer.commit(offsets)
            outcome = OK
            self.next.clear()
        except ottla.KafkaError:
            outcome = UNKNOWN
        named = {f"{topic}-{partition}": offset for (topic, partition), offset in offsets.items()}
        self.recorder.note(Commit(GROUP, began, self.clock(), named, outcome))

    def forget(self, _consumer: object, partitions: list[ottla.TopicPartition]) -> None:
        for partition in partitions:
            self.next.pop(partition, None)

    def close(self) -> None:
        self.consumer.close()
