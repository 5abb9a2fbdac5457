"""In `process`, a slow key, a hung handler or a failing dependency harms nothing else."""

import asyncio
import contextlib
import os
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import ottla
from ottla import aio

pytestmark = pytest.mark.kafka(topics={"t": 1, "wide": 9, "dead": 1})

T0 = ("t", 0)
both = pytest.mark.parametrize("style", ["threads", "asyncio"])


@pytest.fixture
def hang() -> Iterator[Callable[[], object]]:
    """A function that returns when the test has ended."""
    ended = threading.Event()
    yield ended.wait
    ended.set()


def fill(kafka: ottla.Broker, keys: Any, topic: str = "t", partition: int = 0, value: Any = "v", **settings: Any) -> None:
    with ottla.Producer(kafka, **settings) as producer:
        for key in keys:
            producer.send(topic, value, key=str(key), partition=partition)


def committed(kafka: ottla.Broker) -> int:
    with ottla.Admin(kafka) as admin:
        return sum(it.offset for it in admin.list_group_offsets("g"))


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.01)


def process(kafka: ottla.Broker, style: str, handler: Any, settings: Any = None, **options: Any) -> None:
    """Runs a blocking `handler(consumer, record)`, with either kind of consumer. In asyncio, the result "hang" makes its task hang."""
    settings = {"group": "g", "assign": [T0], **(settings or {})}

    async def run() -> None:
        async def handle(record: Any) -> Any:
            result = handler(consumer, record)
            return await asyncio.Event().wait() if result == "hang" else result

        async with aio.Consumer(kafka, **settings) as consumer:
            await consumer.process(handle, **options)

    if style == "asyncio":
        return asyncio.run(asyncio.wait_for(run(), 60))
    with ottla.Consumer(kafka, **settings) as consumer:
        consumer.process(lambda record: handler(consumer, record), **options)


@contextlib.contextmanager
def in_background(consumer: ottla.Consumer, handler: Any, **options: Any) -> Iterator[None]:
    def run() -> None:
        with contextlib.suppress(ottla.KafkaError):  # `close` ends it.
            consumer.process(handler, **options)

    threading.Thread(target=run, daemon=True).start()
    with consumer:
        yield


def test_backlog_of_slow_partitions_does_not_starve_another(kafka: ottla.Broker, hang: Any) -> None:
    for partition in range(8):
        fill(kafka, ["slow"] * 200, "wide", partition, bytes(1000), batch_size=50_000)
    seen = set[int]()

    def handle(record: Any) -> None:
        seen.add(record.partition)
        if record.key == b"slow":
            hang()

    consumer = ottla.Consumer(kafka, topics=["wide"], buffer_memory=200_000)
    with in_background(consumer, handle):
        until("all slow partitions", lambda: len(seen) == 8)
        fill(kafka, ["urgent"], "wide", 8)
        until("the other partition", lambda: 8 in seen)


def test_backlog_of_a_slow_key_does_not_stop_the_other_keys_of_its_partition(kafka: ottla.Broker, hang: Any) -> None:
    fill(kafka, ["slow"] * 300 + ["other"])
    reached = threading.Event()
    with in_background(ottla.Consumer(kafka, assign=[T0]), lambda it: hang() if it.key == b"slow" else reached.set(), drain_timeout=0):
        assert reached.wait(60)


def test_hung_handler_keeps_the_consumer_in_its_group_and_shows_in_the_status(kafka: ottla.Broker, hang: Any) -> None:
    fill(kafka, ["stuck"] * 100, "wide")
    seen = list[int]()
    consumer = ottla.Consumer(kafka, group="g", topics=["wide"], max_poll_interval_ms=500, fetch_max_wait_ms=50)
    with in_background(consumer, lambda it: seen.append(it.partition) or it.partition or hang()):
        until("the first handler", lambda: seen)
        time.sleep(1)  # Twice max.poll.interval.ms passes without other work.
        fill(kafka, ["other"], "wide", 1)
        until("the other partition", lambda: 1 in seen)
        stuck = (100, "offset 0 is not done, and commits cannot pass it")
        until("the status", lambda: stuck in [(it.lag, it.waiting) for it in consumer.status().partitions])


def test_process_raises_if_all_handlers_hang(kafka: ottla.Broker) -> None:
    fill(kafka, "a" * 20)
    with pytest.raises(ottla.KafkaError, match="no handler has ended"):
        process(kafka, "asyncio", lambda *_: "hang", {"assign": None, "topics": ["t"], "max_poll_interval_ms": 300}, concurrency=1, order="none")


@both
def test_stop_does_not_wait_forever_for_a_hung_handler(kafka: ottla.Broker, style: str, hang: Any) -> None:
    fill(kafka, "aa")

    def handle(consumer: Any, record: Any) -> Any:
        if record.offset == 1:
            consumer.stop()
            return "hang" if style == "asyncio" else hang()

    process(kafka, style, handle, {"max_poll_interval_ms": 50}, drain_timeout=0)
    assert committed(kafka) == 1


