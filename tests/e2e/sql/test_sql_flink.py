"""`ottla-sql --flink`. The nightly tests run each query on both engines, and compare the results."""

import json
import random
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import flink
import pytest
from brokers import Broker, wait_until
from registries import WITH_REGISTRY, registry_url
from sql import Sql, fill, record
from sql_workers import BROKER_SETTINGS, Service, Worker

START = 1_700_000_000_000
# Each stream ends with rows at this time, which close Ottla's windows. Queries filter them out.
END = START + 86_400_000

DEFINITIONS = """
CREATE STREAM orders (id BIGINT KEY, customer STRING, quantity INT, total DECIMAL(8,2), weight DOUBLE, placed TIMESTAMP,
    due DATE, note STRING, extra STRING, sizes ARRAY<INT>, labels MAP<STRING, INT>, address STRUCT<city STRING, zip INT>,
    items ARRAY<STRUCT<sku STRING, n INT>>)
  WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', TIMESTAMP='placed');
CREATE STREAM payments (payer STRING KEY, order_id BIGINT, cents INT)
  WITH (KAFKA_TOPIC='payments', KEY_FORMAT='JSON', VALUE_FORMAT='DELIMITED');
CREATE TABLE customers (name STRING PRIMARY KEY, region STRING, credit INT) WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON');
CREATE TABLE ratings (name STRING PRIMARY KEY, stars INT) WITH (KAFKA_TOPIC='ratings', FORMAT='JSON');
CREATE STREAM returns (id INT KEY, reason STRING, refund DECIMAL(6,2), seen TIMESTAMP)
  WITH (KAFKA_TOPIC='returns', VALUE_FORMAT='AVRO', PARTITIONS=1);
INSERT INTO returns VALUES (1, 'broken', 12.50, '2023-11-14T22:13:20.123'), (2, NULL, 3.00, '2023-11-15T00:00:00'), (3, 'late', 0.10, NULL);
"""

