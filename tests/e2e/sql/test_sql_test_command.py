"""`ottla-sql test` as a user runs it."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import ROOT
from sql import Sql, offline

SETUP = """CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE sums AS SELECT k, sum(n) AS total FROM s GROUP BY k HAVING sum(n) > 0;
"""

PASSING = """
--@test: a table emits each change, and one per key in a batch
INSERT INTO s VALUES ('a', 1), ('a', 2), ('a', -3);
ASSERT VALUES sums VALUES ('a', 1), ('a', 3);
ASSERT NULL VALUES sums KEY ('a');
BEGIN; INSERT INTO s VALUES ('a', 1), ('a', 2); COMMIT;
RESTART;
INSERT INTO s VALUES ('a', 4);
ASSERT VALUES sums (total) VALUES (3), (7);
ASSERT NO VALUES sums;
ASSERT ROWS sums VALUES ('a', 7);
ASSERT TABLE sums (k STRING PRIMARY KEY, total BIGINT);
ASSERT STREAM s WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');

--@test: a schema id, and Protobuf without a registry
REGISTER SCHEMA 'people' AVRO FROM 'user.avsc';
CREATE STREAM bare WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT k, CAST(n AS STRING) AS name FROM s;
CREATE STREAM pinned WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1) AS SELECT * FROM bare;
INSERT INTO s VALUES ('a', 1);
ASSERT VALUES pinned VALUES ('a', '1');
ASSERT STREAM pinned WITH (KAFKA_TOPIC='PINNED', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1);

--@test: tombstones and a registered schema
REGISTER SCHEMA 'users-value' AVRO FROM 'user.avsc';
CREATE SOURCE TABLE users (k STRING PRIMARY KEY) WITH (KAFKA_TOPIC='users', VALUE_FORMAT='AVRO');
CREATE STREAM named WITH (VALUE_FORMAT='PROTOBUF') AS SELECT s.k AS k, name FROM s LEFT JOIN users ON s.k = users.k;
PRODUCE 'users' KEY 'a' VALUE X'0000000063'; -- an unknown schema id
ASSERT ERROR 'undecodable record users/0@0';
INSERT INTO users VALUES ('a', 'Ann');
INSERT INTO s VALUES ('a', 1);
INSERT NULL VALUES users (k) KEY ('a');
INSERT INTO s VALUES ('a', 1);
ASSERT VALUES named VALUES ('a', 'Ann'), ('a', NULL);

--@test: replacing keeps the state, and pausing delays the input
INSERT INTO s VALUES ('a', 1);
CREATE OR REPLACE TABLE sums AS SELECT k, sum(n) AS total FROM s WHERE n < 100 GROUP BY k HAVING sum(n) > 0;
PAUSE sums;
INSERT INTO s VALUES ('a', 100), ('a', 2);
ASSERT ROWS sums VALUES ('a', 1);
RESUME sums;
ASSERT VALUES sums VALUES ('a', 1), ('a', 3);

--@test: headers, maps, doubles, sinks and the latest offset
CREATE STREAM h (m MAP<STRING, DOUBLE>, trace BYTES HEADER('trace')) WITH (KAFKA_TOPIC='h', VALUE_FORMAT='JSON');
PRODUCE 'h' VALUE '{}';
SET 'auto.offset.reset' = 'latest';
CREATE SINK archive WITH (TARGET='lake') AS SELECT m, FROM_BYTES(trace, 'utf8') AS id FROM h;
RESTART;
PRODUCE 'h' ROWTIME 5 HEADER 'trace' 'it''s' VALUE '{"m": {"b": 0.30000000000000004, "a": 1}}';
ASSERT ROWS archive (ROWTIME, m, id) VALUES (5, MAP('a' := 1.0, 'b' := 0.3), 'it''s');

--@test: windowed input, and a chain of windows
CREATE STREAM w (k STRING KEY, n INT) WITH (KAFKA_TOPIC='w', VALUE_FORMAT='JSON', WINDOW_TYPE='SESSION');
INSERT INTO w (k, n, WINDOWSTART, WINDOWEND) VALUES ('a', 1, 5, 9);
ASSERT VALUES w (WINDOWEND, k) VALUES (9, 'a');
CREATE TABLE first AS SELECT k, count(*) AS c FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL;
CREATE STREAM firsts (k STRING KEY, c BIGINT) WITH (KAFKA_TOPIC='FIRST', VALUE_FORMAT='JSON', WINDOW_TYPE='TUMBLING', WINDOW_SIZE='1 SECOND');
CREATE TABLE second AS SELECT k, max(c) AS c FROM firsts WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k EMIT FINAL;
INSERT INTO s (ROWTIME, k, n) VALUES (0, 'a', 1), (1000, 'a', 1), (1001, 'a', 1);
ADVANCE TIME TO END;
ASSERT VALUES second VALUES ('a', 2);

