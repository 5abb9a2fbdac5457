"""`AIOKafkaProducer`."""

import asyncio
import contextlib
import itertools
import math
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Self

from aiokafka import errors
from aiokafka.partitioner import DefaultPartitioner
from aiokafka.producer.message_accumulator import BatchBuilder
from aiokafka.producer.producer import _missing
from aiokafka.structs import RecordMetadata, TopicPartition

from ottla import _operations, aio
from ottla._event_loop import run
from ottla._ottla import Delivery, KafkaError, Reports
from ottla.compat import _settings
from ottla.compat._errors import Translating, translate

_DEFAULTS = {
    "client_id": None,
    "acks": _missing,
    "key_serializer": None,
    "value_serializer": None,
    "compression_type": None,
    "max_batch_size": 16_384,
    "partitioner": DefaultPartitioner(),
    "max_request_size": 1_048_576,
    "linger_ms": 0,
    "enable_idempotence": False,
    "transactional_id": None,
    "transaction_timeout_ms": 60_000,
    "metrics_collector": None,
}
_RECORDS_PER_YIELD = 256
_translating = Translating(errors.ProducerClosed)
_numbers = itertools.count(1)

Headers = Sequence[tuple[str, bytes | None]]


class _Batch(BatchBuilder):
    """aiokafka's builder decides when the batch is full. This one also retains the records."""

    def __init__(self, size: int, serializers: tuple[Any, Any]) -> None:
        super().__init__(size, 0)
        self.records: list[tuple[bytes | None, bytes | None, Headers, int | None]] = []
        self._serializers = serializers

    def append(self, *, timestamp: int | None, key: Any, value: Any, headers: Headers | None = ()) -> Any:
        key, value = (it if serialize is None else serialize(it) for serialize, it in zip(self._serializers, (key, value)))
        metadata = super().append(timestamp=timestamp, key=key, value=value, headers=list(headers or ()))
        if metadata is not None:
            self.records.append((value, key, list(headers or ()), metadata.timestamp))
        return metadata


