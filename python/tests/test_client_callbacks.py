"""A delivery callback cannot hide a failure, or make a flush miss its timeout."""

import asyncio
import contextlib
import logging
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import ottla
from ottla import aio

# A compacted topic rejects a record without a key.
pytestmark = pytest.mark.kafka(topics={"t": 1, "rejecting": {"settings": {"cleanup.policy": "compact"}}})


def raises(error: Any, position: Any) -> None:
    raise RuntimeError(error)


def exits(error: Any, position: Any) -> None:
    sys.exit(1)


def is_cancelled(error: Any, position: Any) -> None:
    raise asyncio.CancelledError


def yields(error: Any, position: Any) -> Iterator[None]:
    yield


async def raises_later(error: Any, position: Any) -> None:
    await asyncio.sleep(0)
    raise RuntimeError(error)


def lacks_a_parameter(error: Any) -> None:
    pass


BROKEN = [raises, is_cancelled, yields, raises_later, lacks_a_parameter]


@pytest.mark.parametrize("call", ["flush", "close"])
@pytest.mark.parametrize("callback", [*BROKEN, exits])
def test_failure_is_raised_if_its_callback_fails(kafka: ottla.Broker, callback: Any, call: str, caplog: pytest.LogCaptureFixture) -> None:
    later = list[Any]()
    with ottla.Producer(kafka, linger_ms=600_000) as producer:
        producer.send("rejecting", "v", on_delivery=callback)
        producer.send("rejecting", "v", on_delivery=lambda error, _: later.append(error.code))
        with pytest.raises(ottla.KafkaError, match="^1 record was not delivered.*INVALID_RECORD"):
            getattr(producer, call)(30)
    assert later == ["INVALID_RECORD"] and "a delivery callback has failed" in caplog.text


@pytest.mark.parametrize("call", ["flush", "close"])
@pytest.mark.parametrize("callback", BROKEN)
def test_asyncio_failure_is_raised_if_its_callback_fails(kafka: ottla.Broker, callback: Any, call: str) -> None:
    async def main() -> None:
        async with aio.Producer(kafka) as producer:
            await producer.send("rejecting", "v", on_delivery=callback)
            with pytest.raises(ottla.KafkaError, match="INVALID_RECORD"):
                await getattr(producer, call)(30)

    asyncio.run(main())


def test_asyncio_awaits_a_coroutine_callback(kafka: ottla.Broker) -> None:
    async def main() -> None:
        async def forward(error: Any, position: Any) -> None:
            await producer.send("t", error.code)
            await producer.flush()

        async with aio.Producer(kafka) as producer:
            for _ in range(2):
                await producer.send("rejecting", "v", on_delivery=forward)

    asyncio.run(main())
    assert [it.value for it in kafka.records("t")] == [b"INVALID_RECORD"] * 2


@pytest.mark.parametrize("dead_letters", ["t", "rejecting"])
def test_flush_inside_a_callback_hides_no_failure(kafka: ottla.Broker, dead_letters: str) -> None:
    def forward(error: Any, position: Any) -> None:
        producer.send(dead_letters, "letter")
        producer.flush(30)

    with ottla.Producer(kafka, linger_ms=600_000) as producer:
        for _ in range(2):
            producer.send("rejecting", "v", on_delivery=forward)
        with contextlib.nullcontext() if dead_letters == "t" else pytest.raises(ottla.KafkaError, match="INVALID_RECORD"):
            producer.flush(30)


@pytest.mark.parametrize("call", ["flush", "close"])
def test_timeout_holds_while_a_callback_waits_for_the_caller(kafka: ottla.Broker, call: str) -> None:
    entered, released, ended = threading.Event(), threading.Event(), threading.Event()

    def blocks(error: Any, position: Any) -> None:
        entered.set()
        released.wait(10)
        ended.set()

    with ottla.Producer(kafka) as producer:
        producer.send("t", "v", on_delivery=blocks)
        assert entered.wait(30)
        with pytest.raises(ottla.KafkaError, match="callbacks") as raised:
            getattr(producer, call)(0.05)
        assert raised.value.kind == "timed-out" and not ended.is_set()
        released.set()
    assert ended.wait(30)


