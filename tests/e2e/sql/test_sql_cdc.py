"""Foreign-key joins over change data capture: Debezium's records of a random history, and rows with many children."""

import json
import os
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb
import pytest
from brokers import Broker, wait_until
from sql import Sql, append, fill, offline, record
from sql_workers import BROKER_SETTINGS, QUICK_FAILOVER, Service

SETTINGS = BROKER_SETTINGS
FIRST_SEED = int(os.environ.get("SEED", "0"))

# The columns of each table's key, and the others, with the number of their values.
TABLES = {
    "customers": ({"id": 4}, {"region": 3}),
    "orders": ({"id": 8}, {"customer_id": 5, "rate": 9}),
    "items": ({"order_id": 9, "line": 2}, {"quantity": 9}),
}
CHAIN = """items i JOIN orders o ON i.pk->order_id = o.pk->id
           JOIN customers c ON c.pk = STRUCT(id := o.after->customer_id)"""
CHAIN_IN_DUCKDB = "items i JOIN orders o ON order_id = o.id JOIN customers c ON customer_id = c.id"
# Each query, and its rows in DuckDB.
QUERIES = {
    "enriched": (
        "SELECT o.pk, o.pk->id AS id, c.after->region FROM orders o LEFT JOIN customers c ON o.after->customer_id = c.pk->id",
        "SELECT o.id, region FROM orders o LEFT JOIN customers c ON customer_id = c.id"),
    "lines": (
        f"SELECT i.pk, i.pk->order_id, i.pk->line, o.after->rate, c.after->region FROM {CHAIN}",
        f"SELECT order_id, line, rate, region FROM {CHAIN_IN_DUCKDB}"),
    "revenue": (
        f"SELECT c.after->region, sum(i.after->quantity * o.after->rate) AS total FROM {CHAIN} WHERE c.after->region IS NOT NULL GROUP BY c.after->region",
        f"SELECT region, sum(quantity * rate) AS total FROM {CHAIN_IN_DUCKDB} WHERE region IS NOT NULL GROUP BY region"),
}


def columns(names: Any) -> str:
    return ", ".join(f"{it} INT" for it in names)


def values(rows: Any) -> str:
    return ", ".join(f"({', '.join('NULL' if it is None else str(it) for it in row)})" for row in rows)


def change(rng: random.Random, tables: dict[str, dict[str, Any]], time: int) -> Iterator[str]:
    """Changes a row, and yields Debezium's records. A tombstone follows the record of a deletion."""
    table = rng.choice(list(TABLES))
    key_columns, others = TABLES[table]
    key = {name: rng.randrange(count) for name, count in key_columns.items()}
    before = tables[table].pop(json.dumps(key), None)
    after = key | {name: rng.choice([None, *range(count), *range(count)]) for name, count in others.items()}
    is_deleted = before is not None and rng.random() < 0.25
    if not is_deleted:
        tables[table][json.dumps(key)] = after
    envelope = {"before": before, "after": None if is_deleted else after, "op": "d" if is_deleted else "u" if before else "c"}
    # The topics lag by different times, so children arrive before their parents, and after them.
    start = f"PRODUCE '{table}' PARTITION {sum(key.values()) % 2} ROWTIME {time + rng.randrange(30)} KEY '{json.dumps(key)}'"
    yield f"{start} VALUE '{json.dumps(envelope)}'"
    if is_deleted:
        yield f"{start} VALUE NULL"


def history(seed: int, database: duckdb.DuckDBPyConnection, exercised: set[str]) -> Iterator[str]:
    rng = random.Random(seed)
    tables: dict[str, dict[str, Any]] = {it: {} for it in TABLES}
    for name, (key, others) in TABLES.items():
        yield f"CREATE TABLE {name} (pk STRUCT<{columns(key)}> PRIMARY KEY, after STRUCT<{columns(key | others)}>) WITH (KAFKA_TOPIC='{name}', FORMAT='JSON')"
    for name, (query, _) in QUERIES.items():
        yield f"CREATE TABLE {name} AS {query}"
    for part, pace in enumerate(["", " EVERY 3 RECORDS AND RESTART", " EVERY 20 RECORDS"]):
        yield "BEGIN"
        for number in range(50):
            yield from change(rng, tables, 100 * part + number)
        yield f"COMMIT{pace}"
        for name, (key, others) in TABLES.items():
            database.execute(f"CREATE OR REPLACE TABLE {name} ({columns(key | others)})")
            if tables[name]:
                database.execute(f"INSERT INTO {name} VALUES {values(it.values() for it in tables[name].values())}")
        for name, (_, query) in QUERIES.items():
            result = database.execute(query)
            names = ", ".join(it[0] for it in result.description)
            if rows := result.fetchall():
                exercised.add(name)
            yield f"ASSERT ROWS {name} ({names}) VALUES {values(rows)}" if rows else f"ASSERT NO ROWS {name}"


