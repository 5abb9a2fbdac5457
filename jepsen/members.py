"""Members of one consumer group: they share the partitions, commit what they have read, leave and come back.

In: how to reach the cluster. Out: what they read and committed, and what a member was told when it took a partition over.
"""

import random
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition

from .clients import LETTERS, Client, Shared, commit, committed, reading, received
from .history import Read

GROUP = "members"


class Member(Client):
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
