"""`ottla iceberg` with Kafka Connect: a mirror of PostgreSQL through Debezium, and the takeover from Iceberg's own sink."""

import json
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from brokers import Broker, wait_until
from connectors import Postgres, connector
from lakes import Lake, Readers
from sql import Sql, append, fill
from sql_workers import BROKER_SETTINGS

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]

SETTINGS = BROKER_SETTINGS
# Each column's type, and the conversion of its value in PostgreSQL's JSON.
COLUMNS: dict[str, tuple[str, Any]] = {
    "id": ("int PRIMARY KEY", int), "n": ("smallint", int), "paid": ("boolean", bool), "ratio": ("double precision", float),
    "price": ("numeric(12,2)", Decimal), "total": ("numeric", Decimal), "huge": ("numeric(50,3)", str), "born": ("date", date.fromisoformat),
    "seen": ("timestamp", lambda it: datetime.fromisoformat(it).replace(tzinfo=UTC)),
    "rough": ("timestamp(3)", lambda it: datetime.fromisoformat(it).replace(tzinfo=UTC)), "sent": ("timestamptz", datetime.fromisoformat),
    "opens": ("time", str), "token": ("uuid", str), "body": ("text", str), "raw": ("bytea", lambda it: bytes.fromhex(it[2:])),
    "document": ("jsonb", json.dumps), "tags": ("text[]", list), "counts": ("int[]", list), "tokens": ("uuid[]", list)}
LARGE = """body = (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500) i),
    raw = (SELECT decode(string_agg(md5(i::text), ''), 'hex') FROM generate_series(1, 500) i),
    document = (SELECT jsonb_agg(md5(i::text)) FROM generate_series(1, 500) i),
    tags = ARRAY(SELECT md5(i::text) FROM generate_series(1, 500) i),
    counts = ARRAY(SELECT hashint4(i) FROM generate_series(1, 3000) i),
    tokens = ARRAY(SELECT md5(i::text)::uuid FROM generate_series(1, 500) i)"""
INSERT = """INSERT INTO orders SELECT i, 0, true, i / 7.0, -i * 1.25, i / 3.0, 1e45 + i, date '1969-12-30' + i, '2026-01-31 12:00:00.123456',
    '1900-01-01 00:00:00.123', '2026-06-01 01:02:03.000004+05:30', '24:00:00', md5(i::text)::uuid, 'Ž', '\\x00ff', '[1, "a"]', '{{a,NULL}}',
    '{{-1}}', '{{}}' FROM generate_series({}, {}) i;"""


@pytest.fixture(scope="module")
def readers() -> Iterator[Readers]:
    with Readers() as started:
        yield started


def test_mirror_equals_postgresql(broker: Broker, tmp_path: Path, readers: Readers) -> None:
    def end_offset() -> int:
        with broker.connect() as connection:
            return int(connection.list_offset(lake.topic, -1).offset)

    def run_and_compare(statements: str, records: int) -> None:
        expected.append(records)
        database.run(statements)
        wait_until(lambda: end_offset() == sum(expected), "Debezium's records", 180, 0.2)
        assert lake.sync()["bad_records"] == 0
        rows = [json.loads(it, parse_float=Decimal) for it in database.run("SELECT to_json(o) FROM orders o ORDER BY id").splitlines()]
        rows = [tuple(None if value is None else COLUMNS[name][1](value) for name, value in row.items()) for row in rows]
        assert sorted(readers.values(lake.table, *COLUMNS)) == rows
        assert lake.verify("--until", "end") == {"equal": len(rows)}

    expected: list[int] = []
    lake = Lake(Sql(tmp_path, broker.address), fill(broker, "shop.public.orders"))
    lake.table = tmp_path / "lake" / "shop" / "public" / "orders"
    with Postgres() as database:
        database.run(f"CREATE TABLE orders ({', '.join(f'{name} {kind}' for name, (kind, _) in COLUMNS.items())}); {INSERT.format(1, 3)}")
        # Only the last setting is not a default. Without it, Debezium sends nothing for a TRUNCATE.
        settings = {"name": "orders", "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
                    "database.hostname": "127.0.0.1", "database.port": database.port, "database.user": "shop",
                    "database.password": database.password, "database.dbname": "postgres", "topic.prefix": "shop", "skipped.operations": "none"}
        with connector(tmp_path, "debezium", broker.address, settings):
            run_and_compare("", 3)
            run_and_compare(f"INSERT INTO orders (id) VALUES (4); UPDATE orders SET {LARGE} WHERE id < 3; UPDATE orders SET n = 1 WHERE id = 1", 4)
            run_and_compare("UPDATE orders SET n = 2; DELETE FROM orders WHERE id = 3", 6)
            with broker.connect() as connection:
                assert sum(b"__debezium_unavailable_value" in (it.value or b"") for it in connection.records(lake.topic)) == 3
            run_and_compare(f"{INSERT.format(5, 5)} TRUNCATE orders; {INSERT.format(2, 3)}", 4)


def test_sync_takes_over_from_the_sink_of_kafka_connect(broker: Broker, tmp_path: Path, readers: Readers) -> None:
    def rows() -> int:
        if not (lake.table / "metadata" / "version-hint.text").exists():
            return 0
        return sum(int(it["summary"].get("added-records", 0)) for it in lake.metadata()["snapshots"])

    lake = Lake(Sql(tmp_path, broker.address), fill(broker, "events", [{"id": 0}, {"id": 1}], [{"id": 2}]))
    fill(broker, "control-iceberg")
    settings = {"name": "events", "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "topics": "events",
                "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
                "iceberg.kafka.bootstrap.servers": broker.address, "iceberg.control.commit.interval-ms": 1000, "iceberg.tables": "events",
                "iceberg.catalog.type": "hadoop", "iceberg.catalog.warehouse": lake.table.parent.as_uri(), "iceberg.tables.auto-create-enabled": "true"}
    flags = ["--take-over-from", "connect-events"]
    with connector(tmp_path, "iceberg-java", broker.address, settings):
        wait_until(lambda: rows() == 3, "the connector's first rows", 180, 0.2)
        append(broker, "events", [{"id": 3}])
        wait_until(lambda: rows() == 4, "the connector's next row", 180, 0.2)
        assert "is running" in lake.sync(*flags, code=1)
    append(broker, "events", [{"id": 4}], 1)

    # The table is then as it was before the connector's last commit.
    last = lake.metadata()["current-snapshot-id"]
    readers.change(lake.table, "table.manage_snapshots().rollback_to_snapshot(table.current_snapshot().parent_snapshot_id).commit()")
    assert "does not have yet" in lake.sync(*flags, code=1)
    readers.change(lake.table, f"table.manage_snapshots().set_current_snapshot({last}).commit()")
    assert "no snapshot" in lake.sync("--take-over-from", "connect-other", code=1)
    lake.sync(*flags)
    assert sorted(readers.values(lake.table, "id")) == [(it,) for it in range(5)]
    assert lake.verify() == {"equal": 1, "unverifiable": 4}
