"""The producer and the consumer of a scenario. Both have librdkafka's default timeouts."""

import contextlib
import itertools
import math
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, KafkaError, Message, Producer
from stored_records import read_to_end

from ..checkers import duplicated, lost
from ..clients import Shared, Writer
from ..history import OK, Read, Recorder, Write
from ..nodes import Failed
from .outcome import Outcome

# The records per second and partition in a steady stream.
RATE = 20
FLUSH_SECONDS = 90
READ_SECONDS = 30
# The value of the records that advance the high watermarks. The history omits them.
END = b"end"


class Traffic(Writer):
    """The only writer of a topic. Its history is TOPIC.jsonl in the directory."""

    def __init__(self, directory: Path, servers: dict[str, Any], topic: str, partitions: int, value_bytes: int, settings: dict[str, Any]) -> None:
        began = time.monotonic()
        super().__init__("writer", Shared(lambda: time.monotonic() - began, Recorder(directory / f"{topic}.jsonl"), servers, RATE), topic, settings)
        self.partitions = range(partitions)
        self.padding = "." * (value_bytes - len(self.value(0)))

    def value(self, number: int) -> str:
        return f"{number:09}"

    def acknowledged(self) -> list[Write]:
        return [it for it in self.recorder.history.writes if it.outcome == OK]

    def store(self, count: int) -> None:
        """Produces this many records to each partition, and waits for their acknowledgements."""
        expected = len(self.acknowledged()) + count * len(self.partitions)
        for partition in count * list(self.partitions):
            self.send(partition)
        self.producer.flush(FLUSH_SECONDS)
        if len(self.acknowledged()) != expected:
            raise Failed(f"the healthy cluster did not acknowledge all records within {FLUSH_SECONDS} seconds")

    @contextlib.contextmanager
    def streaming(self) -> Iterator[None]:
        """Produces to each partition at a steady rate while the block runs."""
        self.store(1)
        self.start()
        try:
            yield
        finally:
            self.stop()
            self.join()

    def turn(self) -> None:
        for partition in self.partitions:
            self.send(partition)
        end = time.monotonic() + 1 / self.rate
        while (left := end - time.monotonic()) > 0:
            self.producer.poll(left)

    def close(self) -> None:
        """Leaves the pending records to `verify`, because the fault is not healed yet."""

    def pause(self, partition: int, since: float) -> float:
        """The longest time without an acknowledgement, or infinity if the longest one has not ended."""
        times = [it.ended for it in self.acknowledged() if it.ended > since and it.partition == f"{self.topic}-{partition}"]
        return longest_pause([since, *times], self.clock())

    def is_steady(self, seconds: float) -> bool:
        """Whether every partition has acknowledged a write in each of the last seconds."""
        since = self.clock() - seconds
        return all(self.pause(partition, since) < 1 for partition in self.partitions)

    def read(self, starts: dict[int, int], seconds: float) -> tuple[list[tuple[str, int, str]], set[int]]:
        """Reads partitions from these offsets. Returns the records, and the partitions that did not end in time."""
        messages, unfinished = read_to_end({**self.options, "check.crcs": True}, self.topic, starts, seconds)
        return [(f"{self.topic}-{partition}", it.offset(), (it.value() or b"").decode(errors="replace").removesuffix(self.padding))
                for partition, some in messages.items() for it in some if it.value() != END], unfinished

    def verify(self) -> Outcome:
        """Completes the history with a final read, and counts what the checkers find."""
        self.flush(FLUSH_SECONDS)
        current = self._advance_watermarks()
        records, unfinished = self.read(dict.fromkeys(self.partitions, OFFSET_BEGINNING), READ_SECONDS)
        self.recorder.note(Read("final", self.clock(), records, final=True))
        self.recorder.close()
        history = self.recorder.history
        # Only a partition that was read to its end can prove a loss.
        complete = {f"{self.topic}-{partition}" for partition in current - unfinished}
        proven = list(lost(replace(history, writes=[it for it in history.writes if it.partition in complete])))
        return Outcome(len(self.acknowledged()), lost=len(proven), duplicated=len(list(duplicated(history))),
                       unreadable=len(list(lost(history))) - len(proven))

    def _advance_watermarks(self) -> set[int | None]:
        """Returns the partitions that acknowledge one more record.

        Until then, a new leader's high watermark may lag, and a consumer would stop too early.
        """
        acknowledged = set()

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if not error:
                acknowledged.add(message.partition())

        # After a loss of records, the idempotent producer may have failed for good.
        producer = Producer({**self.options, "acks": "all"})
        for partition in self.partitions:
            producer.produce(self.topic, END, partition=partition, on_delivery=on_delivery)
        producer.flush(READ_SECONDS)
        return acknowledged


def longest_pause(times: list[float], now: float) -> float:
    longest = max((after - before for before, after in itertools.pairwise(times)), default=0)
    return math.inf if now - times[-1] > max(longest, 1) else longest
