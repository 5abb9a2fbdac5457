"""Parquet sinks: their files as DuckDB and Spark read them, in a directory and in S3, with workers that fail."""

import datetime
import http.client
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from decimal import Decimal
from pathlib import Path
from typing import Any
from urllib.parse import quote

import duckdb
import pytest
from brokers import ROOT, Broker, wait_until
from commands import DEADLINE_SECONDS
from sql import append, fill, record
from sql_workers import BROKER_SETTINGS, QUICK_FAILOVER, Service, Worker, frozen
from stores import SECRET, SeaweedFs, outage

SETTINGS = BROKER_SETTINGS
SPARK = ROOT / ".cache" / "spark" / "bin" / "python"
DAY_MS = 86_400_000
QUICK_ROLL = ["--sink-roll-interval", "50ms"]
COLUMNS = """ok BOOLEAN, small INT, big BIGINT, ratio DOUBLE, price DECIMAL(30,2), name STRING, raw BYTES, born DATE, opens TIME,
             seen TIMESTAMP, tags ARRAY<STRING>, counts MAP<STRING, INT>, place STRUCT<city STRING, since TIMESTAMP>"""
VALUE = {"ok": True, "small": -7, "big": 2**62 + 1, "ratio": 0.5, "price": 12.25, "name": "Žižkov", "raw": "AP8=", "born": 1, "opens": 45_000_000,
         "seen": 1_700_000_000_123, "tags": ["a", None], "counts": {"x": 1}, "place": {"city": "Praha", "since": 1000}}


@pytest.fixture
def service(broker: Broker, tmp_path: Path) -> Iterator[Service]:
    with Service(tmp_path, broker.address) as started:
        yield started


def select(table: Path, columns: str, rest: str = "") -> list[tuple[Any, ...]]:
    """Queries all Parquet files below a directory. DuckDB fails on an incomplete one."""
    if not any(table.rglob("*.parquet")):
        return []
    with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1}) as database:
        return database.execute(f"SELECT {columns} FROM read_parquet('{table}/**/*.parquet') {rest}").fetchall()


def await_ids(lake: Path, count: int) -> None:
    """Waits for the ids below `count`, and asserts that a reader of the whole target never sees one twice."""
    def is_complete() -> bool:
        ids = [row[0] for row in select(lake, "id", "ORDER BY id")]
        assert len(ids) == len(set(ids))
        return ids == list(range(count))

    wait_until(is_complete, f"{count} rows in the table", 60, 0.1)


def events(ids: range) -> list[Any]:
    """Records on three days."""
    return [record({"id": it}, timestamp=it % 3 * DAY_MS) for it in ids]


def create_sink(worker: Worker, topic: str, columns: str = "id BIGINT") -> None:
    worker.http.run(f"""CREATE STREAM input ({columns}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');
                        CREATE SINK archive WITH (TARGET='lake', TABLE='shop.orders') AS SELECT * FROM input""")


def write_all_types(service: Service, broker: Broker, topic: str, lake: Path) -> Path:
    fill(broker, topic, [record({}, timestamp=DAY_MS - 1)], [record(b"not JSON", timestamp=0), record(VALUE, timestamp=DAY_MS)])
    create_sink(service.worker("--target", f"lake={lake}", *QUICK_ROLL), topic, COLUMNS)
    wait_until(lambda: len(select(lake, "1")) == 2, "the rows", 60, 0.1)
    return lake / "shop" / "orders"


