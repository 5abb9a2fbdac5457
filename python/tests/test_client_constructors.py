"""The parts of the package that a project uses without a broker: constructors, the version and tips."""

import asyncio
import pickle
import tomllib
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import ottla
from ottla import aio

MOMENT, MOMENT_MS = datetime(2100, 1, 1, 0, 0, 0, 5000, tzinfo=UTC), 4_102_444_800_005


def test_record_and_batch_have_the_given_fields() -> None:
    full = ottla.ConsumerRecord("t", {"total": 3}, key="é", headers={"h": "1"}, timestamp=MOMENT, partition=2, offset=7, delivery_count=4, raw_value=b"{}")
    batch = ottla.Batch([full, ottla.ConsumerRecord("t", b"v"), ottla.ConsumerRecord("t", None), ottla.ConsumerRecord[Any, Any]("t", 0)])
    for it in batch[0], pickle.loads(pickle.dumps(batch))[0]:
        assert isinstance(it, ottla.ConsumerRecord)
        assert (it.topic, it.partition, it.offset, it.timestamp, it.delivery_count) == ("t", 2, 7, MOMENT_MS, 4)
        assert (it.key, it.raw_key, it.value, it.raw_value, it.headers) == ("é", "é".encode(), {"total": 3}, b"{}", [("h", b"1")])
    assert [(it.key, it.value, it.raw_value) for it in batch][1:] == [(None, b"v", b"v"), (None, None, None), (None, 0, b"")]
    assert not ottla.Batch()
    with pytest.raises(ValueError, match="^offset must be"):
        ottla.ConsumerRecord("t", b"v", offset=-1)
    with pytest.raises(TypeError, match="^each item in records must be"):
        ottla.Batch([b"v"])


def test_delivery_returns_its_position_or_raises_its_error() -> None:
    async def wait(delivery: ottla.Delivery) -> ottla.Position:
        return await delivery

    stored, failed = ottla.Delivery(ottla.Position(1, 5)), ottla.Delivery(ottla.KafkaError("down"))
    assert isinstance(stored, ottla.Delivery) and stored.done()
    assert stored.result(timeout=1).offset == asyncio.run(wait(stored)).offset == 5
    for call in failed.result, lambda: asyncio.run(wait(failed)):
        with pytest.raises(ottla.KafkaError, match="down"):
            call()


def test_errors_have_all_fields() -> None:
    plain, schema = ottla.KafkaError("text"), ottla.SchemaError("text")
    assert (str(plain), plain.kind, plain.code, plain.recovery, plain.outcome, plain.partition) == ("text", "kafka", None, "fatal", "not-written", None)
    assert (schema.kind, schema.reason, schema.registry_code, schema.outcome) == ("schema", "data", None, "not-written")
    given = pickle.loads(pickle.dumps(ottla.KafkaError("text", outcome="unknown", partition=("t", 1))))
    assert (given.args, given.outcome, given.partition.topic) == (("text",), "unknown", "t")
    with pytest.raises(ValueError, match="^outcome must be"):
        ottla.KafkaError("text", outcome="written")
    with pytest.raises(TypeError, match="not reason"):
        ottla.KafkaError("text", reason="data")


def test_version_is_that_of_the_project() -> None:
    assert ottla.__version__ == tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]["version"]


@pytest.mark.parametrize(
    ("owner", "name", "tip"),
    [
        (ottla.Producer, "produce", "call send"),
        (aio.Producer, "poll", "remove the call"),
        (ottla.Consumer, "consume", "max_records"),
        (aio.Admin, "list_consumer_groups", "list_groups"),
        (ottla.Batch, "value", "for record in batch"),
        (ottla.ConsumerRecord, "error", "raises its errors"),
        (ottla.KafkaError, "retriable", "recovery"),
    ],
)
def test_method_of_confluent_kafka_gets_a_tip(owner: type, name: str, tip: str) -> None:
    with pytest.raises(AttributeError, match=tip):
        getattr(owner, name)
    # It inspects every attribute, and must skip the tips.
    assert not hasattr(owner, name) and mock.create_autospec(owner) is not None


@pytest.mark.kafka(topics=["t"])
def test_timestamp_may_be_a_datetime(kafka: ottla.Broker) -> None:
    moment = datetime.now(UTC).replace(microsecond=5000)

    async def send() -> None:
        async with aio.Producer(kafka) as producer:
            await producer.send("t", "v", timestamp=moment)

    kafka.produce("t", "v", timestamp=moment)
    with ottla.Producer(kafka) as producer:
        producer.send("t", "v", timestamp=moment)
        producer.try_send("t", "v", timestamp=moment)
    asyncio.run(send())
    assert [it.timestamp for it in kafka.records("t")] == [int(moment.timestamp()) * 1000 + 5] * 4


def test_every_method_of_confluent_kafka_exists_or_has_a_tip() -> None:
    from confluent_kafka import Consumer, KafkaError, Message, Producer
    from confluent_kafka.admin import AdminClient

    pairs = {Producer: ottla.Producer, Consumer: ottla.Consumer, AdminClient: ottla.Admin, Message: ottla.ConsumerRecord, KafkaError: ottla.KafkaError}
    for theirs, ours in pairs.items():
        assert [name for name in dir(theirs) if name[0].islower() and name not in dir(ours)] == []