@pytest.mark.parametrize("call", ["flush", "close"])
def test_asyncio_timeout_holds_with_slow_callbacks(kafka: ottla.Broker, call: str) -> None:
    calls, delay = list[int](), [0.3]

    async def main() -> None:
        done = asyncio.Event()

        def slow(error: Any, position: Any) -> None:
            time.sleep(delay[0])
            calls.append(position.offset)
            if len(calls) == 8:
                done.set()

        async with aio.Producer(kafka, linger_ms=600_000) as producer:
            deliveries = [await producer.send("t", "v", on_delivery=slow) for _ in range(8)]
            await deliveries[-1]
            with pytest.raises(ottla.KafkaError, match="callbacks"):
                await getattr(producer, call)(0.05)
            assert len(calls) < 8
            delay[0] = 0
            await asyncio.wait_for(done.wait(), 30)

    asyncio.run(main())
    assert calls == list(range(8))


def test_close_that_times_out_calls_the_callbacks_of_its_records(kafka: ottla.Broker) -> None:
    errors = list[Any]()
    producer = ottla.Producer(kafka)
    producer.send("t", "v").result()
    kafka.pause()
    producer.send("t", "v", on_delivery=lambda error, _: errors.append(error.kind))
    with pytest.raises(ottla.KafkaError):
        producer.close(0)
    assert errors == ["timed-out"]


@pytest.mark.parametrize("closes_loops", [True, False])
def test_callbacks_run_in_each_event_loop(kafka: ottla.Broker, closes_loops: bool) -> None:
    producer = aio.Producer(kafka)

    async def job() -> None:
        called = asyncio.Event()
        await producer.send("t", "v", on_delivery=lambda *_: called.set())
        await asyncio.wait_for(called.wait(), 10)

    with contextlib.ExitStack() as runners:
        for _ in range(3):
            (asyncio.run if closes_loops else runners.enter_context(asyncio.Runner()).run)(job())
        asyncio.run(producer.close())


def test_aiokafka_module_rejects_a_send_in_a_second_event_loop(kafka: ottla.Broker) -> None:
    from ottla.compat.aiokafka import AIOKafkaProducer

    producer = AIOKafkaProducer(bootstrap_servers=kafka.bootstrap)

    async def first() -> None:
        await producer.start()
        await producer.send_and_wait("t", b"first")

    asyncio.run(first())
    with pytest.raises(RuntimeError, match="another event loop"):
        asyncio.run(producer.send("t", b"second"))
    asyncio.run(producer.stop())
    assert [it.value for it in kafka.records("t")] == [b"first"]


@pytest.mark.parametrize(("topic", "callback"), [("rejecting", None), ("t", lacks_a_parameter)])
def test_logging_to_a_topic_does_not_feed_on_its_own_failures(kafka: ottla.Broker, topic: str, callback: Callable[..., None] | None) -> None:
    lines, ended = list[str](), threading.Event()
    # The other tests have logged the same line for this topic.
    kafka.create_topic("logs", settings={"cleanup.policy": "compact"} if topic == "rejecting" else {})

    class Shipper(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            lines.append(record.getMessage())
            if len(lines) < 20:
                producer.send("logs", lines[-1], on_delivery=callback)
            if len(lines) == 20 or "repeats are not logged" in lines[-1]:
                ended.set()

    producer, logger, shipper = ottla.Producer(kafka), logging.getLogger("ottla.client"), Shipper(logging.WARNING)
    logger.addHandler(shipper)
    try:
        logger.warning("one line")
        assert ended.wait(30)
        with contextlib.suppress(ottla.KafkaError):
            producer.close()
    finally:
        logger.removeHandler(shipper)
    assert len(lines) < 20


LOG_SHIPPER = """
import logging, sys, threading, ottla
servers, topic = sys.argv[1:]
producer, entered = ottla.Producer(servers), threading.Event()

def report(error, position):
    entered.set()
    logging.getLogger("shipper").warning("result: %s", error)

class Shipper(logging.Handler):
    def emit(self, record):
        if record.name == "shop":
            producer.send(topic, record.getMessage(), on_delivery=report)
            entered.wait()
            try:
                producer.flush()
                print("stored")
            except ottla.KafkaError as error:
                print(error.code)

logging.getLogger().addHandler(Shipper())
logging.getLogger("shop").warning("a line")
producer.close()
"""


@pytest.mark.parametrize(("topic", "result"), [("t", "stored"), ("rejecting", "INVALID_RECORD")])
def test_flush_in_a_logging_handler_does_not_wait_for_a_callback_that_logs(kafka: ottla.Broker, topic: str, result: str) -> None:
    done = subprocess.run([sys.executable, "-c", LOG_SHIPPER, kafka.bootstrap, topic], capture_output=True, text=True, timeout=20)
    assert (done.returncode, done.stdout) == (0, f"{result}\n"), done.stderr
