"""State beyond memory, and the local cache that holds it."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import Broker, wait_until
from confluent_kafka import Producer
from sql import append, fill, record
from sql_workers import BROKER_SETTINGS, QUICK_FAILOVER, Service, Worker

SETTINGS = BROKER_SETTINGS
KEYS = 3000


@pytest.fixture
def service(broker: Broker, tmp_path: Path) -> Iterator[Service]:
    with Service(tmp_path, broker.address) as service:
        yield service


class Counts:
    """The query COUNTS, and the number of input records of each key."""

    def __init__(self, service: Service, broker: Broker, topic: str, worker: Worker) -> None:
        self.service, self.broker, self.topic, self.worker = service, broker, fill(broker, topic), worker
        self.expected: dict[int, int] = {}
        worker.http.run(f"""CREATE STREAM source (n BIGINT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');
            CREATE TABLE counts WITH (KAFKA_TOPIC='{topic}-out') AS SELECT n AS k, AS_VALUE(n) AS n, count(*) AS c FROM source GROUP BY n""")

    def add(self, keys: range) -> None:
        """Appends one record for each key, and waits for the exact counts."""
        append(self.broker, self.topic, [record({"n": it}) for it in keys])
        self.expected.update({it: self.expected.get(it, 0) + 1 for it in keys})
        self.service.await_values(f"{self.topic}-out", lambda rows: {it["N"]: it["C"] for it in rows} == self.expected)

    def metric(self, name: str) -> float:
        return float(wait_until(lambda: self.worker.http.metric(name), f"the metric {name}")["COUNTS"])


def test_state_beyond_memory_survives_a_kill_and_a_corrupt_cache(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    worker = service.worker("--max-query-memory", "64KiB", *QUICK_FAILOVER)
    counts = Counts(service, broker, name, worker)
    counts.add(range(KEYS))
    wait_until(lambda: counts.metric("state_entries") == KEYS, "the report")
    assert counts.metric("state_memory_bytes") <= 64 << 10 < counts.metric("state_bytes") / 4

    worker.kill()
    worker.start()
    counts.add(range(0, KEYS, 10))
    assert counts.metric("restore_records") < KEYS / 4 and 0 < counts.metric("state_disk_bytes")

    worker.stop()
    [cache] = (tmp_path / ".cache" / "ottla" / "sql-state").iterdir()
    table = max(cache.glob("data/tables/*"), key=lambda it: it.stat().st_size)
    data = table.read_bytes()
    table.write_bytes(bytes(len(data) // 2) + data[len(data) // 2:])
    worker.start()
    counts.add(range(0, KEYS, 7))
    assert "is corrupt" in worker.log() and KEYS <= counts.metric("restore_records")

    worker.http.run("DROP TABLE counts")
    wait_until(lambda: not cache.exists(), "the deletion of the cache")


@pytest.mark.nightly
def test_cache_continues_after_another_worker_unless_it_misses_records(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    first = service.worker("--state-dir", tmp_path / "first")
    counts = Counts(service, broker, name, first)
    counts.add(range(KEYS))
    first.stop()
    second = service.worker("--in-memory")
    counts.add(range(KEYS - 5, KEYS + 5))
    second.stop()
    first.start()
    counts.add(range(KEYS - 10, KEYS + 10))
    assert counts.metric("restore_records") < 50 and "rebuilding" not in first.log()

    # The topic now says what it would if compaction had removed a tombstone: the cache has an entry too many.
    first.stop()
    [topic] = service.state_topics()
    progress = [it.value() for it in service.committed(topic) if it.key() == b"progress"][-1]
    producer = Producer(service.servers)
    producer.produce(topic, progress.replace(b'"entries":%d' % (KEYS + 10), b'"entries":%d' % (KEYS + 9)), b"progress")
    assert producer.flush(30) == 0
    first.start()
    counts.add(range(10))
    assert "rebuilding its local cache from the state topic: compaction has removed tombstones" in first.log()


def test_cache_is_rebuilt_after_another_worker_has_skipped_a_gap(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    """Compaction may have removed the tombstones of the offsets in the cache, and the merge would wait for their partitions."""
    first = service.worker("--state-dir", tmp_path / "first")
    counts = Counts(service, broker, name, first)
    counts.add(range(3))
    first.stop()
    with broker.connect() as connection:
        connection.ask("DeleteTopics", 4, topic_names=[name], timeout_ms=30_000)
    fill(broker, name)
    service.sql.run("RESUME counts SKIP GAPS")
    second = service.worker("--in-memory")
    counts.add(range(2))
    second.stop()
    first.start()
    counts.add(range(4))
    assert "rebuilding its local cache from the state topic: the query has skipped a gap" in first.log()


@pytest.mark.parametrize("flags", [[], ["--in-memory"]], ids=["disk", "memory"])
def test_lookup_by_key_works_on_a_table_beyond_memory(service: Service, broker: Broker, name: str, tmp_path: Path, flags: list[str]) -> None:
    rows = [record({"n": it}, f"k{it}", 5) for it in range(KEYS)]
    fill(broker, name, [*rows, record(None, "k1", 6)], [record({"n": -2}, "k2", 6), record(None, "k3", 6), record({"n": -4}, "k4", 4)])
    worker = service.worker("--max-query-memory", "64KiB", *flags)
    worker.http.run(f"CREATE TABLE t (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON')")
    lookup = "SELECT n FROM t WHERE k IN ('k0', 'k1', 'k2', 'k3', 'k4', 'k5')"
    assert worker.http.run(lookup) == [[0], [-2], [4], [5]]
    append(broker, name, [record(None, "k0", 7), record({"n": 11}, "k1", 7), record({"n": 55}, "k5", 7)])
    assert worker.http.run(lookup) == [[11], [-2], [4], [55]]
    assert "--max-query-memory" in worker.http.error("SELECT * FROM t")
    if flags:
        return

    # The next lookup reads only the new record.
    worker.http.run(lookup)
    append(broker, name, [record({"n": 56}, "k5", 8)])
    with worker.http.open("POST", "/query", {"sql": lookup}) as response:
        assert [it["progress"]["total"] for it in map(json.loads, response) if "progress" in it][-1] == 1
    worker.kill()
    assert service.sql.rows(lookup, "--max-query-memory", "64KiB") == [(11,), (-2,), (4,), (56,)]
    assert list((tmp_path / ".cache" / "ottla" / "sql-state").iterdir()) == []


def test_only_a_named_state_directory_must_be_writable(service: Service, tmp_path: Path) -> None:
    (tmp_path / ".cache").write_text("a file")
    assert "--state-dir" in service.sql.error("serve", "--listen", "127.0.0.1:0", "--state-dir", tmp_path / ".cache", code=2)
    assert "state must fit in memory" in service.worker().log()


def test_join_whose_rows_suddenly_grow_continues_with_smaller_steps(service: Service, broker: Broker, name: str) -> None:
    worker = service.worker("--max-query-memory", "1MiB")
    parents = fill(broker, f"{name}-parents", [record({"t": "x" * 50_000}, "wide", 1)])
    children = fill(broker, f"{name}-children", [record({"fk": "none" if it < 200 else "wide"}, str(it), 2) for it in range(300)])
    worker.http.run(f"""CREATE TABLE parents (k STRING PRIMARY KEY, t STRING) WITH (KAFKA_TOPIC='{parents}', KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON');
        CREATE TABLE children (k STRING PRIMARY KEY, fk STRING) WITH (KAFKA_TOPIC='{children}', KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON');
        CREATE TABLE sizes WITH (KAFKA_TOPIC='{name}-out') AS SELECT c.k, LEN(t) AS n FROM children c JOIN parents p ON c.fk = p.k""")
    assert service.await_values(f"{name}-out", lambda rows: 100 <= len(rows)) == [{"N": 50_000}] * 100
    assert "continues with smaller steps" in worker.log()
