"""`AIOKafkaConsumer`. As in aiokafka, a record is finished when it is returned, and rebalances do not wait for a poll."""

import asyncio
import contextlib
import inspect
import logging
import math
import re
import time
from collections.abc import Iterable, Mapping
from types import SimpleNamespace
from typing import Any, Self

import aiokafka
from aiokafka import errors
from aiokafka.abc import ConsumerRebalanceListener
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.structs import ConsumerRecord, OffsetAndTimestamp, TopicPartition

from ottla import _operations, aio
from ottla._event_loop import run
from ottla._ottla import DropInConsumer, KafkaError
from ottla.compat import _settings
from ottla.compat._errors import Translating, translate
from ottla.values import Start

_RENAMED = {
    "group_id": None,
    "group_instance_id": None,
    "fetch_max_wait_ms": 500,
    "fetch_max_bytes": 52_428_800,
    "fetch_min_bytes": 1,
    "max_partition_fetch_bytes": 1_048_576,
    "auto_offset_reset": "latest",
    "enable_auto_commit": True,
    "auto_commit_interval_ms": 5_000,
    "check_crcs": True,
    "max_poll_interval_ms": 300_000,
    "session_timeout_ms": 10_000,
    "heartbeat_interval_ms": 3_000,
    "isolation_level": "read_uncommitted",
    "client_rack": None,
}
"""The arguments that are Ottla's settings with underscores."""

_DEFAULTS = {
    **_RENAMED,
    "client_id": f"aiokafka-{aiokafka.__version__}",
    "key_deserializer": None,
    "value_deserializer": None,
    "partition_assignment_strategy": (RoundRobinPartitionAssignor,),
    "max_poll_records": None,
    "exclude_internal_topics": True,
    # These have no effect.
    "rebalance_timeout_ms": None,
    "consumer_timeout_ms": None,
}
_RECORDS_PER_YIELD = 256
_translating = Translating(errors.ConsumerStoppedError)
_log = logging.getLogger("ottla.client")


