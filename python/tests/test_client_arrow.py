"""Arrow export and import, checked against pyarrow."""

import asyncio
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pyarrow as pa
import pytest

import ottla

# Some records have old timestamps.
pytestmark = pytest.mark.kafka(topics=dict.fromkeys(["t", "out"], {"partitions": 2, "settings": {"retention.ms": -1}}))

ALL_COLUMNS: dict[str, Any] = {"key": "key", "headers": "headers", "timestamp": "timestamp", "partition": "partition"}


def test_batch_exports_valid_columns_and_imports_again(kafka: ottla.Broker) -> None:
    kafka.produce("t", "a", key="k", headers=[("h", "1"), ("é", None)], timestamp=1000, partition=1)
    for n in range(20):
        kafka.produce("t", None if n % 3 else "v" * n, partition=0)
    batch = ottla.read_topic(kafka, "t")
    table = pa.table(batch)
    table.validate(full=True)
    assert table["value"].to_pylist() == [it.value for it in batch] and len(batch) == 21
    assert [row for row in table.drop_columns("timestamp").to_pylist() if row["partition"] == 1] == [
        {"topic": "t", "partition": 1, "offset": 0, "key": b"k", "value": b"a", "headers": [{"key": "h", "value": b"1"}, {"key": "é", "value": None}]}
    ]
    assert table.schema.field("timestamp").type == pa.timestamp("ms", "UTC")
    with ottla.Producer(kafka) as producer:
        assert producer.send_arrow("out", batch, **ALL_COLUMNS) == 21
    assert kafka.records("out") == kafka.records("t")


@pytest.mark.parametrize("kind", [pa.string(), pa.large_string(), pa.string_view(), pa.binary(), pa.large_binary(), pa.binary_view()], ids=str)
def test_sliced_and_chunked_tables_of_every_string_type_are_sent(kafka: ottla.Broker, kind: pa.DataType) -> None:
    texts = [None if n % 5 == 0 else "abcdefghijklmnopqrstuvwxyz"[: n % 27] for n in range(1100)]
    table = pa.table({"value": pa.array(texts, kind), "partition": [0] * 1100})
    with ottla.Producer(kafka) as producer:
        producer.send_arrow("t", pa.concat_tables([table.slice(3), table.slice(0, 0), table.slice(11, 2)]), partition="partition")
    assert [it.value for it in kafka.records("t")] == [it if it is None else it.encode() for it in texts[3:] + texts[11:13]]


@pytest.mark.parametrize("unit", ["s", "ms", "us", "ns"])
def test_asyncio_sends_timestamps_and_maps(kafka: ottla.Broker, unit: str) -> None:
    times = pa.array([datetime(2020, 1, 1, tzinfo=UTC)] * 2, pa.timestamp(unit, "UTC"))
    table = pa.table({"at": times, "key": ["a", "b"], "h": pa.array([[("x", "1")], [("y", "2")]], pa.map_(pa.string(), pa.string()))})

    async def send() -> int:
        async with ottla.aio.Producer(kafka) as producer:
            return await producer.send_arrow("t", table.slice(1), value=None, key="key", timestamp="at", headers="h")

    assert asyncio.run(send()) == 1
    assert [it[2:6] for it in kafka.records("t")] == [(1_577_836_800_000, b"b", None, [("y", b"2")])]


def test_unusable_tables_get_clear_errors(kafka: ottla.Broker) -> None:
    def failing() -> Iterator[pa.RecordBatch]:
        yield pa.record_batch({"value": ["a"]})
        raise OSError("the source has failed")

    with ottla.Producer(kafka) as producer:
        for table, error, message in (
            ([1], TypeError, "table must be a table with __arrow_c_stream__"),
            (pa.chunked_array([["a"]]), TypeError, "not a single column"),
            (pa.table({"v": ["a"]}), ValueError, r'no column "value": set value= to one of \["v"\]'),
            (pa.table({"value": [1.5]}), TypeError, "has the type float64: cast it to string or binary"),
            (pa.table({"value": pa.array(["a"]).dictionary_encode()}), TypeError, "dictionary"),
            (pa.RecordBatchReader.from_batches(pa.schema({"value": pa.string()}), failing()), ValueError, "the source has failed"),
        ):
            with pytest.raises(error, match=message):
                producer.send_arrow("t", table)


def test_read_topic_ends_after_markers_and_before_an_open_transaction(kafka: ottla.Broker) -> None:
    assert pa.table(ottla.read_topic(kafka, "t")).shape == (0, 7)
    with ottla.Producer(kafka, transactional_id="x") as producer:
        with producer.transaction():
            producer.send("t", "committed", partition=0)
        kafka.records("t", count=1)
        with producer.transaction() as transaction:
            producer.send("t", "open", partition=0).result()
            assert [it.value for it in ottla.read_topic(kafka, "t")] == [b"committed"]
            assert len(ottla.read_topic(kafka, "t", isolation_level="read_uncommitted")) == 2
            transaction.abort()
    assert [it.value for it in ottla.read_topic(kafka, "t")] == [b"committed"]


def test_read_topic_reports_a_stall(kafka: ottla.Broker) -> None:
    kafka.produce("t", "v")
    kafka.refuse("Fetch", "NOT_LEADER_OR_FOLLOWER")
    with pytest.raises(ottla.KafkaError) as raised:
        ottla.read_topic(kafka, "t", timeout=0.3)
    assert raised.value.kind == "timed-out"
