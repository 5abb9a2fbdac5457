"""Marks and `process`: whatever the handlers do, no commit passes a record that is not done."""

import asyncio
import os
import random
import subprocess
import sys
import threading
from collections import Counter
from typing import Any

import pytest

import ottla

pytestmark = pytest.mark.kafka(topics={"t": 1, "four": 4, "dead": 1})

T0 = ("t", 0)


def fill(kafka: ottla.Broker, topic: str, keys: Any) -> None:
    with ottla.Producer(kafka) as producer:
        for number, key in enumerate(keys):
            producer.send(topic, str(number), key=str(key))


def committed(kafka: ottla.Broker) -> list[int]:
    with ottla.Admin(kafka) as admin:
        return [it.offset for it in admin.list_group_offsets("g")]


def process(kafka: ottla.Broker, style: str, handler: Any, **options: Any) -> None:
    """Runs a blocking `handler(consumer, record)` for the topic t, with either kind of consumer."""
    async def run() -> None:
        async with ottla.aio.Consumer(kafka, group="g", topics=["t"]) as consumer:
            await consumer.process(lambda record: asyncio.to_thread(handler, consumer, record), **options)

    if style == "asyncio":
        return asyncio.run(run())
    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer:
        consumer.process(lambda record: handler(consumer, record), **options)


both = pytest.mark.parametrize("style", ["threads", "asyncio"])


def test_commits_stop_at_the_first_record_that_is_not_marked(kafka: ottla.Broker) -> None:
    fill(kafka, "t", range(5))
    with ottla.Consumer(kafka, group="g", topics=["t"], enable_auto_offset_store=False) as consumer:
        records = [next(consumer) for _ in range(5)]
        for offset, expected in (1, 0), (0, 2), (4, 2), (2, 3):
            consumer.mark_done(records[offset])
            consumer.commit()
            assert committed(kafka) == [expected]
    assert committed(kafka) == [3]
    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer, pytest.raises(ottla.KafkaError, match="enable.auto.offset.store=false"):
        consumer.mark_done(next(consumer))


@both
def test_handlers_run_at_once_and_keep_the_order_of_each_key(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "t", "abc" * 20)
    together, seen, running = threading.Barrier(3), list[Any](), set[bytes]()

    def handle(consumer: Any, record: Any) -> None:
        assert record.key not in running
        running.add(record.key)
        together.wait(30)
        seen.append((record.key, record.offset))
        running.remove(record.key)
        if len(seen) == 60:
            consumer.stop()

    process(kafka, style, handle, concurrency=5)
    assert sorted(seen, key=lambda it: it[0]) == sorted(seen) and len(seen) == 60
    assert committed(kafka) == [60]


@both
def test_failure_drains_raises_and_is_not_committed(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "t", "abcb" + "d" * 50)
    attempts = Counter[int]()

    def handle(_: Any, record: Any) -> None:
        attempts[record.offset] += 1
        if record.offset == 1:
            raise LookupError("no such customer")

    with pytest.raises(LookupError, match="no such customer") as raised:
        process(kafka, style, handle, retries=2, backoff=0.01)
    assert raised.value.__notes__ == ["while processing t-0 at offset 1"]
    assert (attempts[1], attempts[3], committed(kafka)) == (3, 0, [1])


@both
def test_record_without_retries_left_becomes_a_dead_letter(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "t", "aaa")

    def handle(consumer: Any, record: Any) -> None:
        if record.offset == 1:
            raise ValueError("bad")
        if record.offset == 2:
            consumer.stop()

    process(kafka, style, handle, retries=1, backoff=0, dead_letter="dead")
    (letter,) = kafka.records("dead")
    fields = {"topic": b"t", "partition": b"0", "offset": b"1", "group": b"g", "delivery.count": b"2", "message": b"ValueError: bad"}
    assert (letter.key, letter.value, letter.headers) == (b"a", b"1", [(f"__dlq.errors.{name}", it) for name, it in fields.items()])
    assert committed(kafka) == [3]


@both
def test_record_whose_dead_letter_fails_is_not_committed(kafka: ottla.Broker, style: str) -> None:
    fill(kafka, "t", "aaa")
    kafka.refuse("Produce", "TOPIC_AUTHORIZATION_FAILED", topic="dead")
    with pytest.raises(ottla.KafkaError, match="TOPIC_AUTHORIZATION_FAILED"):
        process(kafka, style, lambda _, record: 1 / (1 - record.offset), dead_letter="dead")
    assert committed(kafka) == [1]


@both
@pytest.mark.parametrize("sender", ["handler", "dead_letter"])
def test_record_is_not_done_until_a_returned_delivery_succeeds(kafka: ottla.Broker, style: str, sender: str) -> None:
    fill(kafka, "t", "a")
    kafka.refuse("Produce", "TOPIC_AUTHORIZATION_FAILED", topic="dead")

    def functions(consumer: Any, producer: Any) -> Any:
        def send(record: Any, *_: Any) -> Any:
            consumer.stop()
            return producer.send("dead", record.value)

        return {"handler": lambda _: 1 / 0, sender: send}

    async def run() -> None:
        async with ottla.aio.Consumer(kafka, group="g", topics=["t"]) as consumer, ottla.aio.Producer(kafka) as producer:
            await consumer.process(**functions(consumer, producer))

    with pytest.raises(ottla.KafkaError, match="TOPIC_AUTHORIZATION_FAILED"):
        if style == "asyncio":
            asyncio.run(run())
        else:
            with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer, ottla.Producer(kafka) as producer:
                consumer.process(**functions(consumer, producer))
    assert committed(kafka) in ([], [0])