# On a slow machine, Flink would take a source that is still starting for an idle one.
STRICT = "IDLE_TIMEOUT='never'"
# The kind of the output, its properties, and the query.
PERSISTENT = {
    "filter": ("STREAM", STRICT, """SELECT id, total * quantity AS value, weight, placed, due, address, labels, ROWTIME AS ms, ROWOFFSET AS position
        FROM orders WHERE quantity BETWEEN 2 AND 4 AND customer NOT IN ('c1', 'c2') AND note NOT LIKE 'x%'"""),
    "explode": ("STREAM", "KEY_FORMAT='JSON'", "SELECT customer, EXPLODE(items)->sku AS sku FROM orders WHERE quantity > 0 PARTITION BY customer"),
    "avro": ("STREAM", STRICT, "SELECT id, UCASE(reason) AS why, refund, seen FROM returns WHERE refund > 1"),
    "delimited": ("STREAM", STRICT, "SELECT payer, order_id, cents / 7 AS part FROM payments"),
    "group": ("TABLE", STRICT, """SELECT customer, COUNT(*) AS n, SUM(total) AS total, AVG(quantity) AS mean, MIN(weight) AS lightest,
        MAX(note) AS note, COUNT_DISTINCT(quantity) AS kinds, SUM(quantity) FILTER (WHERE weight > 0) AS heavy
        FROM orders GROUP BY customer HAVING COUNT(*) > 1"""),
    "by_offset": ("TABLE", "VALUE_FORMAT='JSON'", """SELECT payer, LATEST_BY_OFFSET(cents) AS last, EARLIEST_BY_OFFSET(cents) AS first,
        COLLECT_LIST(cents) AS every, COLLECT_SET(cents % 3) AS rests FROM payments GROUP BY payer"""),
    "tumbling_final": ("TABLE", STRICT, """SELECT customer, WINDOWSTART AS first, WINDOWEND AS last, SUM(quantity) AS n FROM orders
        WINDOW TUMBLING (SIZE 100500 MILLISECONDS, GRACE PERIOD 5 SECONDS) WHERE quantity > 0 GROUP BY customer EMIT FINAL"""),
    "tumbling_changes": ("TABLE", "KEY_FORMAT='JSON'", """SELECT address->city AS city, quantity % 2 AS odd, COUNT(*) AS n FROM orders
        WINDOW TUMBLING (SIZE 1 MINUTE) WHERE quantity > 0 GROUP BY address->city, quantity % 2 EMIT CHANGES"""),
    "hopping_final": ("TABLE", STRICT, """SELECT quantity, MAX(total) AS most FROM orders
        WINDOW HOPPING (SIZE 1 MINUTE, ADVANCE BY 20 SECONDS, GRACE PERIOD 5 SECONDS) WHERE quantity > 0 GROUP BY quantity EMIT FINAL"""),
    "hopping_changes": ("TABLE", STRICT, """SELECT customer, COUNT(*) AS n FROM orders
        WINDOW HOPPING (SIZE 50 SECONDS, ADVANCE BY 20 SECONDS) WHERE quantity > 0 GROUP BY customer EMIT CHANGES"""),
    "session": ("TABLE", STRICT, """SELECT customer, COUNT(*) AS n, WINDOWEND - WINDOWSTART AS ms FROM orders
        WINDOW SESSION (10 SECONDS, GRACE PERIOD 5 SECONDS) WHERE quantity > 0 GROUP BY customer EMIT FINAL"""),
    "stream_table": ("STREAM", f"PRELOAD=false, {STRICT}", """SELECT o.customer, o.id, c.region, r.stars FROM orders o
        LEFT JOIN customers c ON o.customer = c.name LEFT JOIN ratings r ON o.customer = r.name"""),
    "stream_table_window": ("TABLE", f"PRELOAD=false, {STRICT}", """SELECT c.region, SUM(o.total) AS total FROM orders o
        JOIN customers c ON o.customer = c.name WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 5 SECONDS)
        WHERE o.quantity > 0 GROUP BY c.region EMIT FINAL"""),
    "stream_stream": ("STREAM", STRICT, """SELECT o.id, p.cents FROM orders o
        JOIN payments p WITHIN (2 SECONDS, 20 SECONDS) GRACE PERIOD 1 MINUTE ON o.id = p.order_id WHERE o.quantity > 0"""),
    "stream_stream_full": ("STREAM", STRICT, """SELECT ROWKEY, o.quantity, p.cents FROM orders o
        FULL JOIN payments p WITHIN 10 SECONDS GRACE PERIOD 1 MINUTE ON o.id = p.order_id WHERE o.quantity > 0 OR p.cents > 0"""),
    "table_table": ("TABLE", STRICT, "SELECT c.name, c.credit * r.stars AS score FROM customers c LEFT JOIN ratings r ON c.name = r.name"),
    "foreign_key": ("TABLE", STRICT, """SELECT c.name, c.credit, r.stars FROM customers c
        LEFT JOIN ratings r ON 'c' || CAST(c.credit % 5 AS STRING) = r.name"""),
    "table_group": ("TABLE", STRICT, "SELECT region, SUM(credit) AS credit, COUNT(*) AS n FROM customers WHERE credit > 10 GROUP BY region"),
}

