"""The behavior that is specific to `ottla.aio`."""

import asyncio
import functools
import gc
import os
from collections.abc import Callable, Coroutine
from typing import Any
from unittest import mock

import pytest

import ottla
from ottla import aio

pytestmark = pytest.mark.kafka(topics=["t", "out"])

T0 = ("t", 0)


def in_loop(test: Callable[[ottla.Broker], Coroutine[Any, Any, None]]) -> Callable[[ottla.Broker], None]:
    @functools.wraps(test)
    def run(kafka: ottla.Broker) -> None:
        asyncio.run(asyncio.wait_for(test(kafka), 60))

    return run


def without_suspending(awaitable: Any) -> Any:
    with pytest.raises(StopIteration) as result:
        next(awaitable.__await__())
    return result.value.value


@in_loop
async def test_calls_that_need_not_wait_do_not_suspend(kafka: ottla.Broker) -> None:
    async with aio.Producer(kafka, linger_ms=60_000) as producer, aio.Consumer(kafka, assign=[T0]) as consumer:
        await producer.send("t", "a")
        delivery = without_suspending(producer.send("t", "b"))
        await producer.flush()
        assert without_suspending(delivery) == (0, 1)
        assert (await anext(consumer, None)).value == b"a"
        assert without_suspending(anext(consumer)).value == b"b"


@in_loop
async def test_concurrent_sends_keep_their_order(kafka: ottla.Broker) -> None:
    async with aio.Producer(kafka, buffer_memory=4096) as producer:
        # Small records would fit into the buffer while a large one waits.
        tasks = [asyncio.create_task(producer.send("t", "x" * (3000 if n % 50 == 0 else 1))) for n in range(300)]
        await tasks[10]
        tasks += [asyncio.create_task(producer.send("t", "y")) for _ in range(300)]
        positions = await asyncio.gather(*await asyncio.gather(*tasks))
    assert [it.offset for it in positions] == list(range(600))


@in_loop
async def test_queued_sends_time_out_together_and_cancelled_ones_are_not_sent(kafka: ottla.Broker) -> None:
    kafka.pause()
    async with aio.Producer(kafka, max_block_ms=200) as hurried, aio.Producer(kafka) as producer:
        cancelled = asyncio.create_task(producer.send("t", "cancelled"))
        # One timeout after the other would exceed the limit of this test.
        errors = await asyncio.gather(*(hurried.send("t", "late") for _ in range(500)), return_exceptions=True)
        assert {(it.kind, it.outcome) for it in errors} == {("timed-out", "not-written")}
        cancelled.cancel()
        await asyncio.wait([cancelled])
        kafka.resume()
        await producer.send("t", "sent")
    assert [it.value for it in kafka.records("t")] == [b"sent"]


@in_loop
async def test_cancelled_polls_lose_no_records(kafka: ottla.Broker) -> None:
    offsets, attempt = [], 0
    async with aio.Producer(kafka, linger_ms=0) as producer, aio.Consumer(kafka, assign=[T0]) as consumer:
        while len(offsets) < 300:
            attempt += 1
            await producer.send("t", "v")
            poll = asyncio.create_task(anext(consumer) if attempt % 2 else consumer.poll(max_records=2))
            for _ in range(attempt % 5):
                await asyncio.sleep(0)
            poll.cancel()
            await asyncio.wait([poll])
            if not poll.cancelled():
                offsets += [poll.result().offset] if attempt % 2 else [it.offset for it in poll.result()]
    assert offsets == list(range(len(offsets)))


@in_loop
async def test_busy_clients_let_other_tasks_run(kafka: ottla.Broker) -> None:
    loop = asyncio.get_running_loop()
    async with aio.Producer(kafka, linger_ms=60_000) as producer, aio.Consumer(kafka, assign=[T0]) as consumer:

        async def yields(step: Callable[[], Any]) -> bool:
            await step()
            ran = []
            loop.call_soon(ran.append, True)
            for _ in range(300):
                await step()
            return bool(ran)

        assert await yields(lambda: producer.send("t", "v"))
        await producer.flush()
        assert await yields(lambda: anext(consumer))