def test_generator_function_is_rejected_as_a_handler(kafka: ottla.Broker) -> None:
    def handle(record: Any) -> Any:
        yield record

    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer, pytest.raises(TypeError, match="generator function"):
        consumer.process(handle)


def test_coroutine_handler_of_a_blocking_consumer_finishes_nothing(kafka: ottla.Broker) -> None:
    fill(kafka, "t", "a")
    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer:
        with pytest.raises(TypeError, match="use ottla.aio.Consumer"):
            consumer.process(lambda _: asyncio.sleep(0), dead_letter="dead")
        assert next(consumer).offset == 0
        with pytest.raises(ValueError, match="concurrency"):
            consumer.process(print, concurrency=0)


def test_stuck_handler_holds_the_commit_and_cancelling_skips_nothing(kafka: ottla.Broker) -> None:
    fill(kafka, "t", range(100))

    async def run() -> None:
        others, done = asyncio.Event(), set[int]()

        async def handle(record: Any) -> None:
            if record.offset == 10:
                await asyncio.Event().wait()
            done.add(record.offset)
            if len(done) == 99:
                others.set()

        async with ottla.aio.Consumer(kafka, group="g", topics=["t"]) as consumer:
            task = asyncio.create_task(consumer.process(handle, drain_timeout=0))
            await others.wait()
            await consumer.commit()
            assert await consumer.committed(T0) == (10, "")
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert (await anext(consumer)).offset == 10

    asyncio.run(asyncio.wait_for(run(), 30))
    assert committed(kafka) == [10]


def test_blocked_key_bounds_the_records_that_are_taken(kafka: ottla.Broker) -> None:
    fill(kafka, "t", "a" * 1000)

    def handle(consumer: Any, _: Any) -> None:
        assert consumer.metrics()["records_consumed"] <= 16
        consumer.stop()

    process(kafka, "threads", handle, concurrency=2)
    assert committed(kafka) == [1]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_rebalances_neither_repeat_nor_reorder_records(kafka: ottla.Broker, protocol: str) -> None:
    chance, seen, busy = random.Random(1), list[Any](), Counter[Any]()
    heartbeat = {"heartbeat.interval.ms": 50} if protocol == "classic" else {}

    def on_revoked(consumer: Any, partitions: Any) -> None:
        assert not any(busy[id(consumer), it.partition] for it in partitions)

    async def member(name: str, count: float) -> None:
        async with ottla.aio.Consumer(kafka, heartbeat, group="g", topics=["four"], group_protocol=protocol, on_revoked=on_revoked) as consumer:
            async def handle(record: Any) -> None:
                busy[id(consumer), record.partition] += 1
                await asyncio.sleep(chance.random() / 50)
                seen.append((record.key, int(record.value), name))
                busy[id(consumer), record.partition] -= 1
                if sum(it[2] == name for it in seen) >= count:
                    consumer.stop()

            members.append(consumer)
            await consumer.process(handle, concurrency=8)

    async def run() -> int:
        first, sent = asyncio.create_task(member("first", float("inf"))), 0
        second = None
        async with ottla.aio.Producer(kafka) as producer:
            while not (second and second.done()):
                while sent < len(seen) + 100:
                    await producer.send("four", str(sent), key=str(chance.randrange(30)))
                    sent += 1
                second = second or seen and asyncio.create_task(member("second", 50)) or None
                await asyncio.sleep(0.01)
        await second
        await kafka.aio.wait_until_caught_up("g")
        members[0].stop()
        await first
        return sent

    members = list[Any]()
    sent = asyncio.run(asyncio.wait_for(run(), 60))
    records = [it[:2] for it in seen]
    assert sorted(records, key=lambda it: it[0]) == sorted(records)
    assert sorted(it[1] for it in seen) == list(range(sent))


def test_killed_process_skips_nothing(kafka: ottla.Broker) -> None:
    fill(kafka, "t", range(3000))
    source = """if True:
        import os, random, sys, time, ottla
        def handle(record):
            time.sleep(random.random() ** 8 / 10)
            os.write(1, b"%d\\n" % record.offset)
        consumer = ottla.Consumer(sys.argv[1], group="g", assign=[("t", 0)], auto_commit_interval_ms=5)
        consumer.process(handle, concurrency=50)
    """
    seen = set[int]()
    for _ in range(3):
        with subprocess.Popen([sys.executable, "-c", source, kafka.bootstrap], stdout=subprocess.PIPE, env=os.environ) as program:
            assert program.stdout
            seen.update(int(program.stdout.readline()) for _ in range(800))
            program.kill()
            seen.update(map(int, program.stdout))
        assert seen >= set(range(sum(committed(kafka))))
    assert committed(kafka) > [0]
