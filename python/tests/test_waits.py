"""Waiting for what real clients do."""

import asyncio
import threading
import time
from collections.abc import Iterator

import aiokafka
import confluent_kafka
import pytest

import ottla


@pytest.fixture
def broker() -> Iterator[ottla.Broker]:
    with ottla.Broker(topics={"orders": 2}) as started:
        yield started


def test_only_committed_records_count_and_markers_are_not_lag(broker: ottla.Broker) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "till"})
    producer.init_transactions(30)

    def begin(value: bytes) -> None:
        producer.begin_transaction()
        producer.produce("orders", value, partition=0)
        assert producer.flush(30) == 0

    begin(b"paid")
    with pytest.raises(ottla.KafkaError, match=r"0 of 1 committed records \(and 1 in other states\)"):
        broker.records("orders", count=1, timeout=0)
    assert len(broker.records("orders", count=1, state="ongoing")) == 1
    producer.commit_transaction(30)
    begin(b"refused")
    producer.abort_transaction(30)
    assert [record.value for record in broker.records("orders", count=1, state="committed")] == [b"paid"]
    assert len(broker.records("orders", count=2, state="any")) == len(broker.records("orders", count=1)) == 2

    consumer = confluent_kafka.Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "billing"})
    consumer.commit(offsets=[confluent_kafka.TopicPartition("orders", 0, 1)], asynchronous=False)
    consumer.close()
    broker.wait_until_caught_up("billing")


def test_consumer_at_the_latest_offset_receives_what_follows_its_assignment(broker: ottla.Broker) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "billing"})
    consumer.subscribe(["orders"])
    received: list[confluent_kafka.Message] = []
    thread = threading.Thread(target=lambda: received.extend(consumer.consume(2, 30)))
    thread.start()
    broker.wait_for_assignment("billing")
    for partition in range(2):
        broker.produce("orders", "a letter", partition=partition)
    thread.join()
    consumer.close()
    assert len(received) == 2


def test_awaitable_waits_let_a_service_on_the_same_loop_run(broker: ottla.Broker) -> None:
    async def serve() -> None:
        consumer = aiokafka.AIOKafkaConsumer("orders", bootstrap_servers=broker.bootstrap, group_id="billing")
        async with consumer, aiokafka.AIOKafkaProducer(bootstrap_servers=broker.bootstrap) as producer:
            await producer.send_and_wait("invoices", (await consumer.getone()).value)
            await consumer.commit()

    async def test() -> None:
        service = asyncio.create_task(serve())
        await broker.aio.wait_for_assignment("billing")
        broker.produce("orders", "a letter")
        await broker.aio.wait_until_caught_up("billing")
        assert [record.value for record in await broker.aio.records("invoices", count=1)] == [b"a letter"]
        await service
        # asyncio.run would not return if the cancelled wait kept its thread.
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(broker.aio.records("nothing", count=1, timeout=float("inf")), 0.01)

    asyncio.run(test())


def test_wait_times_out_while_python_clocks_are_frozen(broker: ottla.Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as frozen, pytest.raises(ottla.KafkaError, match="after 0.05 seconds"):
        for clock in ("monotonic", "perf_counter", "time"):
            frozen.setattr(time, clock, lambda: 0.0)
        broker.records("orders", count=1, timeout=0.05)
