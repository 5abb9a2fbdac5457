"""A new join gets the exact versions of a table that a query of the previous release maintains."""

import json
import random

import pytest
from confluent_kafka import Producer
from sql import SQL_BINARY
from sql_workers import BROKER_SETTINGS, Service
from test_sql_exactly_once import COPY, TOTALS

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]

SETTINGS = BROKER_SETTINGS
PARTITIONS, KEYS, EVENTS = 3, 30, 900
SCRIPT = f"""
    CREATE STREAM events (id BIGINT, k STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='events', PARTITIONS={PARTITIONS}, VALUE_FORMAT='JSON', TIMESTAMP='id');
    CREATE {COPY};
    CREATE {TOTALS};
"""
LOOKUP = """
    SET 'auto.offset.reset' = 'latest';
    CREATE STREAM lookup AS SELECT c.k, c.id, t.total FROM copy c LEFT JOIN totals t ON c.k = t.k;
"""


def test_join_at_latest_gets_the_version_that_each_event_caused(broker, tmp_path, previous_sql):
    chance = random.Random(1)
    keys = [chance.randrange(KEYS) for _ in range(EVENTS)]
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 0})

    def produce(ids):
        for it in ids:
            # The queries partition their output differently, so they must merge the partitions by time.
            producer.produce("events", json.dumps({"id": it, "n": 1}), f"k{keys[it]}", partition=keys[it] % PARTITIONS)
            # The version is fixed only if event times increase in the order of the writes.
            assert producer.flush(60) == 0

    with Service(tmp_path, broker.address) as service:
        service.sql.binary = previous_sql
        worker = service.worker()
        worker.http.run(SCRIPT)
        produce(range(300))
        service.await_values("COPY", lambda values: len(values) == 300)
        worker.stop()
        service.sql.binary = SQL_BINARY
        worker.start()
        worker.http.run(f"PAUSE totals; {LOOKUP}")
        produce(range(300, 600))
        worker.http.run("RESUME totals")
        produce(range(600, EVENTS))
        rows = service.await_values("LOOKUP", lambda values: len(values) == 600)

    expected = {it: keys[: it + 1].count(keys[it]) for it in range(300, EVENTS)}
    assert {it["ID"]: it["TOTAL"] for it in rows} == expected
