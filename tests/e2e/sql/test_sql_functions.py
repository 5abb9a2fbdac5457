"""Functions in ksqlDB's syntax. The unit tests in sql/dialect/src/functions cover their results."""

from pathlib import Path

from brokers import Broker
from sql import Sql, fill


def test_calls_in_ksqldb_syntax_give_the_documented_results(broker: Broker, tmp_path: Path) -> None:
    fill(broker, "calls", [{"name": "stream", "ms": 90_000, "sizes": [1, 2, 3]}])
    cases = {
        "SUBSTRING(name, -3)": "eam",
        "name + '!'": "stream!",
        "ROUND(-2.5)": -2,
        "CAST('yes' AS BOOLEAN)": False,
        "UNIX_TIMESTAMP(TIMESTAMPADD(MINUTES, 2, FROM_UNIXTIME(ms)))": 210_000,
        "TIMESTAMPTOSTRING(ms, 'yyyy-MM-dd''T''HH:mm', 'Asia/Tokyo')": "1970-01-01T09:01",
        "TRANSFORM(FILTER(sizes, x => x > 1), x => x * 10)": [20, 30],
        "ARRAY_INTERSECT(ARRAY[3, 1], sizes)": [3, 1],
        "ENTRIES(MAP_UNION(MAP('b' := 1), MAP('a' := 2)), true)[1]->k": "a",
        "TO_JSON_STRING(STRUCT(id := 1, tags := SPLIT('a,b', ',')))": '{"ID":1,"TAGS":["a","b"]}',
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
