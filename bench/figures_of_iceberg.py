"""Measures `ottla iceberg sync` beside Iceberg's Kafka Connect sink, and its commits to an old table beside a young one.

Both sinks write Hadoop tables in a local directory. PyIceberg checks the rows of each table.
OTTLA_TEST_BROKER=apache gives both sinks Apache Kafka as their broker.
"""

import json
import math
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import jvm
from brokers import ROOT, Broker, broker_in, clean_environment, free_port, wait_until
from confluent_kafka import Producer
from figures_of_sql import PROGRAM, Cost, cost_of
from measuring import PAGE_CACHE, show

JARS = ROOT / ".cache" / "iceberg-java"
READER = ROOT / ".cache" / "iceberg" / "bin" / "python"
INTERVAL_MS = 10_000
# The flags of connect-standalone.sh. The first heap is its default, and the second shows how little memory suffices.
CONNECT_FLAGS = ("-Xms256m", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
                 "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15")
HEAPS = ("-Xmx2g", "-Xmx256m")
REGIONS = ("africa", "america", "asia", "europe")
# The sink may split more rows between two commits.
ROWS_PER_COMMIT = 50
YOUNG_COMMITS = 100
TURNS = 10
COMMITS_PER_TURN = 10
CHECK = """
import sys
from pyiceberg.table import StaticTable
ids = StaticTable.from_metadata(sys.argv[1]).scan(selected_fields=("id",)).to_arrow()["id"]
assert len(ids) == len(ids.unique()) == int(sys.argv[2]), f"{sys.argv[1]} has {len(ids)} rows with {len(ids.unique())} ids"
"""


class Topic:
    """A new topic of orders, with one partition."""

    def __init__(self, node: Broker, name: str) -> None:
        with node.connect() as raw:
            raw.create(name)
        self.name = name
        self.address = node.address
        self.rows = 0
        self.random = random.Random(1)
        self.producer = Producer({"bootstrap.servers": node.address, "linger.ms": 1000, "enable.idempotence": True})
        self.producer.list_topics(name)

    def add(self, count: int) -> None:
        for number in range(self.rows, self.rows + count):
            bits = self.random.getrandbits(64)
            order = (f'{{"id":{number},"region":"{REGIONS[bits % 4]}","customer":"customer-{bits % 99_991}","product":"product-{bits % 997}",'
                     f'"quantity":{bits % 9 + 1},"price":{bits % 499}.99,"placed_ms":{1_700_000_000_000 + number},"session":"{bits:016x}"}}')
            self.producer.produce(self.name, order.encode(), partition=0)
            if (number + 1) % 50_000 == 0:
                self.producer.flush()
        self.producer.flush()
        self.rows += count


class Sink:
    """A process that writes a topic to a table."""

    def __init__(self, process: subprocess.Popen[bytes], topic: Topic, table: Path) -> None:
        self.process = process
        self.topic = topic
        self.table = table
        self.version = ""
        self.rows = 0
        self.properties: dict[str, str] = {}

    def processor_seconds(self) -> float:
        return cost_of(self.process.pid).seconds

    def has_rows(self, count: int) -> bool:
        assert self.process.poll() is None, "the sink has exited"
        try:
            version = (self.table / "metadata" / "version-hint.text").read_text()
        except FileNotFoundError:
            return False
        if version != self.version:
            metadata = json.loads((self.table / "metadata" / f"v{version}.metadata.json").read_bytes())
            self.version = version
            self.properties = metadata["properties"]
            self.rows = max((int(it["summary"]["total-records"]) for it in metadata.get("snapshots", [])), default=0)
        return self.rows >= count

    def await_rows(self, count: int, pause: float = 0.05) -> None:
        wait_until(lambda: self.has_rows(count), f"{count} rows in table {self.table.name}", 1200, pause)

    def commit(self, count: int) -> float:
        """The seconds for consecutive commits. Each one waits for the maintenance after the one before."""
        start = time.perf_counter()
        for _ in range(count):
            self.topic.add(ROWS_PER_COMMIT)
            self.await_rows(self.topic.rows, 0.001)
        return time.perf_counter() - start


@contextmanager
def running(command: list[str], topic: Topic, table: Path) -> Iterator[Sink]:
    log = table.with_suffix(".log")
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, env=clean_environment()) as process:
        try:
            yield Sink(process, topic, table)
        except AssertionError as error:
            error.add_note(log.read_text()[-4000:])
            raise
        finally:
            process.kill()
    subprocess.run([READER, "-c", CHECK, table, str(topic.rows)], check=True)


def sync_command(topic: Topic, table: Path, *flags: str) -> list[str]:
    return [str(PROGRAM), "iceberg", "sync", topic.name, str(table.parent), "--table", table.name, "--bootstrap", topic.address, *flags]


