"""A pipeline's result does not depend on the order or the speed in which its queries run."""

import json
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import Broker, wait_until
from sql import append, fill, offline, record
from sql_pipelines import KEYS, Event, Pipeline, Relation
from sql_workers import BROKER_SETTINGS, QUICK_FAILOVER, Service

SETTINGS = BROKER_SETTINGS
JSON = "VALUE_FORMAT='JSON'"


@pytest.fixture
def service(broker: Broker, tmp_path: Path) -> Iterator[Service]:
    with Service(tmp_path, broker.address) as service:
        yield service


def value(event: Event) -> dict[str, int] | None:
    return None if event.value is None else {"v": event.value}


def disturbed_script(seed: int) -> str:
    """A test in which queries start late, pause, restart and take their input at different paces."""
    pipeline, chance = Pipeline(seed, "P"), random.Random(seed)
    lines = [f"--@test: seed {seed}", *(it.statement for it in pipeline.inputs)]
    lines += [f"{it.statement} PAUSE {it.name};" for it in pipeline.queries]
    events = pipeline.events[:]
    while events:
        lines += [f"{chance.choice(['PAUSE', 'RESUME'])} {it.name};" for it in chance.sample(pipeline.queries, 2)]
        count = chance.randint(1, 8)
        lines.append("BEGIN;")
        for it in events[:count]:
            text = "NULL" if it.value is None else f"'{json.dumps(value(it))}'"
            lines.append(f"PRODUCE '{it.source}' PARTITION {KEYS.index(it.key) % 2} ROWTIME {it.time} KEY '{it.key}' VALUE {text};")
        del events[:count]
        lines.append(chance.choice(["COMMIT;", "COMMIT; RESTART;", "COMMIT EVERY 2 RECORDS;", "COMMIT EVERY 3 RECORDS AND RESTART;"]))
    lines += [f"RESUME {it.name};" for it in chance.sample(pipeline.queries, len(pipeline.queries))]
    for query in pipeline.queries:
        rows = ", ".join(map(str, pipeline.result(query)))
        lines.append(f"ASSERT ROWS {query.name} (k, v) VALUES {rows};" if rows else f"ASSERT NO ROWS {query.name};")
    return "\n".join(lines) + "\n"


@pytest.mark.parametrize("first_seed", [0, 6, 12])
def test_random_pipelines_have_the_result_of_the_model_in_the_test_command(tmp_path: Path, first_seed: int) -> None:
    seeds = range(first_seed, first_seed + 6)
    with offline(tmp_path) as sql:
        results = sql.json("test", "-", stdin="".join(map(disturbed_script, seeds)), code=None)
    assert {it["test"]: it["failure"] for it in results} == {f"seed {it}": None for it in seeds}


def committed_rows(service: Service, relation: Relation) -> list[tuple[str, int]]:
    rows = [((it.key() or b"").decode(), json.loads(it.value() or "{}").get("V")) for it in service.committed(relation.name)]
    if relation.kind == "TABLE":
        rows = list(dict(rows).items())
    return sorted(it for it in rows if it[1] is not None)


@pytest.mark.parametrize("seed", [100, 101, 102])
def test_random_pipelines_have_the_result_of_the_model_on_workers(broker: Broker, service: Service, seed: int) -> None:
    pipeline, chance = Pipeline(seed, f"P{seed}"), random.Random(seed)
    for it in pipeline.inputs:
        fill(broker, it.name, [], [])
    service.sql.run("".join(it.statement for it in pipeline.inputs + pipeline.queries) + f"PAUSE {chance.choice(pipeline.queries).name}")
    worker = service.worker(*QUICK_FAILOVER)
    # After rows older than `segment.ms`, a commit's marker rolls the segment, and compaction removes a table's versions within seconds.
    start_ms = time.time_ns() // 1_000_000 - 3_600_000
    for index, event in enumerate(pipeline.events):
        append(broker, event.source, [record(value(event), event.key, start_ms + event.time)], KEYS.index(event.key) % 2)
        if index % 6 != 5:
            continue
        # The queries that are not paused get as far as they can before the next disturbance.
        wait_until(lambda: all(it["state"] == "paused" or it["lag"] == 0 or it["watermark_held_by"] for it in worker.http.queries().values()),
                   "each query to finish or wait", 60, 0.1)
        worker.http.run(";".join(f"{chance.choice(['PAUSE', 'RESUME'])} {it.name}" for it in chance.sample(pipeline.queries, 2)))
        if index == 11:
            chance.choice([worker.stop, worker.kill])()
            worker.start()
    for query in chance.sample(pipeline.queries, len(pipeline.queries)):
        worker.http.run(f"RESUME {query.name}")
    for query in pipeline.queries:
        expected = pipeline.result(query)
        try:
            wait_until(lambda: committed_rows(service, query) == expected, f"the result of {query.statement}", 60, 0.2)
        except AssertionError as error:
            error.add_note(f"expected {expected}, found {committed_rows(service, query)}")
            raise