@in_loop
async def test_cancelled_callback_runs_again_and_a_second_poller_raises(kafka: ottla.Broker) -> None:
    kafka.produce("t", "v")
    calls, is_called = [], asyncio.Event()

    async def on_assigned(consumer: aio.Consumer, partitions: list[ottla.TopicPartition]) -> None:
        calls.append(partitions)
        if not is_called.is_set():
            is_called.set()
            await asyncio.Future()

    async with aio.Consumer(kafka, group="g", topics=["t"], on_assigned=on_assigned) as consumer:
        first = asyncio.create_task(anext(consumer))
        await is_called.wait()
        with pytest.raises(RuntimeError, match="already being polled"):
            await anext(consumer)
        first.cancel()
        await asyncio.wait([first])
        async for record in consumer:
            assert (record.value, calls) == (b"v", [[T0], [T0]])
            consumer.stop()


@in_loop
async def test_cancelled_transaction_aborts_and_rewinds(kafka: ottla.Broker) -> None:
    kafka.produce("t", "a")
    async with aio.Consumer(kafka, group="g", topics=["t"]) as consumer, aio.Producer(kafka, transactional_id="x") as producer:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as limit, producer.transaction(await consumer.poll()):
                await (await producer.send("out", "aborted"))
                limit.reschedule(0)
                await asyncio.Future()
        async for batch in consumer.batches():
            async with producer.transaction(batch):
                await producer.send("out", batch[0].value)
            consumer.stop()
    assert [it.value for it in kafka.records("out", count=1, state="committed")] == [b"a"]


@in_loop
async def test_flush_and_close_wait_for_queued_sends(kafka: ottla.Broker) -> None:
    async with aio.Producer(kafka) as producer:
        sends = [producer.send("t", "v") for _ in range(3)]
        await producer.flush()
        assert len(kafka.records("t")) == 3
        tasks = [asyncio.create_task(producer.send("out", "v")) for _ in range(3)]
    assert len(kafka.records("out")) == 3
    assert all(it.done() for it in await asyncio.gather(*sends, *tasks))


@in_loop
async def test_transaction_waits_for_queued_sends_and_aborts_if_one_fails(kafka: ottla.Broker) -> None:
    kafka.produce("t", "a")
    async with (
        aio.Consumer(kafka, group="g", topics=["t"]) as consumer,
        aio.Producer(kafka, transactional_id="x", topic_metadata_propagation_max_ms=0) as producer,
    ):
        with pytest.raises(ottla.KafkaError, match="aborted.*missing"):
            async with producer.transaction(await consumer.poll()):
                task = asyncio.create_task(producer.send("missing", "v"))
        with pytest.raises(ottla.KafkaError, match="missing"):
            await task
        async with producer.transaction() as transaction:
            # The record stays queued, because the producer cannot get the topic's metadata.
            kafka.pause()
            aborted = producer.send("t", "aborted")
            abort = asyncio.create_task(transaction.abort())
            await asyncio.sleep(0)
            kafka.resume()
            await abort
        async with producer.transaction(batch := await consumer.poll()) as transaction:
            task = asyncio.create_task(producer.send("out", batch[0].value))
        assert transaction.committed and (await task).done()
        with pytest.raises(ottla.KafkaError, match="transaction ended"):
            await aborted
    assert [it.value for it in kafka.records("out", count=1, state="committed")] == [b"a"]


@in_loop
async def test_new_loop_repeats_the_unfinished_records(kafka: ottla.Broker) -> None:
    for value in "ab":
        kafka.produce("t", value)
    async with aio.Consumer(kafka, assign=[T0]) as consumer:
        loop = aiter(consumer)
        assert [(await anext(aiter(loop))).value for _ in range(2)] == [b"a", b"b"]
        assert (await anext(consumer.batches()))[0].value == b"b"
        assert (await anext(aiter(consumer))).value == b"b"


def test_client_outlives_event_loops_without_leaking_descriptors(kafka: ottla.Broker) -> None:
    producer = aio.Producer(kafka)

    async def send() -> int:
        return (await (await producer.send("t", "v"))).offset

    def descriptors() -> int:
        gc.collect()
        return len(os.listdir("/dev/fd"))

    asyncio.run(send())
    before = descriptors()
    assert [asyncio.run(send()) for _ in range(20)] == list(range(1, 21))
    assert descriptors() < before + 20
    asyncio.run(producer.close())