INTERACTIVE = {
    "numbers": """SELECT id, ABS(weight), CEIL(weight), FLOOR(total), SIGN(weight), ROUND(weight), ROUND(weight, 1), ROUND(-total, 1),
        ROUND(quantity * -5, -1), SQRT(quantity), EXP(quantity), LN(quantity), LOG(quantity), POWER(weight, 2), PI(), SIN(weight),
        COS(weight), ASIN(weight / 9), ACOS(weight / 9), ATAN(weight), ATAN2(weight, 2), DEGREES(weight), RADIANS(weight), -quantity / 2,
        -quantity % 2, total / 3, GREATEST(quantity, address->zip), LEAST(quantity, address->zip), NULLIF(quantity, 2),
        IFNULL(address->zip, -1), CAST(weight AS INT), CAST(total AS STRING), CAST(quantity > 2 AS STRING), TRY_CAST(note AS INT),
        CASE quantity WHEN 1 THEN 'one' WHEN 2 THEN 'second' END, address->zip IS DISTINCT FROM 3, RANDOM() < 1
        FROM orders WHERE quantity > 0""",
    "strings": r"""SELECT id, UCASE(note), LCASE(note), LEN(note), TRIM(note), note + '!', CONCAT(note, customer), CONCAT_WS('-', note, customer),
        SUBSTRING(note, 2, quantity), SUBSTRING(note, -2), INSTR(note, 'b'), REPLACE(note, 'b', 'it''s'), LPAD(customer, 5, '.'),
        RPAD(customer, quantity, '.'), REPEAT(customer, 2), SPLIT(note, ' '), REGEXP_EXTRACT('(\w)b', note, 1),
        REGEXP_EXTRACT_ALL('[a-c]', note), REGEXP_REPLACE(note, '[ab]+', '_'), note ILIKE 'A%', note LIKE '%\_%', STARTS_WITH(note, 'x'),
        ENDS_WITH(note, 'c'), EXTRACTJSONFIELD(extra, '$.a.b'), EXTRACTJSONFIELD(extra, '$.a'), EXTRACTJSONFIELD(extra, '$.none'),
        URL_EXTRACT_HOST('http://' + customer + '.example/x'), URL_EXTRACT_PROTOCOL('https://' + customer), LEN(UUID()), 'a;
        b' FROM orders""",
    "collections": """SELECT id, sizes[1], sizes[-1], sizes[quantity - 1], labels['x'], labels[customer], items[1]->sku, ARRAY_LENGTH(sizes),
        ARRAY_CONTAINS(sizes, 2), ARRAY_DISTINCT(sizes), ARRAY_MAX(sizes), ARRAY_MIN(sizes), ARRAY_REMOVE(sizes, 1),
        ARRAY_UNION(sizes, ARRAY[9, quantity]), ARRAY_SORT(sizes), ARRAY_SORT(sizes, 'DESC'), ARRAY_JOIN(sizes, '+'), SLICE(sizes, 2, 3),
        ARRAY_SORT(MAP_KEYS(labels)), ARRAY_SORT(MAP_VALUES(labels)), MAP('k' := quantity), STRUCT(who := customer, n := quantity)
        FROM orders""",
    "times": """SELECT id, placed, due, UNIX_TIMESTAMP(placed), UNIX_DATE(due), FROM_UNIXTIME(ROWTIME + 1), FROM_DAYS(quantity),
        FORMAT_TIMESTAMP(placed, 'yyyy-MM-dd''T''HH:mm:ss.SSS'), FORMAT_DATE(due, 'dd.MM.yy'), TIMESTAMPTOSTRING(ROWTIME, 'HH:mm'),
        PARSE_TIMESTAMP(CAST(due AS STRING) + ' 10:30', 'yyyy-MM-dd HH:mm'), PARSE_DATE('2024.02.2' + CAST(quantity AS STRING), 'yyyy.MM.dd'),
        STRINGTOTIMESTAMP(CAST(due AS STRING) + ' 01:02:03.004', 'yyyy-MM-dd HH:mm:ss.SSS'), TIMESTAMPADD(MINUTES, quantity, placed),
        DATESUB(DAYS, 40, due), EXTRACT(HOUR FROM placed), DATE_TRUNC('minute', placed), placed + INTERVAL '90' SECOND,
        placed > '2023-11-14T22:15:00', ROWTIME < FROM_UNIXTIME(1700000100000), UNIX_TIMESTAMP() > ROWTIME FROM orders""",
    "top": """SELECT customer, n, spread FROM (SELECT customer, COUNT(*) AS n, STDDEV_SAMP(weight) AS spread FROM orders o
        JOIN payments p ON o.id = p.order_id AND p.cents > 100 GROUP BY customer) t WHERE n > 1 ORDER BY n DESC, customer LIMIT 3 OFFSET 1""",
    "union": "SELECT DISTINCT EXPLODE(sizes) AS n FROM orders UNION ALL SELECT COUNT(*) FROM payments GROUP BY payer",
    "window": "SELECT payer, WINDOWSTART, COUNT(*) FROM payments WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY payer",
    "table": "SELECT name, credit FROM customers WHERE region = 'eu'",
    "push": "SELECT id, AS_VALUE(id) AS copy, address->city FROM orders WHERE total > 50 EMIT CHANGES",
}


