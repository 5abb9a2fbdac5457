"""A stored query keeps the semantics of its release until a statement replaces it."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import Broker
from sql import append, fill, record
from sql_workers import BROKER_SETTINGS, Http, Service

SETTINGS = BROKER_SETTINGS
COLUMNS = "k STRING KEY, s STRING, t TIMESTAMP, d DOUBLE, price DECIMAL(4, 2), day DATE"
ROW = {"s": "\tyes ", "t": 0, "d": 1e7, "price": 1}
# The results for `ROW` in release 0.2.0, and today.
EXPRESSIONS = {
    "TRIM(s)": ("\tyes", "yes"),
    "CAST(t AS STRING)": ("1970-01-01T00:00:00", "1970-01-01T00:00:00.000"),
    "CAST(d AS STRING)": ("10000000.0", "1.0E7"),
    "TO_JSON_STRING(ARRAY[d])": ("[10000000.0]", "[1.0E7]"),
    "ARRAY_JOIN(ARRAY[d, price])": ("10000000,1", "1.0E7,1.0"),
    "CAST(SUBSTRING(s, 2, 3) AS BOOLEAN)": (False, True),
    "GENERATE_SERIES(2, 1)": ([], [2, 1]),
}


@pytest.fixture
def service(broker: Broker, tmp_path: Path) -> Iterator[Service]:
    with Service(tmp_path, broker.address) as service:
        yield service


def store(service: Service, broker: Broker, topic: str, script: str, semantics: str | None, edit: tuple[str, str] = ("", "")) -> Http:
    """Stores queries over the stream `s` as an earlier release did, with an edit of their text. Starts a worker."""
    draft = Service(service.sql.home, broker.address)
    draft.sql(f"CREATE STREAM s ({COLUMNS}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON'); {script}")
    field = f'"semantics":"{semantics}",' if semantics else ""
    stored = [(it.key(), it.value().decode()) for it in draft.committed(draft.topic("catalog"))]
    assert all('"semantics":"0.4",' in text for _, text in stored[1:])
    fill(broker, service.topic("catalog"), [record(text.replace('"semantics":"0.4",', field).replace(*edit).encode(), key) for key, text in stored])
    return service.worker().http


def old_semantics(http: Http) -> dict[str, str | None]:
    return {name: it["old_semantics"] for name, it in http.queries().items()}


def warnings(http: Http, statement: str) -> str:
    lines = http.lines(statement)
    assert not any("error" in it for it in lines), lines
    return "\n".join(it.get("warning", "") for it in lines)


def test_query_of_0_2_keeps_its_results_until_it_is_replaced(service: Service, broker: Broker, name: str) -> None:
    items = ", ".join(f"{text} AS c{number}" for number, text in enumerate(EXPRESSIONS))
    query = f"CREATE OR REPLACE STREAM texts WITH (KAFKA_TOPIC='{name}-out') AS SELECT k, {items} FROM s"
    http = store(service, broker, fill(broker, name, [record(ROW, "a")]), query, "0.2")
    service.await_values(f"{name}-out", len)
    assert [it["old_semantics"] for it in service.sql.json("SHOW QUERIES")] == ["0.2.0"]

    assert "TEXTS had the semantics of release 0.2.0, and gets the current ones" in warnings(http, query)
    append(broker, name, [record(ROW, "a")])
    results = service.await_values(f"{name}-out", lambda values: len(values) == 2)
    assert dict(zip(EXPRESSIONS, zip(*(it.values() for it in results)))) == EXPRESSIONS
    assert old_semantics(http) == {"TEXTS": None}


def test_query_of_0_2_keeps_its_decoding_until_it_is_replaced(service: Service, broker: Broker, name: str) -> None:
    query = f"CREATE OR REPLACE STREAM days WITH (KAFKA_TOPIC='{name}-out') AS SELECT k, day, t FROM s"
    row = record({"day": "1970-01-01T23:00:00-05:00", "t": "20260131000000"}, "a")
    http = store(service, broker, fill(broker, name, [row]), query, "0.2")
    assert service.await_values(f"{name}-out", len) == [{"DAY": 1, "T": 20260131000000}]
    http.run(query)
    append(broker, name, [row])
    assert service.await_values(f"{name}-out", lambda values: len(values) == 2)[1] == {"DAY": 0, "T": 1769817600000}


def test_stored_keys_keep_their_text_until_a_reset(service: Service, broker: Broker, name: str) -> None:
    def query(more: str = "", properties: str = "") -> str:
        return f"""CREATE OR REPLACE TABLE t WITH (KAFKA_TOPIC='{name}-out'{properties}) AS
            SELECT TRIM(s) AS word, count(*) AS n, avg(price) AS price, stddev_samp(d) AS deviation{more} FROM s GROUP BY TRIM(s)"""

    def last(count: int) -> tuple[bytes, dict[str, float | None]]:
        service.await_values(f"{name}-out", lambda values: values and values[-1]["N"] == count)
        found = service.committed(f"{name}-out")[-1]
        return found.key(), json.loads(found.value())

    http = store(service, broker, fill(broker, name, [record(ROW, "a")]), query(), "0.2")
    assert last(1) == (b"\tyes", {"N": 1, "PRICE": 1, "DEVIATION": None})
    assert "T keeps the semantics of release 0.2.0" in warnings(http, query(", max(d) AS most"))
    append(broker, name, [record(ROW, "a"), record({**ROW, "price": 0}, "a")])
    assert last(3) == (b"\tyes", {"N": 3, "PRICE": 0.666666, "DEVIATION": 0, "MOST": 1e7})
    assert old_semantics(http) == {"T": "0.2.0"}

    http.run(query(", max(d) AS most", ", RESET=true"))
    append(broker, name, [record({**ROW, "price": 0}, "a")])
    assert last(4)[0] == b"yes" and old_semantics(http) == {"T": None}


def test_query_of_0_2_whose_state_0_3_cannot_restore_continues(service: Service, broker: Broker, name: str) -> None:
    query = f"""CREATE TABLE t WITH (KAFKA_TOPIC='{name}-out') AS
        SELECT k, count(*) AS n, latest_by_offset(ARRAY[1, 2]) AS list FROM s GROUP BY k"""
    # Since 0.3.0, that is an array of strings, so the state would have another layout.
    store(service, broker, fill(broker, name, [record(ROW, "a")]), query, "0.2", edit=("ARRAY[1, 2]", "ARRAY['1', 2]"))
    service.await_values(f"{name}-out", len)
    [worker], [state_topic] = service.workers, service.state_topics()
    worker.stop()

    # Release 0.2.0 stored no semantics, and fewer fields of the progress.
    progress = json.loads({it.key(): it.value() for it in service.committed(state_topic)}[b"progress"])
    append(broker, state_topic, [record({it: progress[it] for it in ("version", "topic_ids", "errors", "last_error")}, "progress")])
    last = service.committed(service.topic("catalog"))[-1]
    text = last.value().decode().replace('"semantics":"0.2",', "").replace('"replaces":null', f'"replaces":{last.offset()}')
    append(broker, service.topic("catalog"), [record(text.encode(), last.key())])
    assert [it["old_semantics"] for it in service.sql.json("SHOW QUERIES")] == ["0.3.0 or earlier"]

    worker.start()
    append(broker, name, [record(ROW, "a")])
    service.await_values(f"{name}-out", lambda values: values[-1] == {"N": 2, "LIST": [1, 2]})
    assert old_semantics(worker.http) == {"T": "0.2.0"}


def test_query_without_semantics_or_state_gets_those_of_0_3(service: Service, broker: Broker, name: str) -> None:
    query = f"CREATE STREAM words WITH (KAFKA_TOPIC='{name}-out') AS SELECT k, TRIM(s) AS word FROM s"
    http = store(service, broker, fill(broker, name, [record(ROW, "a")]), query, None)
    assert service.await_values(f"{name}-out", len) == [{"WORD": "yes"}]
    assert old_semantics(http) == {"WORDS": "0.3.0"}
