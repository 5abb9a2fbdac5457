"""ksqlDB's statements around queries: variables, scripts, types, ALTER, PRINT and ASSERT."""

from pathlib import Path
from typing import Any

import pytest
from brokers import Broker, Ottla, free_port, wait_until
from registries import Registry, avro
from sql import Sql, append, fill, record
from sql_workers import Service

SCHEMA = """
SET 'cache.max.bytes.buffering' = '0';
CREATE TYPE place AS STRUCT<city STRING>;
CREATE OR REPLACE STREAM ${stream} (name STRING) WITH (KAFKA_TOPIC='${topic}', VALUE_FORMAT='JSON', PARTITIONS=${partitions});
ALTER STREAM ${stream} ADD COLUMN home place;
ASSERT TOPIC '${topic}' WITH (PARTITIONS=${partitions});
"""


@pytest.fixture
def sql(broker: Broker, tmp_path: Path, name: str) -> Sql:
    return Sql(tmp_path, broker.address, flags=["--service", name[-60:]])


def test_script_with_variables_types_and_alter_runs_twice(sql: Sql, name: str, tmp_path: Path) -> None:
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy" / "schema.sql").write_text(SCHEMA)
    (tmp_path / "deploy" / "main.sql").write_text("DEFINE stream = 'people'; DEFINE partitions = '2'; RUN SCRIPT 'schema.sql';")
    script = """RUN SCRIPT 'deploy/main.sql'; CREATE STREAM IF NOT EXISTS cities WITH (KAFKA_TOPIC='${topic}-out') AS SELECT home->city FROM people;
        RUN SCRIPT 'deploy/main.sql'; INSERT INTO ${stream} VALUES ('${who}', STRUCT(city := 'Oslo')); UNDEFINE topic;
        SELECT * FROM people; SHOW TYPES; SHOW VARIABLES; DESCRIBE STREAMS"""
    place = "STRUCT<CITY STRING>"
    assert sql.rows(script, "--define", f"topic={name}", "-d", "who=O'Neil") == [
        ("O'Neil", {"CITY": "Oslo"}), ("PLACE", place), ("PARTITIONS", "2"), ("STREAM", "people"), ("WHO", "O'Neil"),
        ("CITIES", "CITY", "STRING", "value"), ("PEOPLE", "NAME", "STRING", "value"), ("PEOPLE", "HOME", place, "value")]
    assert "deploy/schema.sql: line 4, column 26: ${stream} is not" in sql.error("RUN SCRIPT 'deploy/schema.sql'", code=2)
    assert f"the topic {name} exists with 2 partitions" in sql.error(f"ASSERT NOT EXISTS TOPIC '{name}' TIMEOUT 0 SECONDS")


def test_print_shows_records_of_any_format(sql: Sql, broker: Broker, name: str) -> None:
    fill(broker, name, [record({"n": 1}, key="a", timestamp=0), record(b"\xff\0"), record(None, key="a"), record(b"last")])
    first, *rows = sql.rows(f"PRINT '{name}' FROM BEGINNING LIMIT 3; PRINT '{name}' FROM BEGINNING INTERVAL 3 LIMIT 2")
    assert first[0].startswith("1970-01-01") and first[1:] == (0, 0, "a", '{"n": 1}')
    assert [it[2:] for it in rows] == [(1, None, "\\xff\\x00"), (2, "a", None), first[2:], (3, None, "last")]
    with sql.push(f"PRINT '{name}'") as printed:
        wait_until(lambda: append(broker, name, [b"new"]) or printed.has_rows(), "a new record to be printed", pause=0.1)
        assert printed.take(1)[0]["value"] == "new"


def test_http_has_variables_and_reads_no_script(broker: Broker, tmp_path: Path) -> None:
    (tmp_path / "secret.sql").write_text("SELECT 'confidential'")
    with Service(tmp_path, broker.address) as service:
        http = service.worker().http
        assert http.run("DEFINE n = '2'; SELECT ${n} + 1") == [[3]] and http.run("SHOW VARIABLES") == []
        assert ["auto.offset.reset", "latest"] in http.run("SET 'auto.offset.reset' = 'latest'; SHOW PROPERTIES")
        assert "only the command line" in http.error(f"RUN SCRIPT '{tmp_path / 'secret.sql'}'")


@pytest.mark.nightly
@pytest.mark.ottla_only
def test_assert_schema_and_print_use_the_registry(own: Any, tmp_path: Path) -> None:
    node = own(kind=Ottla, arguments=["--schema-registry", f"127.0.0.1:{free_port()}"]).start()
    registry = Registry(node)
    schema = registry.register("t-value", avro({"name": "n", "type": "long"}))["id"]
    fill(node, "t", [b"\0" + schema.to_bytes(4) + b"\2"])
    sql = Sql(tmp_path, node.address, flags=["--registry", registry.url])
    sql(f"""ASSERT SCHEMA SUBJECT 't-value'; ASSERT SCHEMA ID {schema}; ASSERT SCHEMA SUBJECT 't-value' ID {schema};
        ASSERT NOT EXISTS SCHEMA SUBJECT 'other'; ASSERT NOT EXISTS SCHEMA ID 999; ASSERT NOT EXISTS SCHEMA SUBJECT 't-value' ID 999""")
    assert "the schema of subject other does not exist" in sql.error("ASSERT SCHEMA SUBJECT 'other' TIMEOUT 0 SECONDS")
    assert sql.json("PRINT t FROM BEGINNING LIMIT 1")[0]["value"] == '{"n":1}'
