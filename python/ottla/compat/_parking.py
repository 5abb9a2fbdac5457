"""Lets `getone` and `getmany` read only some partitions, although the native consumer returns the records of all.

Invariant: a partition with parked records is paused in the native consumer, and its position is the first of them.
So no commit covers a parked record, and a partition parks at most what had been prefetched.
"""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Collection, Iterable

from aiokafka.structs import ConsumerRecord, TopicPartition

from ottla import aio
from ottla._event_loop import run
from ottla._ottla import DropInConsumer, KafkaError
from ottla.values import Start


def seek_unless_lost(consumer: aio.Consumer[bytes, bytes], partition: TopicPartition, to: Start) -> bool:
    """The native consumer may lose a partition at any time. The next owner then starts at the committed offset."""
    try:
        consumer.seek(partition, to)
    except KafkaError as error:
        if "is not assigned" not in str(error):
            raise
        return False
    return True


class Parking:
    def __init__(self) -> None:
        self.records: dict[TopicPartition, deque[ConsumerRecord]] = {}
        self._waits: set[asyncio.Timeout] = set()

    def partitions(self) -> set[TopicPartition]:
        return set(self.records)

    def park(self, consumer: aio.Consumer[bytes, bytes], runs: list[list[ConsumerRecord]]) -> None:
        for it in runs:
            partition = TopicPartition(it[0].topic, it[0].partition)
            if partition not in self.records:
                consumer.pause([partition])
                if not seek_unless_lost(consumer, partition, it[0].offset):
                    continue
                self.records[partition] = deque()
            self.records[partition].extend(it)
        if runs:
            self.wake()

    def take(self, consumer: aio.Consumer[bytes, bytes], wanted: Collection[TopicPartition], most: int) -> list[list[ConsumerRecord]]:
        runs = []
        # The group may have taken a partition away before the listener has run.
        owned = set(consumer.assignment())
        for partition in [it for it in self.records if it in wanted and it in owned]:
            parked = self.records[partition]
            count = min(most, len(parked))
            if not seek_unless_lost(consumer, partition, parked[count - 1].offset + 1):
                continue
            runs.append([parked.popleft() for _ in range(count)])
            if not parked:
                del self.records[partition]
                consumer.resume([partition])
            most -= count
            if most == 0:
                break
        return runs

    def discard(self, partitions: Iterable[TopicPartition]) -> bool:
        """Returns whether any of the partitions had parked records."""
        discarded = [self.records.pop(it) for it in partitions if it in self.records]
        return bool(discarded)

    async def wait(self, native: DropInConsumer, deadline: float) -> None:
        """Waits until the native consumer has records, until `wake`, or until the deadline."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as wait:
                self._waits.add(wait)
                try:
                    await run(native.has_records(max(0, deadline - time.monotonic())))
                finally:
                    self._waits.discard(wait)

    def wake(self) -> None:
        """Makes the waiting polls check again."""
        while self._waits:
            self._waits.pop().reschedule(0)