@pytest.mark.parametrize("count", [2, pytest.param(40, marks=pytest.mark.nightly)])
def test_joins_of_debezium_topics_agree_with_duckdb(tmp_path: Path, count: int) -> None:
    database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "autoload_known_extensions": False})
    exercised: set[str] = set()
    seeds = range(FIRST_SEED, FIRST_SEED + count)
    script = "".join(f"--@test: seed {seed}\n" + "".join(f"{it};\n" for it in history(seed, database, exercised)) for seed in seeds)
    assert exercised == set(QUERIES)
    (tmp_path / "cdc.sql").write_text(script)
    with offline(tmp_path) as sql:
        result = sql.run("test", tmp_path / "cdc.sql", code=None)
    assert result.stdout.splitlines()[-1] == f"{count} tests passed", result.stdout + result.stderr


def test_all_slices_of_an_update_have_the_headers_of_its_record(tmp_path: Path) -> None:
    # The first slice of a join that another one follows has 128 rows.
    (tmp_path / "headers.sql").write_text(f"""
        CREATE TABLE t (id INT PRIMARY KEY, parent INT) WITH (KAFKA_TOPIC='t', FORMAT='JSON');
        CREATE TABLE r AS SELECT a.id, c.parent FROM t a JOIN t b ON a.parent = b.id LEFT JOIN t c ON b.parent = c.id;
        CREATE STREAM log (trace BYTES HEADER('trace')) WITH (KAFKA_TOPIC='R', VALUE_FORMAT='JSON');
        CREATE TABLE traces AS SELECT FROM_BYTES(trace, 'utf8') AS trace, count(*) AS n FROM log GROUP BY FROM_BYTES(trace, 'utf8');
        BEGIN; INSERT INTO t VALUES {values((it, 0) for it in range(1, 201))}; COMMIT;
        BEGIN; PRODUCE 't' HEADER 'trace' 'abc' KEY '0' VALUE '{{}}'; COMMIT;
        ASSERT ROWS traces VALUES ('abc', 200);""")
    with offline(tmp_path) as sql:
        sql.run("test", tmp_path / "headers.sql")


def declare(name: str) -> str:
    return f"""CREATE TABLE children (id STRING PRIMARY KEY, parent STRING) WITH (KAFKA_TOPIC='{name}-children', VALUE_FORMAT='JSON');
               CREATE TABLE parents (id STRING PRIMARY KEY, color STRING) WITH (KAFKA_TOPIC='{name}-parents', VALUE_FORMAT='JSON');"""


def test_push_query_follows_the_changes_of_the_parent(broker: Broker, tmp_path: Path, name: str) -> None:
    fill(broker, f"{name}-children", [record({"parent": "p"}, "a")])
    fill(broker, f"{name}-parents", [record({"color": "red"}, "p")])
    sql = Sql(tmp_path, broker.address, flags=["--service", name])
    query = "SELECT c.id AS id, color FROM children c JOIN parents p ON c.parent = p.id EMIT CHANGES"
    assert f"from topic {name}-parents, for a foreign-key join" in sql(f"{declare(name)} EXPLAIN {query}")
    with sql.push(query) as push:
        assert push.take(1) == [{"id": "a", "color": "red"}]
        append(broker, f"{name}-parents", [record(None, "p")])
        assert push.take(1) == [{"id": "a", "color": None, "$deleted": True}]


@pytest.mark.nightly
def test_parent_of_more_rows_than_fit_in_memory_is_updated_through_a_crash(broker: Broker, tmp_path: Path, name: str) -> None:
    count = 100_000
    fill(broker, f"{name}-children", [record({"parent": "p"}, f"child-{it}", 2) for it in range(count)])
    fill(broker, f"{name}-parents", [record({"color": "red" * 100}, "p", 1)])
    with Service(tmp_path, broker.address) as service:
        worker = service.worker("--max-query-memory", "8MiB", *QUICK_FAILOVER)
        worker.http.run(f"""{declare(name)} CREATE TABLE colors WITH (KAFKA_TOPIC='{name}-out') AS
            SELECT LEN(color) AS size, count(*) AS n FROM children c JOIN parents p ON c.parent = p.id GROUP BY LEN(color)""")

        def counts() -> dict[int, int]:
            latest = {int.from_bytes(it.key() or b""): json.loads(it.value() or "null") for it in service.committed(f"{name}-out")}
            return {size: it["N"] for size, it in latest.items() if it}

        wait_until(lambda: counts() == {300: count}, "the first join", 300, 0.5)
        append(broker, f"{name}-parents", [record({"color": "blue" * 100}, "p", 3)])
        wait_until(lambda: 400 in counts(), "the first updates", 300, 0.05)
        worker.kill()
        assert sum(counts().values()) == count
        worker.start()
        wait_until(lambda: counts() == {400: count}, "all updates", 300, 0.5)
