"""Reads a topic as one table."""

import time

from ottla import _arguments as check
from ottla._ottla import Batch, KafkaError
from ottla._runtime import transient
from ottla._settings import Settings
from ottla.admin import Admin
from ottla.consumer import Consumer
from ottla.values import ClientSetting, Duration, Servers, Start

_POLL_SECONDS = 0.05
"""Transaction markers advance a position without ending a poll, so the positions are checked this often."""


def read_topic(servers: Servers, topic: str, *, start: Start = "earliest", timeout: Duration = 60, **settings: ClientSetting) -> Batch:
    """Reads all partitions of a topic into memory, at least up to their current ends. Polars, pandas and DuckDB accept the result.

    :param start: where each partition starts, such as a `datetime`.
    :param timeout: how long the read may make no progress.
    """
    seconds = check.timeout(timeout)
    named = Settings(servers, None, settings).mapping()
    isolation = [value for name, value in named.items() if name.replace("_", ".") == "isolation.level"]
    with Admin({"default.api.timeout.ms": int(min(max(1, seconds * 1000), check.INT32_MAX))}, named) as admin:
        latest = admin.list_offsets(topic, "latest", read_committed=isolation[-1:] != ["read_uncommitted"])
    ends = {(it.topic, it.partition): it.offset for it in latest}
    batches: list[Batch] = []
    with Consumer(named, assign=dict.fromkeys(ends, start)) as consumer:
        consumer.ready(seconds)
        deadline = time.monotonic() + seconds
        while True:
            finished = [it for it, end in ends.items() if end <= consumer.position(it)]
            consumer.pause(finished)
            for it in finished:
                del ends[it]
            if not ends:
                return consumer._concatenate(batches)
            if batch := consumer.poll(_POLL_SECONDS, max_records=check.INT32_MAX):
                batches.append(batch)
                deadline = time.monotonic() + seconds
            elif deadline < time.monotonic():
                raise _stalled(consumer, topic, min(ends)[1], seconds)


def _stalled(consumer: Consumer, topic: str, partition: int, seconds: float) -> KafkaError:
    status = consumer.status()
    cause = status.waiting or next(it.waiting for it in status.partitions if it.partition == partition)
    return transient("timed-out", f"cannot read {topic}-{partition} within {seconds} seconds: {cause}")