class AIOKafkaConsumer:
    """aiokafka's consumer, with its arguments and defaults."""

    def __init__(self, *topics: str, **arguments: Any) -> None:
        given = self._given = _settings.with_defaults("AIOKafkaConsumer", arguments, _DEFAULTS)
        if given["max_poll_records"] is not None and (not isinstance(given["max_poll_records"], int) or given["max_poll_records"] < 1):
            raise ValueError("`max_poll_records` should be positive Integer")
        if not given["exclude_internal_topics"]:
            raise NotImplementedError("Ottla's patterns never match internal topics: subscribe to them by name")
        assignors = given["partition_assignment_strategy"]
        if any(it not in (RangePartitionAssignor, RoundRobinPartitionAssignor) for it in assignors):
            raise NotImplementedError("Ottla supports only RangePartitionAssignor and RoundRobinPartitionAssignor")
        own = {name: given[name] for name in _RENAMED} | {"group.protocol": "classic", "partition.assignment.strategy": [it.name for it in assignors]}
        self._group_id = given["group_id"]
        self._deserializers = [(field, it) for field in ("key", "value") if (it := given[f"{field}_deserializer"]) is not None]
        self._settings = _settings.native(given, own)
        self._consumer: aio.Consumer[bytes, bytes] | None = None
        self._topics: frozenset[str] = frozenset(topics)
        self._pattern: str | None = None
        self._is_manual = False
        self._listener: ConsumerRebalanceListener | None = None
        self._assigned: set[TopicPartition] = set()
        self._paused: set[TopicPartition] = set()
        self._has_joined = asyncio.Event()
        self._closed = False
        self._count = 0

    # FastStream's log messages read these two.
    @property
    def _subscription(self) -> SimpleNamespace:
        return SimpleNamespace(topics=self.subscription())

    @property
    def _coordinator(self) -> SimpleNamespace:
        return SimpleNamespace(member_id=self._consumer and self._consumer.member_id or "")

    async def start(self) -> None:
        assert self._consumer is None, "Did you call `start` twice?"
        with _translating:
            consumer = self._consumer = aio.Consumer(self._settings)
            self._native = DropInConsumer(consumer, ConsumerRecord)
            self._rebalancer = asyncio.create_task(self._rebalance())
            try:
                await run(consumer._connected(self._given["request_timeout_ms"] / 1000))
                self._apply()
                await self._wait_for_assignment()
            except BaseException:
                await self.stop()
                raise

    async def stop(self) -> None:
        if self._closed:
            return
        self._closed = True
        if self._consumer is not None:
            await self._commit_automatically()
            try:
                await self._consumer.close()
            except KafkaError as error:
                _log.error("cannot close the consumer: %s", error)
            if self._rebalancer is not asyncio.current_task():
                await self._rebalancer

    async def getone(self, *partitions: TopicPartition) -> ConsumerRecord:
        if partitions or self._closed or self._consumer is None:
            self._check_poll(partitions)
        self._count += 1
        if self._count % _RECORDS_PER_YIELD == 0:
            await asyncio.sleep(0)
        try:
            while self._closed or (record := self._native.take_one()) is None:
                self._check_poll(())
                await run(self._native.has_records(math.inf))
        except KafkaError as error:
            raise translate(error, errors.ConsumerStoppedError) from error
        if self._deserializers:
            self._deserialize([[record]])
        return record

    async def getmany(self, *partitions: TopicPartition, timeout_ms: float = 0, max_records: int | None = None) -> dict[TopicPartition, list[ConsumerRecord]]:
        self._check_poll(partitions)
        if max_records is not None and (not isinstance(max_records, int) or max_records < 1):
            raise ValueError("`max_records` must be a positive Integer")
        deadline = time.monotonic() + timeout_ms / 1000
        await asyncio.sleep(0)
        try:
            while self._closed or not (runs := self._native.take_many(max_records or self._given["max_poll_records"] or 2**31)):
                if self._closed or not await run(self._native.has_records(max(0, deadline - time.monotonic()))):
                    return {}
        except KafkaError as error:
            if self._closed:
                return {}
            raise translate(error, errors.ConsumerStoppedError) from error
        self._deserialize(runs)
        records: dict[TopicPartition, list[ConsumerRecord]] = {}
        for it in runs:
            records.setdefault(TopicPartition(it[0].topic, it[0].partition), []).extend(it)
        return records

    def __aiter__(self) -> Self:
        self._check_poll(())
        return self

    async def __anext__(self) -> ConsumerRecord:
        self._count += 1
        try:
            # This is the usual case of `getone`, without a second coroutine.
            if self._count % _RECORDS_PER_YIELD and not (self._closed or self._deserializers) and (record := self._native.take_one()) is not None:
                return record
            self._count -= 1
            return await self.getone()
        except errors.ConsumerStoppedError:
            raise StopAsyncIteration from None
        except KafkaError as error:
            raise translate(error, errors.ConsumerStoppedError) from error

    def subscribe(self, topics: Iterable[str] = (), pattern: str | re.Pattern[str] | None = None, listener: ConsumerRebalanceListener | None = None) -> None:
        if bool(topics) == bool(pattern):
            raise TypeError("You should provide either `topics` or `pattern`")
        if listener is not None and not isinstance(listener, ConsumerRebalanceListener):
            raise TypeError("listener should be an instance of ConsumerRebalanceListener")
        if topics and not isinstance(topics, tuple | set | list):
            raise TypeError("Topics should be list of strings")
        if self._is_manual:
            raise errors.IllegalStateError("Subscription to topics, partitions and pattern are mutually exclusive")
        self._topics, self._pattern, self._listener = frozenset(topics), pattern and _prefix_pattern(pattern) or None, listener
        self._apply()

    def assign(self, partitions: Iterable[TopicPartition]) -> None:
        if self._topics or self._pattern:
            raise errors.IllegalStateError("Subscription to topics, partitions and pattern are mutually exclusive")
        self._is_manual, self._assigned = True, set(partitions)
        self._paused &= self._assigned
        self._apply()

    def unsubscribe(self) -> None:
        self._topics, self._pattern, self._listener, self._is_manual = frozenset(), None, None, False
        self._assigned, self._paused = set(), set()
        if self._consumer is not None:
            with _translating:
                self._consumer.unsubscribe()

    def subscription(self) -> frozenset[str]:
        if self._is_manual:
            return frozenset(it.topic for it in self._assigned)
        return frozenset(self._consumer.subscription()) if self._pattern and self._consumer else self._topics

    def assignment(self) -> frozenset[TopicPartition]:
        return frozenset(self._assigned)

    async def commit(self, offsets: Mapping[TopicPartition, Any] | None = None) -> None:
        self._check_group()
        self._check_assigned(offsets or ())
        with _translating:
            await self._started().commit(offsets)

    async def committed(self, partition: TopicPartition) -> int | None:
        self._check_group()
        with _translating:
            found = await self._started().committed(partition)
        return None if found is None else found.offset

    async def position(self, partition: TopicPartition) -> int:
        self._check_assigned([partition])
        with _translating:
            return await self._started().position(partition)

    def highwater(self, partition: TopicPartition) -> int | None:
        if self._given["isolation_level"] == "read_committed":
            raise NotImplementedError("with read_committed, Ottla tracks only last_stable_offset")
        return self._end(partition)

    def last_stable_offset(self, partition: TopicPartition) -> int | None:
        if self._given["isolation_level"] != "read_committed":
            raise NotImplementedError("with read_uncommitted, Ottla tracks only highwater")
        return self._end(partition)

    def last_poll_timestamp(self, partition: TopicPartition) -> int:
        raise NotImplementedError("Ottla does not track when a partition was last fetched")

    def seek(self, partition: TopicPartition, offset: int) -> None:
        if not isinstance(offset, int) or offset < 0:
            raise ValueError("Offset must be a positive integer")
        with _translating:
            self._started().seek(partition, offset)

    async def seek_to_beginning(self, *partitions: TopicPartition) -> bool:
        return await self._seek_all(partitions, "earliest")

    async def seek_to_end(self, *partitions: TopicPartition) -> bool:
        return await self._seek_all(partitions, "latest")

    async def seek_to_committed(self, *partitions: TopicPartition) -> dict[TopicPartition, int | None]:
        self._check_assigned(partitions)
        offsets = {it: await self.committed(it) for it in partitions or self.assignment()}
        for partition, offset in offsets.items():
            if offset is not None:
                self.seek(partition, offset)
        return offsets

    def pause(self, *partitions: TopicPartition) -> None:
        self._check_assigned(partitions)
        with _translating:
            self._started().pause(partitions)
        self._paused.update(partitions)

    def resume(self, *partitions: TopicPartition) -> None:
        self._check_assigned(partitions)
        with _translating:
            self._started().resume(partitions)
        self._paused.difference_update(partitions)

    def paused(self) -> set[TopicPartition]:
        return set(self._paused)

    async def topics(self) -> set[str]:
        return {it["name"] for it in await self._ask("list_topics")}

    def partitions_for_topic(self, topic: str) -> set[int] | None:
        if self._group_id is not None or self._is_manual:
            raise NotImplementedError("Ottla does not cache the partitions of other members: use the producer's partitions_for, or the admin client")
        return {it.partition for it in self._assigned if it.topic == topic} or None

    async def beginning_offsets(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
        return {key: it.offset for key, it in (await self._offsets(dict.fromkeys(partitions, "earliest"))).items()}

    async def end_offsets(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
        return {key: it.offset for key, it in (await self._offsets(dict.fromkeys(partitions, "latest"))).items()}

    async def offsets_for_times(self, timestamps: Mapping[TopicPartition, int]) -> dict[TopicPartition, OffsetAndTimestamp | None]:
        if any(it < 0 for it in timestamps.values()):
            raise ValueError("The target time cannot be negative.")
        found = await self._offsets({key: {"timestamp": int(it)} for key, it in timestamps.items()})
        return {key: None if it.offset < 0 else it for key, it in found.items()}

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        await self.stop()

    def _started(self) -> aio.Consumer[bytes, bytes]:
        if self._consumer is None:
            raise errors.IllegalOperation("the consumer has not been started: await start() first")
        return self._consumer

    def _check_poll(self, partitions: Iterable[TopicPartition]) -> None:
        if self._closed:
            raise errors.ConsumerStoppedError()
        self._started()
        if partitions and not self._assigned - self._paused <= set(partitions):
            raise NotImplementedError("Ottla cannot poll only some of the assigned partitions: pause the others")

    def _check_group(self) -> None:
        if self._group_id is None:
            raise errors.IllegalOperation("Requires group_id")

    def _check_assigned(self, partitions: Iterable[TopicPartition]) -> None:
        for partition in set(partitions) - self._assigned:
            raise errors.IllegalStateError(f"Partition {partition} is not assigned")

    def _apply(self) -> None:
        """Passes the subscription or the assignment on, once the consumer has started."""
        if self._consumer is not None:
            with _translating:
                if self._is_manual:
                    self._consumer.assign(self._assigned)
                elif self._pattern is not None:
                    self._consumer.subscribe_pattern(self._pattern)
                elif self._topics:
                    self._consumer.subscribe(self._topics)

    async def _wait_for_assignment(self) -> None:
        consumer = self._started()
        if self._given["auto_offset_reset"] != "none":
            await consumer.ready(math.inf if self._group_id is not None else self._given["request_timeout_ms"] / 1000)
        if (self._topics or self._pattern) and (self._group_id is not None or consumer.assignment()):
            await self._has_joined.wait()

    async def _rebalance(self) -> None:
        """Each generation of a group has one revocation and then one assignment, even if they are empty."""
        has_revoked = False
        with contextlib.suppress(KafkaError):  # The polls report that the consumer is closed or fenced.
            while True:
                name, changed = await run(self._native.next_rebalance())
                partitions = {TopicPartition(*it) for it in changed}
                if name != "on_assigned":
                    if name == "on_revoked":
                        await self._commit_automatically()
                    await self._notify("on_partitions_revoked", partitions)
                    self._assigned, self._paused = self._assigned - partitions, self._paused - partitions
                else:
                    if not has_revoked:
                        await self._notify("on_partitions_revoked", set())
                    self._assigned |= partitions
                    await self._notify("on_partitions_assigned", set(self._assigned))
                    self._has_joined.set()
                has_revoked = name != "on_assigned"
                self._native.end_rebalance()
        self._has_joined.set()

    async def _notify(self, method: str, partitions: set[TopicPartition]) -> None:
        if self._listener is not None and self._group_id is not None and not self._closed:
            try:
                if inspect.isawaitable(result := getattr(self._listener, method)(partitions)):
                    await result
            except Exception:
                _log.exception("the listener of group %s has failed in %s", self._group_id, method)

    async def _commit_automatically(self) -> None:
        if self._group_id is not None and self._given["enable_auto_commit"]:
            try:
                await self._started().commit()
            except KafkaError as error:
                _log.error("an automatic commit has failed: %s", error)

    def _deserialize(self, runs: list[list[ConsumerRecord]]) -> None:
        try:
            for field, deserialize in self._deserializers:
                for record in (it for records in runs for it in records):
                    setattr(record, field, deserialize(getattr(record, field)))
        except BaseException:
            # The application has not got these records, so they must not be committed.
            for first, *_ in reversed(runs):
                self._started().seek((first.topic, first.partition), first.offset)
            raise

    def _end(self, partition: TopicPartition) -> int | None:
        assert partition in self._assigned, "Partition is not assigned"
        found = (it for it in self._started().status().partitions if (it.topic, it.partition) == partition)
        return next((it.position + it.lag for it in found if it.position is not None and it.lag is not None), None)

    async def _seek_all(self, partitions: Iterable[TopicPartition], to: Start) -> bool:
        self._check_assigned(partitions)
        chosen = partitions or self.assignment()
        with _translating:
            for partition in chosen:
                self._started().seek(partition, to)
        for partition in chosen:
            await self.position(partition)
        return True

    async def _ask(self, operation: str, **fields: object) -> Any:
        with _translating:
            running = _operations.plain(operation)(self._started()._admin(), **fields)
            return running.parse(await run(running.call))

    async def _offsets(self, places: Mapping[TopicPartition, object]) -> dict[TopicPartition, OffsetAndTimestamp]:
        at = [({"topic": topic, "partition": index}, place) for (topic, index), place in places.items()]
        entries = await self._ask("list_partition_offsets", at=at, read_committed=self._given["isolation_level"] == "read_committed")
        for failure in (it["error"] for it in entries if "error" in it):
            error = KafkaError(failure["message"])
            error.kind, error.code = "kafka", failure["code"]
            raise translate(error, errors.ConsumerStoppedError)
        return {TopicPartition(**it["key"]): OffsetAndTimestamp(**it["value"]) for it in entries}


def _prefix_pattern(pattern: str | re.Pattern[str]) -> str:
    """aiokafka matches the start of a name, and Ottla all of it."""
    try:
        compiled = re.compile(pattern)
    except re.error as error:
        raise ValueError(f"{pattern!r} is not a valid pattern: {error}") from error
    if compiled.flags & re.VERBOSE:
        raise NotImplementedError("Ottla does not support verbose patterns")
    return f"(?{'i' if compiled.flags & re.IGNORECASE else ''}:{compiled.pattern}).*"