@both
def test_handler_that_times_out_has_failed(kafka: ottla.Broker, style: str, hang: Any) -> None:
    fill(kafka, "a")
    consumers, letters = list[Any](), list[Exception]()

    def handle(consumer: Any, _: Any) -> Any:
        consumers.append(consumer)
        return "hang" if style == "asyncio" else hang()

    def give_up(_: Any, error: Exception) -> None:
        until("both attempts", lambda: len(consumers) == 2)
        letters.append(error)
        consumers[0].stop()

    process(kafka, style, handle, timeout=0.05, retries=1, backoff=0, dead_letter=give_up)
    assert [type(it) for it in letters] == [TimeoutError] and committed(kafka) == 1


def test_paused_partition_starts_no_more_handlers(kafka: ottla.Broker) -> None:
    fill(kafka, "a" * 5, "wide")
    seen = list[int]()

    def handle(record: Any) -> None:
        seen.append(record.partition)
        if len(seen) == 1:
            consumer.pause([("wide", 0)])
            fill(kafka, "b", "wide", 1)
        elif record.partition == 1:
            consumer.resume([("wide", 0)])
        if len(seen) == 6:
            consumer.stop()

    with ottla.Consumer(kafka, topics=["wide"]) as consumer:
        consumer.process(handle, concurrency=1)
    assert seen == [0, 1, 0, 0, 0, 0]


@both
def test_registry_outage_makes_no_dead_letter(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "a", value=bytes([0, 0, 0, 0, 1, 0]))
    # The broker's own port speaks no HTTP.
    registry = ottla.SchemaRegistry(f"http://{kafka.bootstrap}", max_retries=0)
    settings = {"group": "g", "assign": [T0], "value_deserializer": registry.deserializer()}

    def stop_after_failures(consumer: Any) -> None:
        until("a second attempt", lambda: consumer.metrics()["handler_failures"] >= 2 or consumer.metrics()["records_processed"])
        consumer.stop()

    async def run() -> None:
        async with aio.Consumer(kafka, **settings) as consumer:
            await asyncio.gather(consumer.process(lambda it: it.value, **options), asyncio.to_thread(stop_after_failures, consumer))

    options: Any = {"dead_letter": "dead", "backoff": 0.01, "drain_timeout": 0}
    if style == "asyncio":
        asyncio.run(run())
    else:
        with ottla.Consumer(kafka, **settings) as consumer:
            threading.Thread(target=stop_after_failures, args=[consumer]).start()
            consumer.process(lambda it: it.value, **options)
    assert (kafka.records("dead"), committed(kafka)) == ([], 0)


def test_temporary_failure_in_a_handler_uses_up_no_retries(kafka: ottla.Broker) -> None:
    fill(kafka, "a")
    attempts = Counter[int]()

    class Unavailable(Exception):
        recovery = "retry"

    def handle(consumer: Any, record: Any) -> None:
        attempts[record.offset] += 1
        if attempts[record.offset] < 4:
            raise LookupError("no customer") from Unavailable()
        consumer.stop()

    process(kafka, "threads", handle, backoff=0, dead_letter=lambda *_: 1 / 0)
    assert committed(kafka) == 1


def test_awaiting_a_cancelled_future_is_a_failed_attempt(kafka: ottla.Broker) -> None:
    fill(kafka, "a")

    async def handle(_: Any) -> None:
        shared = asyncio.get_running_loop().create_future()
        shared.cancel()
        await shared

    async def run() -> None:
        async with aio.Consumer(kafka, group="g", assign=[T0]) as consumer:
            with pytest.raises(RuntimeError, match="was cancelled"):
                await consumer.process(handle)
            await consumer.process(handle, dead_letter=lambda *_: consumer.stop())

    asyncio.run(run())
    assert committed(kafka) == 1


@pytest.mark.parametrize("source", [{"pattern": "t|de.*"}, {"topics": ["t", "dead"]}])
def test_dead_letter_topic_that_the_consumer_reads_is_rejected(kafka: ottla.Broker, source: Any) -> None:
    with ottla.Consumer(kafka, group="g", **source) as consumer:
        consumer.stop()
        with pytest.raises(ottla.KafkaError, match="its own dead-letter topic"):
            consumer.process(print, dead_letter="dead")


@both
def test_large_compressed_record_becomes_a_dead_letter(kafka: ottla.Broker, style: str) -> None:
    # The repeats are too far apart for gzip.
    value = os.urandom(100_000) * 12
    fill(kafka, "a", value=value, compression_type="zstd", max_request_size=2_000_000)
    process(kafka, style, lambda consumer, _: consumer.stop() or 1 / 0, dead_letter="dead")
    assert [it.value for it in kafka.records("dead")] == [value]


@both
def test_record_is_not_done_until_all_returned_deliveries_succeed(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "a")
    kafka.refuse("Produce", "TOPIC_AUTHORIZATION_FAILED", topic="dead")

    def handler(consumer: Any, producer: Any) -> Any:
        return lambda _: consumer.stop() or [producer.send(topic, "v") for topic in ("wide", "dead", "dead")]

    async def run() -> None:
        async with aio.Consumer(kafka, group="g", assign=[T0]) as consumer, aio.Producer(kafka) as producer:
            await consumer.process(handler(consumer, producer))

    with pytest.raises(ottla.KafkaError, match="TOPIC_AUTHORIZATION_FAILED"):
        if style == "asyncio":
            asyncio.run(run())
        else:
            with ottla.Consumer(kafka, group="g", assign=[T0]) as consumer, ottla.Producer(kafka) as producer:
                consumer.process(handler(consumer, producer))
    assert committed(kafka) == 0