--@test: joins and aggregates keep their state when their sources are widened
CREATE TABLE t (k STRING PRIMARY KEY, d DECIMAL(4, 1), r STRUCT<x INT, m MAP<STRING, INT>>) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
CREATE STREAM o (k STRING KEY, w INT) WITH (KAFKA_TOPIC='o', VALUE_FORMAT='JSON');
CREATE STREAM known AS SELECT s.k AS k, n, d, r->x AS x, r->m['a'] AS a FROM s JOIN t ON s.k = t.k;
CREATE STREAM pairs AS SELECT s.k AS k, n, w FROM s LEFT JOIN o WITHIN 1 HOUR ON s.k = o.k;
CREATE TABLE totals AS SELECT 'all' AS g, sum(d) AS d, collect_list(r->x) AS xs FROM t GROUP BY 'all';
CREATE TABLE newest AS SELECT k, latest_by_offset(n) AS n, min(n) AS low, avg(n) AS mean FROM s GROUP BY k;
INSERT INTO t VALUES ('a', 1.5, STRUCT(x := -1, m := MAP('a' := 7))), ('b', 2, STRUCT(x := 2));
INSERT INTO s VALUES ('a', -5), ('b', 1);
CREATE OR REPLACE STREAM s (k STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE OR REPLACE TABLE t (k STRING PRIMARY KEY, d DECIMAL(9, 3), r STRUCT<y STRING, x BIGINT, m MAP<STRING, BIGINT>>) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');
CREATE OR REPLACE STREAM known AS SELECT s.k AS k, n, d, r->x AS x, r->m['a'] AS a, r->y AS y FROM s JOIN t ON s.k = t.k;
INSERT INTO t VALUES ('b', 100000.125, STRUCT(x := 5000000000, y := 'new'));
RESTART;
INSERT INTO s VALUES ('a', 5000000001), ('b', 3);
INSERT INTO o VALUES ('a', 0);
ASSERT VALUES known (k, n, d, x, a, y) VALUES
  ('a', -5, 1.5, -1, 7, NULL), ('b', 1, 2, 2, NULL, NULL), ('a', 5000000001, 1.5, -1, 7, NULL), ('b', 3, 100000.125, 5000000000, NULL, 'new');
ASSERT VALUES pairs (n, w) VALUES (-5, 0), (5000000001, 0);
ASSERT ROWS totals VALUES ('all', 100001.625, ARRAY[-1, 5000000000]);
ASSERT ROWS newest VALUES ('a', 5000000001, -5, 2499999998), ('b', 3, 1, 2);
ASSERT ROWS sums VALUES ('a', 4999999996), ('b', 4);

--@test: an expected error
--@expected.error: io.confluent.ksql.util.KsqlException
--@expected.message: ON_ERROR='fail'
CREATE STREAM q WITH (ON_ERROR='fail') AS SELECT k, 1 / n AS q FROM s;
INSERT INTO s VALUES ('a', 0);
"""

# Statements, and a part of their failure. Each follows one row of `s`.
FAILING = [
    ("ASSERT VALUES sums VALUES ('a', 2)", "the next record of SUMS differs from the expected row"),
    ("ASSERT VALUES sums VALUES ('a', 1), ('a', 1)", "SUMS has no record for expected row 2 of 2"),
    ("ASSERT NULL VALUES sums KEY ('a')", "differs"),
    ("ASSERT NO VALUES sums", "SUMS has 1 more record"),
    ("ASSERT NO ROWS sums", "0 missing, 1 unexpected"),
    ("ASSERT ROWS s VALUES ('a', 1), ('a', 1)", "1 missing, 0 unexpected"),
    ("ASSERT ERROR 'late'", "the queries reported 0 bad rows"),
    ("ASSERT STREAM sums", "has the kind (table) instead of (stream)"),
    ("ASSERT STREAM s (k STRING KEY, n BIGINT)", "has the columns (K STRING KEY, N INT)"),
    ("PRODUCE 's' KEY 'a' VALUE '{'", "no ASSERT ERROR matches 1 bad row\nSUMS: undecodable record s/0@1"),
    ("PRODUCE 's' VALUE X'0'", "expected pairs of hexadecimal digits"),
    ("PRODUCE 's' PARTITION 99999999 VALUE NULL", "a partition below 1000"),
    ("ASSERT VALUES sums (nothing) VALUES (1)", "no key or value column nothing"),
    ("ASSERT NO ROWS nothing", "there is no stream or table nothing"),
    ("ASSERT NO ROWS sums sums", "expected a semicolon"),
    ("ASSERT TOPIC s", "expected VALUES, NULL VALUES"),
    ("BEGIN", "without the COMMIT"),
    ("BEGIN; ASSERT NO ROWS s", "add COMMIT"),
    ("SELECT * FROM s", "a test cannot run SELECT"),
    ("RUN SCRIPT 'missing.sql'", "cannot read"),
    ("RUN SCRIPT 'loop.sql'", "check that no script runs itself"),
    ("--@expected.message: boom\n", "all statements succeeded"),
    ("--@expected.message: boom\nDROP STREAM nothing", 'the error does not contain "boom"'),
    ("--@expected.error:\nASSERT NO ROWS sums", "1 unexpected"),
]


@pytest.fixture
def sql(tmp_path: Path) -> Iterator[Sql]:
    with offline(tmp_path) as program:
        yield program


def test_examples_of_the_manual_print_what_it_shows(sql: Sql, tmp_path: Path) -> None:
    blocks = re.findall(r"```\w+\n(.*?)```", (ROOT / "docs" / "sql" / "testing.md").read_text(), re.S)
    pipeline, tests, console, failure = blocks[:4]
    (tmp_path / "pipeline.sql").write_text(pipeline)
    (tmp_path / "orders_test.sql").write_text(tests)
    assert sql("test", ".") == console.split("\n", 1)[1]
    (tmp_path / "orders_test.sql").write_text(tests.replace("large VALUES (2, 150)", "large VALUES (2, 15)"))
    result = sql.run("test", "orders_test.sql", "--filter", "large", code=1)
    assert result.stdout == failure and "1 of 1 test failed" in result.stderr


def test_every_statement_of_a_test_works(sql: Sql, tmp_path: Path) -> None:
    (tmp_path / "user.avsc").write_text('{"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]}')
    results = sql.json("test", "-", stdin=SETUP + PASSING, code=None)
    assert [it["failure"] for it in results] == [None] * PASSING.count("--@test")


def test_each_failure_has_its_reason(sql: Sql, tmp_path: Path) -> None:
    (tmp_path / "loop.sql").write_text("RUN SCRIPT 'loop.sql'; RUN SCRIPT 'loop.sql'; RUN SCRIPT 'loop.sql'")
    script = SETUP + "INSERT INTO s VALUES ('a', 1);\n" + "".join(f"--@test: {number}\n{it};\n" for number, (it, _) in enumerate(FAILING))
    results = sql.json("test", "-", stdin=script, code=1)
    for result, (statement, reason) in zip(results, FAILING, strict=True):
        assert not result["passed"] and reason in result["failure"]["message"], statement
    rows = [{"status": status, "values": ["a", total], "deleted": False} for status, total in [("expected", 2), ("actual", 1)]]
    assert {it: results[0]["failure"][it] for it in ("line", "columns", "rows")} == {"line": 5, "columns": ["K", "TOTAL"], "rows": rows}


def test_errors_point_into_the_script(sql: Sql, tmp_path: Path) -> None:
    (tmp_path / "a.sql").write_text(SETUP + "--@test: a\nASSERT VALUES sums (k, totl) VALUES ('a', 1);\n--@test: b\nASSERT ROWS\n  sums VALUES ('a' 1);")
    output = sql("test", "a.sql", code=1)
    assert "a.sql:4:24: " in output and "a.sql:7:20: " in output


def test_no_tests_is_an_error(sql: Sql, tmp_path: Path) -> None:
    (tmp_path / "pipeline.sql").write_text(SETUP)
    assert "found no tests" in sql.error("test", ".", code=2)
    assert "no test has" in sql.error("test", "pipeline.sql", "--filter", "nothing", code=2)
    assert "unknown directive" in sql.run("test", "-", stdin="--@tset: a", code=None).stderr
