"""Clients that commit offsets for many partitions, in requests from a few bytes to 400 kB.

Each commit covers a random subset of the partitions, and the client then fetches the offsets of
all of them. A commit that a new coordinator failed to load is therefore noticed before a later
commit replaces it.
"""

import random
import threading
import time
import zlib
from concurrent.futures import Future

from confluent_kafka import Consumer, KafkaException, TopicPartition

from .clients import LETTERS, PATIENCE_SECONDS, Client, Shared, reading
from .history import ABORTED, COMMITTED, OK, UNKNOWN, Commit, Committed
from .transactions import CALL_SECONDS, TransactionalClient

# This topic stays empty. Coordinators only accept offsets for partitions that exist.
WIDE, WIDE_PARTITIONS = "wide", 100
# Just under the default of offset.metadata.max.bytes.
MAX_METADATA_BYTES = 4000
PAUSE_SECONDS = 0.2


def generate_commit(rng: random.Random, offset: int) -> list[TopicPartition]:
    """Generates a commit. Its size is log-uniform, so it falls on both sides of any threshold."""
    size = int((WIDE_PARTITIONS * MAX_METADATA_BYTES) ** rng.random())
    count = max(round(WIDE_PARTITIONS ** rng.random()), -(-size // MAX_METADATA_BYTES))
    return [TopicPartition(WIDE, partition, offset, rng.randbytes(size // count // 2).hex())
            for partition in rng.sample(range(WIDE_PARTITIONS), count)]


def offsets(partitions: list[TopicPartition]) -> dict[str, int]:
    return {f"{it.topic}-{it.partition}": max(it.offset, -1) for it in partitions}


def checksums(partitions: list[TopicPartition]) -> dict[str, int]:
    return {f"{it.topic}-{it.partition}": zlib.crc32((it.metadata or "").encode()) for it in partitions}


class Committer(Client):
    """Commits rising offsets with OffsetCommit. It is the only client of its group."""

    def __init__(self, name: str, run: Shared) -> None:
        super().__init__(name, run)
        self.group, self.rng, self.offset = name, random.Random(name), 0
        self.consumer = Consumer(reading(self.options, self.group))

    def turn(self) -> None:
        self.commit_next()
        self.stopping.wait(PAUSE_SECONDS)
        self.fetch()

    def commit_next(self) -> bool:
        """Records one commit. Returns whether it was acknowledged."""
        self.offset += 1
        partitions, began = generate_commit(self.rng, self.offset), self.clock()
        outcome = self.commit(partitions)
        self.recorder.note(Commit(self.group, began, self.clock(), offsets(partitions), outcome, checksums(partitions)))
        return outcome == OK

    def commit(self, partitions: list[TopicPartition]) -> str:
        try:
            results = self.consumer.commit(offsets=partitions, asynchronous=False) or []
        except KafkaException:
            return UNKNOWN
        return UNKNOWN if any(it.error for it in results) else OK

    def fetch(self) -> bool:
        """Records the committed offsets of all partitions. Returns False if the fetch failed."""
        began = self.clock()
        try:
            found = self.consumer.committed([TopicPartition(WIDE, it) for it in range(WIDE_PARTITIONS)], timeout=CALL_SECONDS)
        except KafkaException:
            return False
        if any(it.error for it in found):
            return False
        self.recorder.note(Committed(self.group, began, self.clock(), offsets(found), checksums(found)))
        return True

    def close(self) -> None:
        # A coordinator that never finishes loading would otherwise pass every checker.
        limit = time.monotonic() + PATIENCE_SECONDS
        for what, attempt in (("fetch", self.fetch), ("commit", self.commit_next), ("fetch", self.fetch)):
            while not attempt():
                if time.monotonic() > limit:
                    self.surprise(f"cannot {what} offsets {PATIENCE_SECONDS} seconds after the last fault")
                    return
                time.sleep(PAUSE_SECONDS)
        self.consumer.close()


class TransactionalCommitter(TransactionalClient, Committer):
    """Commits with TxnOffsetCommit, and aborts a fifth of its transactions."""

    def commit(self, partitions: list[TopicPartition]) -> str:
        if not self.begin():
            return ABORTED
        try:
            self.send_offsets(partitions).result(2 * CALL_SECONDS)
            outcome = self.end(abort=self.rng.random() < 0.2)
        except KafkaException as error:
            outcome = self.recover(error.args[0])
        except TimeoutError:
            print(f"{self.clock():7.1f}  {self.name}: librdkafka ignored its timeout; replacing the producer", flush=True)
            self.producer, outcome = None, UNKNOWN
        return OK if outcome == COMMITTED else outcome

    def fetch(self) -> bool:
        # Only the producer has committed, so the consumer may still use a deposed coordinator that
        # is cut off and has older offsets. That one cannot acknowledge a commit.
        return Committer.commit(self, [TopicPartition(LETTERS, 0, 0)]) == OK and super().fetch()

    def send_offsets(self, partitions: list[TopicPartition]) -> Future[None]:
        """Runs on its own thread, because librdkafka can block forever here during a failover."""
        producer, group, result = self.producer, self.consumer.consumer_group_metadata(), Future[None]()

        def send() -> None:
            assert producer
            try:
                producer.send_offsets_to_transaction(partitions, group, CALL_SECONDS)
                result.set_result(None)
            except KafkaException as error:
                result.set_exception(error)

        threading.Thread(target=send, daemon=True).start()
        return result