def shop(broker: Broker, name: str, signups: list[object], orders: list[object]) -> str:
    """A script that derives a table in two steps, and joins a stream with it."""
    fill(broker, f"{name}_signups", signups)
    fill(broker, f"{name}_orders", orders)
    return f"""
        CREATE STREAM signups (id INT, region STRING) WITH (KAFKA_TOPIC='{name}_signups', {JSON});
        CREATE STREAM orders (customer INT) WITH (KAFKA_TOPIC='{name}_orders', {JSON});
        CREATE STREAM valid WITH (KAFKA_TOPIC='{name}_valid') AS SELECT id, region FROM signups WHERE id >= 0;
        CREATE TABLE customers WITH (KAFKA_TOPIC='{name}_customers') AS SELECT id, latest_by_offset(region) AS region FROM valid GROUP BY id;
        CREATE STREAM enriched WITH (KAFKA_TOPIC='{name}') AS SELECT o.customer, c.region FROM orders o JOIN customers c ON o.customer = c.id;"""


def test_new_join_preloads_a_derived_table_and_names_the_query_that_it_waits_for(broker: Broker, service: Service) -> None:
    signups: list[object] = [record({"id": it, "region": "eu"}, timestamp=2000) for it in range(300)]
    service.sql.run(shop(broker, "loaded", signups, [record({"customer": it}, timestamp=1000) for it in range(300)]) + "PAUSE valid")
    http = service.worker().http
    http.await_status("ENRICHED", state="running", lag=300, watermark_held_by="VALID (paused)")
    with service.sql.push("SELECT c.region FROM orders o JOIN customers c ON o.customer = c.id EMIT CHANGES") as push:
        assert "waits for query VALID (paused)" in push.note()
        http.run("RESUME valid")
        assert push.take(300) == [{"region": "eu"}] * 300
    service.await_values("loaded", lambda values: len(values) == 300)

    # A paused query without unread input delays nothing.
    http.run("PAUSE valid")
    append(broker, "loaded_orders", [{"customer": 7}])
    service.await_values("loaded", lambda values: len(values) == 301)


@pytest.mark.parametrize("age_ms", [0, 600_000])
def test_worker_that_starts_late_joins_each_row_with_the_version_of_its_time(broker: Broker, service: Service, age_ms: int) -> None:
    name = f"late{age_ms}"
    service.sql.run(shop(broker, name, [], []))
    first_ms = time.time_ns() // 1_000_000 + 1 - age_ms
    regions = ["eu", "us", "asia"]
    append(broker, f"{name}_signups", [record({"id": 1, "region": it}, timestamp=first_ms + 2 * n) for n, it in enumerate(regions)])
    append(broker, f"{name}_orders", [record({"customer": 1}, timestamp=first_ms + 2 * n + 1) for n in range(3)])
    service.worker()
    assert service.await_values(name, lambda values: len(values) == 3) == [{"REGION": it} for it in regions]