@in_loop
async def test_every_flush_that_waits_for_a_failed_record_raises(kafka: ottla.Broker) -> None:
    kafka.refuse("Produce", "INVALID_RECORD")
    async with aio.Producer(kafka, linger_ms=60_000, topic_metadata_propagation_max_ms=0) as producer:
        for topic in "t", "missing":
            # The record must not fail before all flushes wait for it.
            kafka.pause()
            send = asyncio.create_task(producer.send(topic, "v"))
            flushes = [asyncio.create_task(producer.flush()) for _ in range(3)]
            await asyncio.sleep(0)
            kafka.resume()
            errors = await asyncio.gather(*flushes, return_exceptions=True)
            assert ["1 record was not delivered" in str(it) for it in errors] == [True] * 3
            await producer.flush()
            await asyncio.gather(send, return_exceptions=True)


@in_loop
async def test_waiting_send_holds_up_only_its_own_topic(kafka: ottla.Broker) -> None:
    async with aio.Producer(kafka, topic_metadata_propagation_max_ms=600_000) as producer:
        missing = asyncio.create_task(producer.send("missing", "v"))
        first = asyncio.create_task(producer.send("t", "first"))
        second = await producer.send("t", "second")
        assert [(await it).offset for it in (await first, second)] == [0, 1]
        without_suspending(producer.send("t", "third"))
        assert missing.cancel()


@in_loop
async def test_close_delivers_lingering_records_while_it_waits_for_another_topic(kafka: ottla.Broker) -> None:
    producer = aio.Producer(kafka, linger_ms=60_000, topic_metadata_propagation_max_ms=600_000)
    delivery = await producer.send("t", "v")
    missing = asyncio.create_task(producer.send("missing", "v"))
    closing = asyncio.create_task(producer.close(600))
    await asyncio.sleep(0)
    await asyncio.to_thread(kafka.records, "t", 1, 5)
    missing.cancel()
    await closing
    assert (await delivery).offset == 0


@in_loop
async def test_loops_continue_after_a_timeout(kafka: ottla.Broker) -> None:
    async with aio.Consumer(kafka, assign=[T0]) as consumer, aio.ShareConsumer(kafka, group="q", topics=["t"]) as queue:
        for loop in consumer.batches(), queue.batches(), aiter(queue):
            for _ in range(2):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(loop), 0.01)


@in_loop
async def test_close_awaits_on_revoked(kafka: ottla.Broker) -> None:
    kafka.produce("t", "v")
    on_revoked = mock.AsyncMock()
    async with aio.Consumer(kafka, group="g", topics=["t"], on_revoked=on_revoked) as consumer:
        async for _ in consumer:
            consumer.stop()
    on_revoked.assert_awaited_once_with(consumer, [T0])
    assert kafka.groups()["g"].offsets[0].offset == 1


@in_loop
async def test_second_close_waits_for_on_revoked(kafka: ottla.Broker) -> None:
    kafka.produce("t", "v")

    async def commit(consumer: aio.Consumer, _: object) -> None:
        await asyncio.sleep(0.05)
        await consumer.close()
        await consumer.commit({T0: 1})

    consumer = aio.Consumer(kafka, group="g", topics=["t"], enable_auto_commit=False, on_revoked=commit)
    await anext(consumer)
    await asyncio.gather(consumer.close(), consumer.close())
    assert kafka.groups()["g"].offsets[0].offset == 1


@in_loop
async def test_close_does_not_commit_the_partitions_whose_on_revoked_is_still_running(kafka: ottla.Broker) -> None:
    kafka.produce("t", "v")
    started = asyncio.Event()

    async def hang(_: aio.Consumer, partitions: list[ottla.TopicPartition]) -> None:
        if T0 in partitions:
            started.set()
            await asyncio.Event().wait()

    async with aio.Consumer(kafka, group="g", topics=["t"], auto_commit_interval_ms=600_000, on_revoked=hang) as consumer:
        await anext(consumer)
        consumer.subscribe(["out"])
        poll = asyncio.create_task(consumer.poll())
        await started.wait()
    assert poll.cancel()
    assert not kafka.groups()["g"].offsets


def test_mock_of_send_is_awaitable() -> None:
    producer = mock.create_autospec(aio.Producer, instance=True)
    asyncio.run(producer.send("t", "v", key="k"))
    producer.send.assert_awaited_once_with("t", "v", key="k")