def connect_command(topic: Topic, table: Path, heap: str) -> list[str]:
    worker = {"bootstrap.servers": topic.address, "listeners": f"http://127.0.0.1:{free_port()}", "plugin.discovery": "service_load",
              "offset.storage.file.filename": table.with_suffix(".offsets"), "key.converter": "org.apache.kafka.connect.storage.StringConverter",
              "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
              # An idle task notices a request to commit only this often. The default would add minutes of idling to its cost.
              "offset.flush.interval.ms": 2000}
    connector = {"name": table.name, "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "tasks.max": 1, "topics": topic.name,
                 "iceberg.kafka.bootstrap.servers": topic.address, "iceberg.control.commit.interval-ms": INTERVAL_MS,
                 "iceberg.catalog.type": "hadoop", "iceberg.catalog.warehouse": table.parent.as_uri(), "iceberg.tables": table.name,
                 "iceberg.tables.auto-create-enabled": "true", "iceberg.tables.default-partition-by": "region",
                 "iceberg.tables.write-props.write.parquet.compression-codec": "zstd", "iceberg.tables.write-props.write.parquet.compression-level": 1}
    files = {table.with_suffix(".worker.properties"): worker, table.with_suffix(".connector.properties"): connector}
    for file, settings in files.items():
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    flags = (*CONNECT_FLAGS, heap, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    return jvm.java("org.apache.kafka.connect.cli.ConnectStandalone", *files, flags=flags, jars=JARS)


def run_ottla(topic: Topic, table: Path) -> Cost:
    """The cost from the start of the process to the end of the last commit's maintenance."""
    with running(sync_command(topic, table, "--partition-by", "region", "--interval", f"{INTERVAL_MS}ms"), topic, table) as sink:
        sink.await_rows(topic.rows)
        wait_until(lambda: "has caught up" in table.with_suffix(".log").read_text(), "the last maintenance", 600, 0.05)
        return cost_of(sink.process.pid)


def run_connect(topic: Topic, table: Path, heap: str) -> tuple[Cost, float]:
    """The cost from the start of the process, and the rows per CPU-second after the commit that passes half of the topic.

    The second result is NaN if that commit was the last one.
    """
    with running(connect_command(topic, table, heap), topic, table) as sink:
        sink.await_rows(topic.rows // 2)
        warm_rows = topic.rows - sink.rows
        cold_seconds = sink.processor_seconds()
        sink.await_rows(topic.rows)
        cost = cost_of(sink.process.pid)
    return cost, warm_rows / (cost.seconds - cold_seconds) if warm_rows else math.nan


def measure_backfill(node: Broker, lake: Path, rounds: int, rows: int) -> None:
    with node.connect() as raw:
        raw.create("control-iceberg")
    topic = Topic(node, "orders")
    topic.add(rows)
    print("\n| Connect's heap | Rows per CPU-second | Connect | Connect, warm | Ratio to warm (>= 3) | Peak memory | Connect | Ratio (<= 0.25) |")
    print("|---|---:|---:|---:|---:|---:|---:|---:|")
    for run, heap in enumerate(HEAPS * rounds):
        ours = run_ottla(topic, lake / f"ottla{run}")
        theirs, warm_speed = run_connect(topic, lake / f"connect{run}", heap)
        speed = rows / ours.seconds
        speeds = " | ".join(f"{round(it, -3):,.0f}" for it in (speed, rows / theirs.seconds, warm_speed))
        print(f"| `{heap}` | {speeds} | {speed / warm_speed:.1f} "
              f"| {ours.megabytes:.0f} MB | {theirs.megabytes:,.0f} MB | {ours.megabytes / theirs.megabytes:.2f} |", flush=True)


@contextmanager
def aged(node: Broker, table: Path, commits: int) -> Iterator[Sink]:
    topic = Topic(node, table.name)
    with running(sync_command(topic, table, "--interval", "1ms"), topic, table) as sink:
        sink.commit(commits)
        yield sink
        assert int(sink.properties["ottla.sequence"]) * ROWS_PER_COMMIT == topic.rows, sink.properties


def measure_commits(node: Broker, lake: Path, rounds: int, commits: int) -> None:
    with aged(node, lake / "old", commits) as old:
        for run in range(rounds):
            with aged(node, lake / f"young{run}", YOUNG_COMMITS) as young:
                before = {sink: sink.processor_seconds() for sink in (young, old)}
                elapsed = dict.fromkeys(before, 0.0)
                # The tables take turns, so that a change of the machine's load affects both.
                for sink in (young, old) * TURNS:
                    elapsed[sink] += sink.commit(COMMITS_PER_TURN)
                time.sleep(0.2)  # for the last maintenance
                used = {sink: sink.processor_seconds() - seconds for sink, seconds in before.items()}
            for what, totals in ("time", elapsed), ("CPU time", used):
                for sink, age in (young, YOUNG_COMMITS), (old, commits):
                    show(f"{what} of a commit after {age:,}", [totals[sink] * 1e3 / (TURNS * COMMITS_PER_TURN)], "ms")
                show("  ratio", [totals[old] / totals[young]], "times", "<= 2")


def measure(directory: Path, rounds: int, rows: int | None, commits: int | None) -> None:
    if not PROGRAM.exists():
        sys.exit(f"{PROGRAM} is not built: run cargo build --release in sql/, then this again.")
    if not (JARS.exists() and READER.exists()):
        sys.exit("Iceberg's jars or PyIceberg are missing: run ./test sql-slow once, then this again.")
    lake = directory / "lake"
    lake.mkdir()
    node = broker_in(directory / "broker", settings={**PAGE_CACHE, "group.initial.rebalance.delay.ms": "0"}).start()
    try:
        if rows:
            measure_backfill(node, lake, rounds, rows)
        if commits:
            measure_commits(node, lake, rounds, commits)
    finally:
        node.kill()