def test_table_row_from_a_fast_clock_does_not_end_the_preload(broker: Broker, service: Service) -> None:
    now_ms = time.time_ns() // 1_000_000
    ahead_ms = now_ms + 4000
    rows = [("z", ahead_ms), ("a", now_ms), ("b", now_ms)]
    fill(broker, "fast_t", [record({"x": 1}, key, timestamp) for key, timestamp in rows])
    fill(broker, "fast_s", [record({"n": 0}, key, now_ms + 1) for key in "ab"])
    sources = f"""
        CREATE TABLE t (k STRING PRIMARY KEY, x INT) WITH (KAFKA_TOPIC='fast_t', {JSON});
        CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='fast_s', {JSON});"""
    join = "CREATE STREAM o WITH (KAFKA_TOPIC='fast') AS SELECT s.k, x FROM s LEFT JOIN t ON s.k = t.k;"
    service.sql.run(sources + join)
    wait_until(lambda: ahead_ms < time.time() * 1000, "the row to be no longer early", 60, 0.1)
    service.worker()
    assert service.await_values("fast", lambda values: len(values) == 2) == [{"X": 1}] * 2

    # The test command's clock stands still, so a row that is not early must be less than a second ahead.
    now_ms = time.time_ns() // 1_000_000
    service.sql.run("test", "-", stdin=f"""{sources}
        INSERT INTO t (ROWTIME, k, x) VALUES ({now_ms + 4000}, 'z', 1), ({now_ms + 900}, 'y', 1), ({now_ms}, 'a', 1), ({now_ms}, 'b', 1);
        INSERT INTO s (ROWTIME, k, n) VALUES ({now_ms + 1}, 'a', 0), ({now_ms + 1}, 'b', 0);
        {join} ASSERT ROWS o VALUES ('a', 1), ('b', 1);""")


def test_running_table_emits_every_change_once_a_join_reads_it(broker: Broker, service: Service) -> None:
    *table, join, _ = shop(broker, "later", [record({"id": 1, "region": "eu"}, timestamp=1)], []).split(";")
    service.sql.run(";".join(table))
    http = service.worker().http
    service.await_values("later_customers", len)
    http.run(join)
    append(broker, "later_signups", [record({"id": 1, "region": str(it)}, timestamp=it) for it in range(2, 100)])
    assert len(service.await_values("later_customers", lambda values: values[-1] == {"REGION": "99"})) == 99


def test_new_join_warns_of_the_delay_of_an_earlier_outer_join(broker: Broker, service: Service) -> None:
    http = service.worker().http
    for it in "abo":
        http.run(f"CREATE STREAM {it} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{fill(broker, f'held_{it}', [])}', {JSON})")
    http.run("""CREATE STREAM ab AS SELECT a.k AS k, b.n AS n FROM a LEFT JOIN b WITHIN 5 SECONDS ON a.k = b.k;
        CREATE TABLE abt AS SELECT k, count(*) AS c FROM ab GROUP BY k""")
    lines = http.lines("CREATE STREAM oj AS SELECT o.k, c FROM o LEFT JOIN abt ON o.k = abt.k")
    assert "OJ waits for the rows that query AB holds back, which can delay its results by 86406 seconds" in str(lines)


def test_table_is_joined_as_of_the_time_of_a_row_that_an_outer_join_has_delayed(tmp_path: Path) -> None:
    with offline(tmp_path) as sql:
        sql.run("test", "-", stdin=f"""
            CREATE STREAM a (k STRING KEY, n INT) WITH (KAFKA_TOPIC='a', {JSON});
            CREATE STREAM b (k STRING KEY, m INT) WITH (KAFKA_TOPIC='b', {JSON});
            CREATE TABLE t (k STRING PRIMARY KEY, x INT) WITH (KAFKA_TOPIC='t', {JSON});
            CREATE STREAM mid AS SELECT a.k AS k, n, m FROM a LEFT JOIN b WITHIN 5 SECONDS GRACE PERIOD 0 SECONDS ON a.k = b.k;
            CREATE STREAM o AS SELECT mid.k AS k, x FROM mid JOIN t ON mid.k = t.k;
            INSERT INTO t (ROWTIME, k, x) VALUES (1000, 'k', 1);
            INSERT INTO a (ROWTIME, k, n) VALUES (2000, 'k', 0);
            INSERT INTO t (ROWTIME, k, x) VALUES (3000, 'k', 2);
            ADVANCE TIME TO END;
            ASSERT ROWS o VALUES ('k', 1);""")