class AIOKafkaProducer:
    """aiokafka's producer, with its arguments and defaults."""

    def __init__(self, **arguments: Any) -> None:
        given = _settings.with_defaults("AIOKafkaProducer", arguments, _DEFAULTS)
        if given["metrics_collector"] is not None:
            raise NotImplementedError("Ottla does not support metrics_collector")
        is_idempotent, acks = given["enable_idempotence"] or given["transactional_id"] is not None, given["acks"]
        if acks not in (0, 1, -1, "all", _missing):
            raise ValueError("Invalid ACKS parameter")
        if is_idempotent and acks in (0, 1):
            raise ValueError(f"acks={acks} not supported if enable_idempotence=True")
        if given["compression_type"] not in ("gzip", "snappy", "lz4", "zstd", None):
            raise ValueError("Invalid compression type!")
        given["client_id"] = given["client_id"] or f"aiokafka-producer-{next(_numbers)}"
        self._settings = _settings.native(given, {
            "acks": ("all" if is_idempotent else 1) if acks is _missing else acks,
            "enable.idempotence": bool(is_idempotent),
            "compression.type": given["compression_type"],
            "batch.size": given["max_batch_size"],
            "max.request.size": given["max_request_size"],
            "linger.ms": given["linger_ms"],
            "delivery.timeout.ms": 0 if is_idempotent else given["request_timeout_ms"],
            "sticky.partitioning.linger.ms": 0,
            "transactional.id": given["transactional_id"],
            "transaction.timeout.ms": given["transaction_timeout_ms"],
        })
        self._given = given
        self._key_serializer, self._value_serializer = given["key_serializer"], given["value_serializer"]
        self._partitioner = None if type(given["partitioner"]) is DefaultPartitioner else given["partitioner"]
        self._is_transactional = given["transactional_id"] is not None
        self._transaction: aio.Transaction | None = None
        self._partitions: dict[str, tuple[float, list[int], list[int]]] = {}
        """For a custom partitioner: when each topic's entry expires, its partitions, and those with a leader."""
        self._waiting = asyncio.Lock()
        """Keeps the order of the sends that wait for that."""
        self._producer: aio.Producer | None = None
        self._closed = False
        self._count = 0

    async def start(self) -> None:
        with _translating:
            producer = aio.Producer(self._settings)
            try:
                await run(producer._connected(self._given["request_timeout_ms"] / 1000))
            except BaseException:
                await producer.close(0)
                raise
        self._producer, self._loop = producer, asyncio.get_running_loop()
        self._reports: Reports[tuple[asyncio.Future[RecordMetadata], str, int]] = producer._new_reports()
        self._reporter = asyncio.create_task(self._report())

    async def flush(self) -> None:
        """Like aiokafka, it leaves failures to the futures of their records."""
        if self._producer is not None:
            async with self._waiting:
                await run(self._reports.flushed(math.inf))
            self._settle()

    async def stop(self) -> None:
        if not self._closed:
            self._closed = True
            if self._producer is not None:
                await self.flush()
                with _translating:
                    try:
                        await self._producer.close()
                    finally:
                        await self._reporter

    async def partitions_for(self, topic: str) -> set[int]:
        with _translating:
            return set(range(await self._started().partition_count(topic)))

    async def send(
        self, topic: str, value: Any = None, key: Any = None, partition: int | None = None, timestamp_ms: int | None = None, headers: Headers | None = None
    ) -> "asyncio.Future[RecordMetadata]":
        assert not (value is None and key is None), "Need at least one: key or value"
        producer = self._producer
        if producer is None or self._closed or self._is_transactional:
            producer = self._sender()
        if self._key_serializer is not None:
            key = self._key_serializer(key)
        if self._value_serializer is not None:
            value = self._value_serializer(value)
        if type(value) is str or type(key) is str:
            raise TypeError("a key or a value must be bytes, not str: encode it, or set a serializer")
        if timestamp_ms is None:
            timestamp_ms = time.time_ns() // 1_000_000
        if self._partitioner is not None and partition is None:
            partition = await self._choose_partition(topic, key)
        record = topic, value, key, headers, timestamp_ms, partition
        try:
            delivery = producer._send_directly(record, False)
        except KafkaError as error:
            if error.kind != "full":
                raise translate(error, errors.ProducerClosed) from error
            with _translating:
                delivery = await producer._send_serialized(*record)
        future: asyncio.Future[RecordMetadata] = asyncio.Future(loop=self._loop)
        self._reports.add(delivery, (future, topic, timestamp_ms))
        self._count += 1
        if self._count % _RECORDS_PER_YIELD == 0:
            await asyncio.sleep(0)
        return future

    async def send_and_wait(
        self, topic: str, value: Any = None, key: Any = None, partition: int | None = None, timestamp_ms: int | None = None, headers: Headers | None = None
    ) -> RecordMetadata:
        return await (await self.send(topic, value, key, partition, timestamp_ms, headers))

    def create_batch(self) -> BatchBuilder:
        return _Batch(self._given["max_batch_size"], (self._key_serializer, self._value_serializer))

    async def send_batch(self, batch: BatchBuilder, topic: str, *, partition: int | None) -> "asyncio.Future[RecordMetadata | None]":
        producer = self._sender()
        if not isinstance(batch, _Batch):
            raise TypeError("the batch must come from create_batch")
        batch.close()
        if partition is None:
            partition = await self._choose_partition(topic, None)
        futures = []
        with _translating:
            # All records take their places in the order before any of them waits.
            sends = [producer._send_serialized(topic, *record, partition) for record in batch.records]
            for accepted, record in zip(sends, batch.records):
                delivery: Delivery = await accepted
                futures.append(self._loop.create_future())
                self._reports.add(delivery, (futures[-1], topic, record[3] or -1))

        async def first() -> RecordMetadata | None:
            return next(iter(await asyncio.gather(*futures)), None)

        return asyncio.ensure_future(first())

    async def begin_transaction(self) -> None:
        self._check_transactional()
        with _translating:
            self._transaction = await self._started().transaction().begin()

    async def commit_transaction(self) -> None:
        transaction = self._open_transaction()
        self._transaction = None
        with _translating:
            is_committed = await asyncio.shield(transaction.commit())
        self._settle()
        if not is_committed:
            raise errors.CommitFailedError("the transaction was aborted, because the group has rebalanced")

    async def abort_transaction(self) -> None:
        self._check_transactional()
        # A commit that has failed has already aborted the transaction.
        transaction, self._transaction = self._transaction, None
        if transaction is not None:
            # aiokafka delivers the records first, so that their futures succeed.
            await self.flush()
            with _translating:
                await asyncio.shield(transaction.abort())

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        await self.begin_transaction()
        try:
            yield
        except BaseException:
            await self.abort_transaction()
            raise
        await self.commit_transaction()

    async def send_offsets_to_transaction(self, offsets: Mapping[TopicPartition, Any], group_id: str) -> None:
        with _translating:
            self._open_transaction().send_offsets(offsets, group=group_id)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        await self.stop()

    def _started(self) -> aio.Producer:
        if self._closed:
            raise errors.ProducerClosed()
        if self._producer is None:
            raise errors.IllegalOperation("the producer has not been started: await start() first")
        return self._producer

    def _sender(self) -> aio.Producer:
        if self._is_transactional and self._transaction is None:
            raise errors.IllegalOperation("Can't send messages while not in transaction")
        return self._started()

    def _check_transactional(self) -> None:
        if not self._is_transactional:
            raise errors.IllegalOperation("You need to configure transaction_id to use transactions")

    def _open_transaction(self) -> aio.Transaction:
        self._check_transactional()
        if self._transaction is None:
            raise errors.IllegalOperation("Not in the middle of a transaction")
        return self._transaction

    async def _choose_partition(self, topic: str, key: bytes | None) -> int:
        async with self._waiting:
            if topic not in self._partitions or self._partitions[topic][0] < time.monotonic():
                with _translating:
                    # This creates the topic if the broker allows that.
                    count = await self._started().partition_count(topic)
                    running = _operations.describe_topic(self._started()._admin(), topic)
                    led = [it.partition for it in running.parse(await run(running.call)).partitions if it.leader is not None]
                self._partitions[topic] = time.monotonic() + self._given["metadata_max_age_ms"] / 1000, list(range(count)), led
        _, partitions, available = self._partitions[topic]
        chosen: int = self._given["partitioner"](key, partitions, available)
        return chosen

    async def _report(self) -> None:
        while await run(self._reports.ready()):
            self._settle()

    def _settle(self) -> None:
        place, new = TopicPartition("", -1), tuple.__new__
        for (future, topic, timestamp), error, partition, offset in self._reports.take():
            if future.cancelled():
                continue
            if error is not None:
                future.set_exception(translate(error, errors.ProducerClosed))
                continue
            if place[1] != partition or place[0] != topic:
                place = TopicPartition(topic, partition)
            # This skips the constructor of the named tuple, which takes as long as all the rest.
            future.set_result(new(RecordMetadata, (topic, partition, place, offset, timestamp, 0, None)))
