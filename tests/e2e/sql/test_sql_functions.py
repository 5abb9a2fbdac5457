"""Functions in ksqlDB's syntax. The unit tests in sql/dialect/src/functions cover their results."""

import subprocess
from pathlib import Path

from brokers import Broker
from sql import SQL_BINARY, Sql, fill


def test_calls_in_ksqldb_syntax_give_the_documented_results(broker: Broker, tmp_path: Path) -> None:
    fill(broker, "calls", [{"name": "stream", "ms": 90_000, "sizes": [1, 2, 3]}])
    cases = {
        "SUBSTRING(name, -3)": "eam",
        "name + '!'": "stream!",
        "ROUND(-2.5)": -2,
        "CAST('yes' AS BOOLEAN)": True,
        "UNIX_TIMESTAMP(TIMESTAMPADD(MINUTES, 2, FROM_UNIXTIME(ms)))": 210_000,
        "TIMESTAMPTOSTRING(ms, 'yyyy-MM-dd''T''HH:mm', 'Asia/Tokyo')": "1970-01-01T09:01",
        "TRANSFORM(FILTER(sizes, x => x > 1), x => x * 10)": [20, 30],
        "ARRAY_INTERSECT(ARRAY[3, 1], sizes)": [3, 1],
        "ENTRIES(MAP_UNION(MAP('b' := 1), MAP('a' := 2)), true)[1]->k": "a",
        "TO_JSON_STRING(STRUCT(ID := 1, TAGS := SPLIT('a,b', ',')))": '{"ID":1,"TAGS":["a","b"]}',
    }
    [row] = Sql(tmp_path, broker.address).rows(f"SELECT {', '.join(cases)} FROM calls")
    assert dict(zip(cases, row, strict=True)) == cases


def test_overflow_and_invalid_literals_are_errors(broker: Broker, tmp_path: Path) -> None:
    fill(broker, "large", [{"n": 2**63 - 1}, {"n": 1}])
    sql = Sql(tmp_path, broker.address)
    cases = {
        "SELECT n + 1 FROM large": "overflow",
        "SELECT TRANSFORM(ARRAY[n], x => x * 2) FROM large": "overflow",
        "SELECT SUM(n) FROM large": "SUM overflows BIGINT",
        "SELECT TIMESTAMPTOSTRING(n, 'QQ') FROM large EMIT CHANGES": "invalid date pattern 'QQ'",
        "SELECT UNIX_TIMESTAMP() FROM large EMIT CHANGES": "not supported",
    }
    for statement, message in cases.items():
        done = sql.run(statement, code=None)
        assert done.returncode != 0 and message in done.stderr, statement


def test_push_query_follows_the_session_setting_on_error(broker: Broker, tmp_path: Path) -> None:
    fill(broker, "divisors", [{"n": 0}, {"n": 2}])
    sql = Sql(tmp_path, broker.address)
    query = "SELECT COALESCE(6 / n, -1) AS q FROM divisors EMIT CHANGES LIMIT 2"
    done = sql.run(f"SET 'on_error' = 'null'; {query}", "--csv")
    assert done.stdout.split()[-3:] == ["q", "-1", "3"], done
    assert "error in the failed record at offset 0 of divisors-0" in done.stderr
    done = sql.run(f"SET 'on_error' = 'fail'; {query}", code=1)
    assert "stopped the query at the failed record at offset 0" in done.stderr


def test_session_setting_on_error_is_the_default_of_persistent_queries(tmp_path: Path) -> None:
    script = """
        CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=1);
        SET 'on_error' = 'null';
        CREATE TABLE kept AS SELECT id, 6 / n AS q FROM t;
        CREATE TABLE dropped WITH (ON_ERROR='log') AS SELECT id, 6 / n AS q FROM t;
        INSERT INTO t VALUES (1, 2), (1, 0);
        ASSERT ROWS kept VALUES (1, NULL);
        ASSERT NO ROWS dropped;
        ASSERT ERROR 'KEPT: failed record t/0@1';
        ASSERT ERROR 'DROPPED: failed record t/0@1';
    """
    (tmp_path / "nulls.sql").write_text(script)
    done = subprocess.run([SQL_BINARY, "test", tmp_path / "nulls.sql"], capture_output=True, text=True)
    assert done.returncode == 0 and "1 test passed" in done.stdout, done


def test_aggregates_survive_restarts_and_subtract_the_rows_of_tables(tmp_path: Path) -> None:
    script = """
        CREATE STREAM s (k STRING KEY, n INT, tag STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE t (id INT PRIMARY KEY, k STRING, n INT, tag STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE of_stream AS SELECT k, LATEST_BY_OFFSET(n, 2) AS last, EARLIEST_BY_OFFSET(tag) AS first, TOPK(n, 2) AS best,
            COLLECT_SET(tag) AS tags, SUM(DISTINCT n) AS total FROM s GROUP BY k;
        CREATE TABLE of_table AS SELECT k, COLLECT_LIST(n) AS every, HISTOGRAM(tag) AS tags, ROUND(STDDEV_SAMP(n)) AS spread FROM t GROUP BY k;
        BEGIN;
        INSERT INTO s VALUES ('a', 5, NULL), ('a', 9, 'x'), ('a', 5, 'y'), ('a', NULL, 'x');
        INSERT INTO t VALUES (1, 'a', 90, 'x'), (2, 'a', 2, 'y'), (3, 'a', 4, 'y'), (1, 'a', 6, 'z');
        COMMIT EVERY 1 RECORDS AND RESTART;
        ASSERT ROWS of_stream VALUES ('a', ARRAY[9, 5], 'x', ARRAY[9, 5], ARRAY[NULL, 'x', 'y'], 14);
        ASSERT ROWS of_table VALUES ('a', ARRAY[2, 4, 6], MAP('y' := 2, 'z' := 1), 2);
    """
    (tmp_path / "aggregates.sql").write_text(script)
    done = subprocess.run([SQL_BINARY, "test", tmp_path / "aggregates.sql"], capture_output=True, text=True)
    assert done.returncode == 0 and "1 test passed" in done.stdout, done
