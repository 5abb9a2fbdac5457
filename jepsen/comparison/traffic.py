"""The producer and the consumer of a scenario. Both have librdkafka's default timeouts."""

import contextlib
import itertools
import math
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from ..nodes import Failed
from .outcome import Outcome

# The pause between two records of a partition in a steady stream.
INTERVAL_SECONDS = 0.05
FLUSH_SECONDS = 90
READ_SECONDS = 30


class Traffic:
    """Produces distinct records to one topic, and checks which of them a consumer finds."""

    def __init__(self, servers: dict[str, Any], topic: str, partitions: int, value_bytes: int, options: dict[str, Any]) -> None:
        self.servers = servers
        self.topic = topic
        self.value_bytes = value_bytes
        self.producer = Producer({**servers, "enable.idempotence": True, **options})
        self.serials = itertools.count()
        # For each partition, the acknowledged values and the times of their acknowledgements.
        self.values: list[list[bytes]] = [[] for _ in range(partitions)]
        self.times: list[list[float]] = [[] for _ in range(partitions)]

    def store(self, count: int) -> None:
        """Produces this many records to each partition, and waits for their acknowledgements."""
        expected = [len(values) + count for values in self.values]
        for _ in range(count):
            self._produce()
        self.producer.flush(FLUSH_SECONDS)
        if [len(values) for values in self.values] != expected:
            raise Failed(f"the healthy cluster did not acknowledge all records within {FLUSH_SECONDS} seconds")

    @contextlib.contextmanager
    def streaming(self) -> Iterator[None]:
        """Produces to each partition at a steady rate while the block runs."""
        stopping = threading.Event()

        def stream() -> None:
            while not stopping.is_set():
                self._produce()
                end = time.monotonic() + INTERVAL_SECONDS
                while (left := end - time.monotonic()) > 0:
                    self.producer.poll(left)

        self.store(1)
        thread = threading.Thread(target=stream, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()

    def pause(self, partition: int, since: float) -> float:
        """The longest time without an acknowledgement, or infinity if the longest one has not ended."""
        return longest_pause([since, *(at for at in self.times[partition] if at > since)], time.monotonic())

    def is_steady(self, seconds: float) -> bool:
        """Whether every partition has acknowledged a write in each of the last seconds."""
        since = time.monotonic() - seconds
        return all(self.pause(partition, since) < 1 for partition in range(len(self.times)))

    def verify(self) -> Outcome:
        """Reads the topic, and compares it with the acknowledged records."""
        self.producer.flush(FLUSH_SECONDS)
        current = self._advance_watermarks()
        found, complete = read(self.servers, self.topic, dict.fromkeys(range(len(self.values)), OFFSET_BEGINNING))
        outcome = Outcome(records=sum(map(len, self.values)))
        for partition, values in enumerate(self.values):
            missing = sum(value not in found for value in values)
            outcome.duplicated += sum(found[value] > 1 for value in values)
            if partition in complete & current:
                outcome.lost += missing
            else:
                outcome.unreadable += missing
        return outcome

    def _advance_watermarks(self) -> set[int | None]:
        """Returns the partitions that acknowledge one more record.

        Until then, a new leader's high watermark may lag, and a consumer would stop too early.
        """
        acknowledged = set()

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if not error:
                acknowledged.add(message.partition())

        # After a loss of records, the idempotent producer may have failed for good.
        producer = Producer({**self.servers, "acks": "all"})
        for partition in range(len(self.values)):
            producer.produce(self.topic, b"end", partition=partition, on_delivery=on_delivery)
        producer.flush(READ_SECONDS)
        return acknowledged

    def _produce(self) -> None:
        for partition in range(len(self.values)):
            value = b"%9d;" % next(self.serials) * (self.value_bytes // 10)
            self.producer.produce(self.topic, value, partition=partition, on_delivery=self._on_delivery)

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if not error:
            partition = message.partition() or 0
            self.values[partition].append(message.value() or b"")
            self.times[partition].append(time.monotonic())


def longest_pause(times: list[float], now: float) -> float:
    longest = max((after - before for before, after in itertools.pairwise(times)), default=0)
    return math.inf if now - times[-1] > max(longest, 1) else longest


def read(servers: dict[str, Any], topic: str, offsets: dict[int, int], seconds: float = READ_SECONDS) -> tuple[Counter[bytes], set[int]]:
    """Reads partitions from these offsets. Returns the values, and the partitions that it has read to their ends."""
    consumer = Consumer({**servers, "group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True,
                         "auto.offset.reset": "earliest", "check.crcs": True})
    consumer.assign([TopicPartition(topic, partition, offset) for partition, offset in offsets.items()])
    records: dict[tuple[int | None, int | None], bytes] = {}
    complete: set[int] = set()
    deadline = time.monotonic() + seconds
    while len(complete) < len(offsets) and time.monotonic() < deadline:
        with contextlib.suppress(KafkaException):
            for message in consumer.consume(1000, 0.1):
                error = message.error()
                if not error:
                    records[message.partition(), message.offset()] = message.value() or b""
                elif error.name() == "_PARTITION_EOF":
                    complete.add(message.partition() or 0)
    consumer.close()
    return Counter(records.values()), complete