def order(rng: random.Random, number: int, time: int, quantity: int) -> Any:
    return record({
        "customer": f"c{rng.randrange(6)}", "quantity": quantity, "total": rng.randrange(10_000) / 100,
        "weight": rng.randrange(-30, 30) / 4, "placed": time, "due": f"2024-01-{rng.randrange(1, 29):02}",
        "note": rng.choice(["Ab abc", " größe b ", "x_1", "42", None]), "extra": json.dumps({"a": {"b": rng.choice(["s", 7, True])}}),
        "sizes": [rng.randrange(4) for _ in range(rng.randrange(2, 5))], "labels": {"x": 1, f"c{rng.randrange(6)}": 2},
        "address": {"city": rng.choice(["Oslo", "Rome"]), "zip": rng.choice([3, None])},
        "items": [{"sku": f"s{rng.randrange(9)}", "n": 1} for _ in range(rng.randrange(3))],
    }, number.to_bytes(8, "big"), time)


def write_inputs(broker: Broker) -> None:
    rng = random.Random(61)
    # The two partitions overlap by less than the shortest grace period.
    times = [START + 2000 * number + rng.randrange(4000) for number in range(120)]
    orders = [order(rng, number, time, rng.randrange(1, 6)) for number, time in enumerate(times)]
    fill(broker, "orders", *([*orders[it::2], order(rng, 1000 + it, END, 0)] for it in range(2)))
    paid = sorted((time + rng.randrange(-15_000, 30_000), number) for number, time in enumerate(times) if rng.random() < 0.8)
    payments = [record(f"{number},{rng.randrange(1, 500)}".encode(), f'"p{number % 4}"', time) for time, number in paid]
    fill(broker, "payments", [*payments, record(b"2000,0", '"p0"', END)])
    # The deletion precedes all orders, because Flink's join gives it the time of the row that it deletes.
    customers = [record({"region": "eu", "credit": 50}, "c5", START - 60_001), record(None, "c5", START - 60_000)]
    customers += [record({"region": rng.choice(["eu", "us"]), "credit": rng.randrange(100)}, f"c{rng.randrange(5)}", START + 9000 * step - 50_000)
                  for step in range(30)]
    fill(broker, "customers", customers)
    fill(broker, "ratings", [record({"stars": it + 1}, f'"c{it}"', START - 1) for it in range(4)])


def comparable(value: Any) -> Any:
    """Removes the differences in how the engines print numbers and timestamps."""
    if isinstance(value, dict):
        return {key: comparable(it) for key, it in value.items()}
    if isinstance(value, list | tuple):
        return [comparable(it) for it in value]
    if isinstance(value, float):
        return int(value) if value.is_integer() else float(f"{value:.12g}")
    if isinstance(value, str) and re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+", value):
        return datetime.fromisoformat(value).isoformat()
    return value


def unordered(rows: list[Any]) -> list[Any]:
    return sorted(comparable(rows), key=lambda it: json.dumps(it, sort_keys=True))


def create(name: str, engine: str) -> str:
    kind, properties, query = PERSISTENT[name]
    return f"CREATE {kind} {engine}_{name} WITH ({properties}) AS {query};"


@dataclass
class Engines:
    service: Service
    worker: Worker
    scripts: dict[str, Path]
    outcomes: dict[Path, flink.Outcome]

    def flink_rows(self, name: str) -> list[Any]:
        outcome = self.outcomes[self.scripts[name]]
        if outcome.error:
            causes = [line for line in outcome.error.splitlines() if not line.startswith("\t")]
            pytest.fail("\n".join([*causes, self.scripts[name].read_text()]), pytrace=False)
        return outcome.rows

    def output(self, name: str, engine: str) -> list[Any]:
        """A stream's records with their timestamps, or a table's current rows. Keys must have the same bytes."""
        topic = f"{engine}_{name}".upper()
        if name == "avro":
            return unordered(self.service.sql.rows(f'SELECT *, ROWTIME FROM "{topic}"'))
        decode = bytes.decode if name == "delimited" else json.loads
        records = [((it.key() or b"").hex(), it.value() and decode(it.value()), it.timestamp()[1]) for it in self.service.committed(topic)]
        if PERSISTENT[name][0] == "STREAM":
            return unordered(records)
        return unordered([it for it in {key: value for key, value, _ in records}.items() if it[1] is not None])


