"""The calls that programs of other clients depend on: commits, lookups, callbacks, partitioners and metrics."""

import asyncio
import time
from typing import Any

import pytest

import ottla

pytestmark = pytest.mark.kafka(topics={"t": 1, "three": 3, "small": {"settings": {"max.message.bytes": 200}}})

T0 = ("t", 0)


def test_commits_carry_metadata_and_need_no_wait(kafka: ottla.Broker) -> None:
    for value in "abc":
        kafka.produce("t", value)
    with ottla.Consumer(kafka, group="g", topics=["t"], enable_auto_commit=False) as consumer:
        assert (consumer.watermarks(T0), consumer.committed(T0)) == ((0, 3), None)
        assert [next(consumer).offset for _ in range(3)] == [0, 1, 2]
        consumer.commit({T0: ottla.OffsetAndMetadata(1, "note")})
        assert consumer.committed(T0) == (1, "note")
        consumer.commit_nowait()
        kafka.wait_until_caught_up("g")
        with pytest.raises(ottla.KafkaError, match="missing"):
            consumer.watermarks(("missing", 0))


@pytest.mark.parametrize("settings", [{}, {"group": "g", "group_protocol": "classic"}], ids=["no group", "classic"])
def test_pattern_finds_new_topics_and_unsubscribe_ends_it(kafka: ottla.Broker, settings: dict[str, Any]) -> None:
    kafka.produce("t", "old")
    kafka.produce("small", "other")
    with ottla.Consumer(kafka, pattern="t|new-.", metadata_max_age_ms=100, **settings) as consumer:
        assert next(consumer).value == b"old"
        kafka.create_topic("new-1")
        kafka.produce("new-1", "new")
        assert next(consumer).value == b"new"
        assert sorted(consumer.subscription()) == ["new-1", "t"]
        consumer.unsubscribe()
        deadline = time.monotonic() + 30
        while consumer.assignment() or any(it.members for it in kafka.groups().values()):
            assert not consumer.poll(0.02) and time.monotonic() < deadline
        consumer.subscribe(["small"])
        assert next(consumer).value == b"other"


def test_transaction_commits_explicit_offsets_or_rewinds(kafka: ottla.Broker) -> None:
    for value in "abc":
        kafka.produce("t", value)
    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer, ottla.Producer(kafka, transactional_id="x") as producer:
        for commits, expected in (False, 0), (True, 0), (False, 1), (True, 1):
            with producer.transaction(consumer) as transaction:
                record = next(consumer)
                assert record.offset == expected
                producer.send("small", record.value)
                transaction.send_offsets({T0: record.offset + 1})
                if not commits:
                    transaction.abort()
    assert [it.value for it in kafka.records("small", state="committed")] == [b"a", b"b"]
    assert [it.offset for it in kafka.groups()["g"].offsets] == [2]


def test_delivery_callbacks_get_every_result_before_flush_returns(kafka: ottla.Broker) -> None:
    results = list[Any]()

    def report(error: Any, position: Any) -> None:
        results.append(error.code if error else position.offset)

    async def send() -> None:
        async with ottla.aio.Producer(kafka) as producer:
            await producer.send("t", "v", on_delivery=report)
            await producer.flush()
            assert results[-1] == 100
            await producer.send("small", "v" * 500, on_delivery=report)

    with ottla.Producer(kafka) as producer:
        for _ in range(100):
            producer.send("t", "v", on_delivery=report)
        producer.flush()
        assert results == list(range(100))
        producer.send("small", "v" * 500, on_delivery=report)
    asyncio.run(send())
    assert results[100:] == ["MESSAGE_TOO_LARGE", 100, "MESSAGE_TOO_LARGE"]


def test_custom_partitioner_chooses_unless_the_record_does(kafka: ottla.Broker) -> None:
    def by_length(topic: str, key: Any, count: int) -> int:
        return len(key) % count

    async def send() -> list[int]:
        async with ottla.aio.Producer(kafka, partitioner=by_length) as producer:
            return [(await it).partition for it in await asyncio.gather(*(producer.send("three", "v", key="k" * n) for n in range(4)))]

    with ottla.Producer(kafka, partitioner=by_length) as producer:
        assert [producer.send("three", "v", key="k" * n).result().partition for n in range(4)] == [0, 1, 2, 0] == asyncio.run(send())
        assert producer.send("three", "v", key="k", partition=2).result().partition == 2
    with ottla.Producer(kafka, partitioner=lambda topic, key, count: count) as producer, pytest.raises(ValueError, match="partitioner"):
        producer.send("three", "v")


def test_metrics_count_records_retries_and_latencies(kafka: ottla.Broker) -> None:
    kafka.refuse("Produce", "NOT_ENOUGH_REPLICAS", times=1)
    kafka.delay("OffsetCommit", 0.05)
    with ottla.Producer(kafka) as producer:
        producer.send("t", "v").result()
        with pytest.raises(ottla.KafkaError):
            producer.send("small", "v" * 500).result()
        sent = producer.metrics()
    assert (sent["records_sent"], sent["records_failed"], sent["batch_retries"], sent["delivery_latency"]["count"]) == (1, 1, 1, 1)
    with ottla.Consumer(kafka, group="g", topics=["t"]) as consumer:
        next(consumer)
        consumer.commit()
        read = consumer.metrics()
    assert (read["records_consumed"], read["commits"], read["partitions_assigned"]) == (1, 1, 1)
    assert read["requests"]["OffsetCommit"]["latency"]["p50_ms"] >= 50


def test_admin_manages_users_and_quotas_and_batches_calls(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka) as admin:
        admin.set_scram_password("alice", "secret", iterations=5000)
        assert admin.list_scram_credentials() == [("alice", "SCRAM-SHA-512", 5000)]
        admin.delete_scram_credential("alice")
        admin.alter_quotas({"user": "alice"}, {"producer_byte_rate": 1e6})
        assert (admin.list_scram_credentials(), admin.list_quotas()) == ([], [({"user": "alice"}, {"producer_byte_rate": 1e6})])
        assert len(admin.describe_log_dirs(brokers=[1])) == 1
        with pytest.raises(ottla.KafkaError, match="brokers"):
            admin.describe_log_dirs(nodes=[1])