def test_duckdb_reads_all_types_with_positions_and_days(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    table = write_all_types(service, broker, name, tmp_path / "lake")
    empty, full = select(table, "* REPLACE (epoch_ms(seen) AS seen, [place.city, typeof(place.since), typeof(seen)] AS place)", "ORDER BY ROWTIME")
    assert empty[:12] == (None,) * 12 and empty[13:] == (DAY_MS - 1, 0, 0, datetime.date(1970, 1, 1))
    day, utc = datetime.date(1970, 1, 2), "TIMESTAMP WITH TIME ZONE"
    assert full == (True, -7, 2**62 + 1, 0.5, Decimal("12.25"), "Žižkov", b"\0\xff", day, "12:30:00", 1_700_000_000_123,
                    ["a", None], {"x": 1}, ["Praha", utc, utc], DAY_MS, 1, 1, day)
    assert len(service.await_values(service.topic("errors"), bool)) == 1


@pytest.mark.nightly
def test_spark_reads_all_types(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    if not SPARK.exists():
        pytest.fail("Spark is not installed: ./test sql-slow installs it")
    table = write_all_types(service, broker, name, tmp_path / "lake")
    script = """if True:
        import sys, pyspark.sql
        settings = {"spark.ui.enabled": "false", "spark.driver.host": "127.0.0.1", "spark.sql.session.timeZone": "Europe/Prague"}
        spark = pyspark.sql.SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()
        print(spark.read.parquet(sys.argv[1]).where("ROWDATE = '1970-01-02'").selectExpr("to_json(struct(*))").first()[0])
    """
    environment = {**os.environ, "SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": str(SPARK), "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1"}
    done = subprocess.run([SPARK, "-c", script, table], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stderr[-4000:]
    assert {key.lower(): value for key, value in json.loads(done.stdout).items()} == VALUE | {
        "born": "1970-01-02", "opens": "12:30:00", "seen": "2023-11-14T23:13:20.123+01:00",
        "place": {"CITY": "Praha", "SINCE": "1970-01-01T01:00:01.000+01:00"},
        "rowtime": DAY_MS, "rowpartition": 1, "rowoffset": 1, "rowdate": "1970-01-02"}


def test_committed_files_are_published_by_the_next_worker(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    lake = tmp_path / "lake"
    lake.mkdir()
    # A file in place of the table's directory stops the worker between its commit and the publication.
    (lake / "shop").touch()
    worker = service.worker("--target", f"lake={lake}", *QUICK_ROLL, *QUICK_FAILOVER)
    create_sink(worker, fill(broker, name, events(range(30))))
    assert "cannot publish shop/orders/" in worker.http.await_status("ARCHIVE", state="retrying")["last_error"]
    worker.kill()
    assert len(list(lake.rglob("*.staged"))) == 3 and not select(lake, "id")
    (lake / "shop").unlink()
    worker.start()
    await_ids(lake, 30)
    assert not list(lake.rglob("*.staged")) and "lacks" not in worker.log()


def test_frozen_worker_publishes_none_of_its_rows(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    lake = tmp_path / "lake"
    flags = ["--target", f"lake={lake}", *QUICK_ROLL, *QUICK_FAILOVER]
    former = service.worker(*flags)
    create_sink(former, fill(broker, name))
    former.http.await_status("ARCHIVE", state="running")
    lake.mkdir()
    # The outage leaves the worker with finished files, which it stages when it resumes.
    with ExitStack() as freeze:
        with outage(lake):
            append(broker, name, events(range(30)))
            assert "cannot write _staging/" in former.http.await_status("ARCHIVE", state="retrying")["last_error"]
            freeze.enter_context(frozen(former.process))
        successor = service.worker(*flags)
        await_ids(lake, 30)
    successor.stop()
    append(broker, name, events(range(30, 60)))
    await_ids(lake, 60)
    former.stop()
    await_ids(lake, 60)
    assert not list(lake.rglob("*.staged"))


@pytest.mark.nightly
def test_rows_appear_once_while_workers_are_killed_and_frozen(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    lake = tmp_path / "lake"
    workers = [service.worker("--target", f"lake={lake}", "--sink-roll-size", "1", *QUICK_FAILOVER) for _ in range(2)]
    create_sink(workers[0], fill(broker, name))
    for turn in range(8):
        owner = wait_until(lambda: next((it for it in workers if it.http.metric("commits_total")), None), "an owner", 60, 0.1)
        staged = set(lake.rglob("*.staged"))
        append(broker, name, events(range(turn * 900, (turn + 1) * 900)))
        # Strike while the owner stages, commits or publishes.
        wait_until(lambda: set(lake.rglob("*.staged")) - staged or select(lake, "count(*)") == [((turn + 1) * 900,)], "a file", 60, 0)
        if turn % 2:
            with frozen(owner.process):
                await_ids(lake, (turn + 1) * 900)
        else:
            owner.kill()
            await_ids(lake, (turn + 1) * 900)
            owner.start()
    for worker in workers:
        worker.stop()
    await_ids(lake, 8 * 900)


def test_sink_names_only_the_targets_of_the_worker(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    worker = service.worker("--target", f"other={tmp_path / 'other'}")
    create_sink(worker, fill(broker, name, events(range(3))))
    assert "no target 'lake' (it has other)" in worker.http.await_status("ARCHIVE", state="failed")["last_error"]
    assert "TABLE" in worker.http.error("CREATE SINK up WITH (TARGET='other', TABLE='../up') AS SELECT * FROM input")
    assert "rename ROWDATE" in worker.http.error("CREATE SINK clash WITH (TARGET='other') AS SELECT id AS rowdate FROM input")
    assert not (tmp_path / "other").exists()
    error = service.sql.error("serve", "--listen", "127.0.0.1:0", "--target", "lake=s3://id:hunter2@127.0.0.1", code=2)
    assert "--target number 1" in error and "hunter2" not in error


def download(store: SeaweedFs, path: str, into: Path) -> None:
    """Copies a directory of the bucket through SeaweedFS' own API, because DuckDB would download an extension for S3."""
    def get(path: str) -> bytes:
        with closing(http.client.HTTPConnection("127.0.0.1", store.ports["filer.port"], timeout=DEADLINE_SECONDS)) as connection:
            connection.request("GET", quote(path), headers={"Accept": "application/json"})
            response = connection.getresponse()
            assert response.status in (200, 404), response.read()
            return response.read() if response.status == 200 else b"{}"

    into.mkdir(exist_ok=True)
    for entry in json.loads(get(f"{path}/")).get("Entries") or []:
        copy = into / Path(entry["FullPath"]).name
        if entry["Mode"] >> 31:
            download(store, entry["FullPath"], copy)
        else:
            copy.write_bytes(get(entry["FullPath"]))


@pytest.mark.nightly
def test_sink_writes_to_s3_and_shows_no_secret(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    with SeaweedFs(tmp_path / "s3") as store:
        def await_rows(count: int) -> None:
            def arrived() -> bool:
                download(store, "/buckets/ottla/lake/shop", tmp_path / "copy")
                return count <= len(select(tmp_path / "copy", "id"))

            wait_until(arrived, f"{count} rows in the bucket", 60, 0.2)
            await_ids(tmp_path / "copy", count)

        service.sql.env["OTTLA_STORE_OPTIONS_LAKE"] = f"{store.options}-wrong"
        worker = service.worker("--target", "lake=s3://ottla/lake", *QUICK_ROLL, *QUICK_FAILOVER)
        create_sink(worker, fill(broker, name, events(range(30))))
        error = worker.http.await_status("ARCHIVE", state="retrying")["last_error"]
        assert "in target lake" in error and "403" in error and SECRET not in error
        service.sql.env["OTTLA_STORE_OPTIONS_LAKE"] = store.options
        for count in (30, 60):
            worker.kill()
            worker.start()
            append(broker, name, events(range(count, count + 30)))
            await_rows(count + 30)
        worker.stop()
        download(store, "/buckets/ottla/lake", tmp_path / "all")
        assert not list((tmp_path / "all").rglob("*.staged"))
        assert SECRET not in worker.log() and "lacks" not in worker.log()


def test_dropped_sinks_commit_their_rows_on_each_worker(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    lake = tmp_path / "lake"
    fast, slow = (service.worker("--target", f"lake={lake}", "-X", "heartbeat.interval.ms=200", "-X", "session.timeout.ms=60000") for _ in range(2))
    create_sink(fast, fill(broker, name))
    fast.http.run("CREATE SINK other WITH (TARGET='lake', TABLE='other') AS SELECT * FROM input")
    wait_until(lambda: {(it["worker"], it["state"]) for it in fast.http.queries().values()} == {(fast.name, "running"), (slow.name, "running")},
               "a sink on each worker", pause=0.1)
    append(broker, name, events(range(30)))
    wait_until(lambda: all(list(it.http.metric("records_read_total").values()) == [30] for it in (fast, slow)), "the rows", pause=0.1)
    with frozen(slow.process):
        fast.http.run("TERMINATE ALL")
        wait_until(lambda: len(service.state_topics()) < 2, "the cleanup of the first sink", pause=0.1)
    for table in ("shop", "other"):
        await_ids(lake / table, 30)


@pytest.mark.nightly
def test_outage_of_the_target_does_not_make_rows_late(service: Service, broker: Broker, name: str, tmp_path: Path) -> None:
    lake = tmp_path / "lake"
    lake.mkdir()
    worker = service.worker("--target", f"lake={lake}", "--sink-roll-size", "1")
    worker.http.run(f"""CREATE STREAM input (id BIGINT) WITH (KAFKA_TOPIC='{fill(broker, name)}', VALUE_FORMAT='JSON');
        CREATE SINK archive WITH (TARGET='lake', TABLE='windows', IDLE_TIMEOUT='1 SECOND') AS
        SELECT id, count(*) AS c FROM input WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY id EMIT FINAL""")
    worker.http.await_status("ARCHIVE", state="running")
    with outage(lake):
        # The idle clock closes the first window, and the sink then stalls.
        append(broker, name, [record({"id": 0}, timestamp=999)])
        worker.http.await_status("ARCHIVE", state="retrying")
        append(broker, name, [record({"id": 1}, timestamp=5999)])
        # The length of the outage is the input of this test: it outlasts the second window.
        time.sleep(5.5)
    await_ids(lake, 2)
    assert service.values(service.topic("errors")) == []