@pytest.fixture(scope="module")
def engines(request: pytest.FixtureRequest, shared: Callable[..., Broker], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engines]:
    """Runs the queries of all selected tests, because a JVM is expensive to start."""
    names = [it.callspec.params["case"] for it in request.session.items if it.module is request.module and hasattr(it, "callspec")]
    # The output has the old timestamps of the input, which retention would delete.
    broker = shared(settings={**BROKER_SETTINGS, "log.retention.ms": "-1"}, arguments=WITH_REGISTRY)
    broker.start()
    write_inputs(broker)
    home = tmp_path_factory.mktemp("flink")
    with Service(home, broker.address) as service:
        service.sql.flags += ["--registry", registry_url(broker)]
        service.sql(DEFINITIONS)
        scripts = {name: home / f"{name}.sql" for name in names}
        for name, path in scripts.items():
            script = service.sql("--flink", INTERACTIVE.get(name) or create(name, "flink"))
            if "scan.bounded.mode" not in script:
                # The only change to the script makes its job end.
                script = script.replace("'properties.isolation.level'", "'scan.bounded.mode' = 'latest-offset', 'properties.isolation.level'")
            path.write_text(script)
            if name in PERSISTENT:
                fill(broker, f"flink_{name}".upper())
                service.sql(create(name, "ottla"))
        outcomes = flink.run(list(scripts.values()), timeout=1200)
        yield Engines(service, service.worker(), scripts, outcomes)


@pytest.mark.nightly
@pytest.mark.parametrize("case", PERSISTENT)
def test_persistent_query_writes_the_same_records_on_flink(engines: Engines, case: str) -> None:
    engines.flink_rows(case)
    query = f"ottla_{case}".upper()
    wait_until(lambda: query in engines.worker.http.queries(), f"query {query}")
    engines.worker.http.await_status(query, state="running", lag=0, errors=0)
    expected = engines.output(case, "flink")
    assert len(expected) > 1
    try:
        # The lag reaches zero before the last commit.
        wait_until(lambda: engines.output(case, "ottla") == expected, f"the output of {query}", pause=0.2)
    finally:
        assert engines.output(case, "ottla") == expected


@pytest.mark.nightly
@pytest.mark.parametrize("case", INTERACTIVE)
def test_interactive_query_returns_the_same_rows_on_flink(engines: Engines, case: str) -> None:
    rows, query = engines.flink_rows(case), INTERACTIVE[case]
    expected = engines.service.sql.json(query.removesuffix("EMIT CHANGES"))
    assert len(expected) > 1
    assert unordered(rows) == unordered(expected)


def test_translation_has_the_spelling_of_the_records_and_changes_nothing(broker: Broker, tmp_path: Path) -> None:
    fill(broker, "visits", [{"userId": "a", "page": {"Path": "/"}}])
    sql = Sql(tmp_path, broker.address)
    definition = "CREATE STREAM visits (userid STRING, page STRUCT<path STRING>, rare INT) WITH (KAFKA_TOPIC='visits', VALUE_FORMAT='JSON');"
    script = sql("--flink", definition + "CREATE TABLE counts AS SELECT userid, COUNT(*) AS n FROM visits GROUP BY userid;")
    for expected in ("`userId` STRING", "`page` ROW<`Path` STRING>", "-- No sampled record of topic visits has RARE.",
                     f"'properties.bootstrap.servers' = '{broker.address}'", "INSERT INTO `COUNTS`"):
        assert expected in script
    assert [row[0] for row in sql.rows("SHOW ALL TOPICS")] == ["visits"]
    assert "function MASK" in sql.run("--flink", "SELECT MASK(userId) FROM visits", code=None).stderr
