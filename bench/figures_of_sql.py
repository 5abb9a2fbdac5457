"""Measures ottla-sql beside Flink on Nexmark's queries, and verifies both outputs with DuckDB.

The events come from the `nexmark` crate, at 10,000 per second of event time. They are in the topics
before a query starts. Two last events in each topic, hours later, close all windows.
OTTLA_TEST_BROKER=apache gives both engines Apache Kafka as their broker.
"""

import itertools
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import duckdb
import flink
from brokers import ROOT, broker_in, wait_until
from commands import Cli
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from measuring import show
from nexmark_queries import QUERIES, STREAMS, Query

PROGRAM = Path(os.environ.get("OTTLA_SQL_BIN", ROOT / "sql" / "target" / "release" / "ottla-sql"))
GENERATOR = ROOT / ".cache" / "nexmark"
COMMIT_INTERVAL = "1s"
HOUR_MS = 3_600_000
KEYS = 1_000_000
# The state of a key takes 104 bytes, or 112 in a window.
SPILLED_KEYS = 3_300_000
FLINK_FLAGS = ("-Xmx1g",)
# The columns of the outputs that show whether a row stems from the last events.
TIMES = ("date_time", "at_ms", "first_ms")


class Cost(NamedTuple):
    """CPU seconds, and the peak resident memory."""

    seconds: float
    megabytes: float


def cost_of(pid: int) -> Cost:
    stat = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    peak = Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]
    return Cost((int(stat[11]) + int(stat[12])) / 100, int(peak) * 1024 / 1e6)


class Events:
    """Nexmark's events in a broker's topics and in DuckDB."""

    def __init__(self, directory: Path, count: int) -> None:
        self.directory, self.count, self.db = directory, count, duckdb.connect()
        self.node = broker_in(directory / "broker", settings={"group.initial.rebalance.delay.ms": "0"}).start()
        self.cli = Cli(directory, self.node.address)
        start = (time.time_ns() // 1_000_000 // HOUR_MS - 24) * HOUR_MS
        self.end = start + 6 * HOUR_MS
        if count:
            self.generate(start)

    def generate(self, start: int) -> None:
        file = self.directory / "events.json"
        with file.open("wb") as out:
            subprocess.run([GENERATOR / "bin" / "nexmark", "--no-wait", "--number", str(self.count)], stdout=out, check=True)
        self.db.execute(f"CREATE TABLE events AS FROM read_json('{file}')")
        for name in STREAMS:
            self.db.execute(f"""CREATE TABLE {name} AS SELECT * REPLACE (date_time - (SELECT min(Person.date_time) FROM events) + {start} AS date_time)
                                FROM (SELECT {name}.* FROM events WHERE {name} IS NOT NULL)""")
            self.db.execute(f"""COPY (FROM {name} UNION ALL SELECT first.* REPLACE ({self.end} + hours * {HOUR_MS} AS date_time)
                                FROM (FROM {name} LIMIT 1) first, range(1, 3) t(hours) ORDER BY date_time) TO '{file}'""")
            self.load(name, file)

    def load(self, topic: str, file: Path) -> None:
        self.cli("topic", "create", topic)
        with file.open("rb") as lines, self.cli.start("produce", topic, stdin=lines) as producer:
            assert producer.wait() == 0
        file.unlink()

    def rows(self, select: str) -> int:
        return int(self.db.execute(f"SELECT count(*) FROM ({select})").fetchall()[0][0])

    def values(self, topic: str, until_end: bool) -> Iterator[bytes]:
        """The committed values of a topic with one partition."""
        settings = {"bootstrap.servers": self.node.address, "group.id": "bench", "enable.auto.commit": False,
                    "enable.partition.eof": until_end, "fetch.queue.backoff.ms": 10}
        with Consumer(settings) as consumer:
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            deadline = time.monotonic() + 600
            while time.monotonic() < deadline:
                for message in consumer.consume(10_000, 0.05):
                    if error := message.error():
                        assert error.code() == KafkaError._PARTITION_EOF, error
                        return
                    yield message.value() or b""
        raise AssertionError(f"topic {topic} has too few records")

    def await_rows(self, topic: str, count: int) -> None:
        assert sum(1 for _ in itertools.islice(self.values(topic, until_end=False), count)) == count

    def verify(self, topic: str, query: Query) -> None:
        """Compares a topic's committed records with the expected result, and deletes the topic."""
        file = self.directory / "output.json"
        file.write_bytes(b"\n".join(self.values(topic, until_end=True)).lower())
        columns = dict(it.split(" ", 1) for it in query.columns.replace(", 3)", ",3)").split(", "))
        real = [f"{it} < {self.end}" for it in TIMES if it in columns] or ["true"]
        output = f"FROM read_json('{file}', columns={columns}) WHERE {real[0]}"
        for what, more, fewer in ("unexpected", output, query.expected[-1]), ("missing", query.expected[-1], output):
            wrong = self.db.execute(f"({more}) EXCEPT ALL ({fewer}) LIMIT 3").fetchall()
            assert not wrong, f"{topic} has {what} rows: {wrong}"
        self.cli("topic", "delete", topic, "--yes")

    def command(self, service: str, *arguments: str) -> list[str]:
        return [str(PROGRAM), *arguments, "--bootstrap", self.node.address, "--service", service]

    def sql(self, service: str, statements: str) -> None:
        subprocess.run(self.command(service, statements), stdout=subprocess.DEVNULL, check=True)

    @contextmanager
    def worker(self, service: str, interval: str = COMMIT_INTERVAL, *flags: str) -> Iterator[int]:
        state = flags if "--in-memory" in flags else ("--state-dir", str(self.directory / "state"), *flags)
        command = self.command(service, "serve", "--listen", "127.0.0.1:0", "--commit-interval", interval, *state)
        with (self.directory / "worker.log").open("a") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield process.pid
            finally:
                process.terminate()


def run_ottla(events: Events, name: str, query: Query) -> Cost:
    """The cost of a new worker process, from its start until the output is committed."""
    for stream, columns in STREAMS.items():
        events.sql(name, f"CREATE STREAM {stream} ({columns}) WITH (KAFKA_TOPIC='{stream}', VALUE_FORMAT='JSON', TIMESTAMP='date_time')")
    counts, topic = [events.rows(it) for it in query.expected], ""
    with events.worker(name) as pid:
        for step, (statement, count) in enumerate(zip(query.ottla, counts, strict=True)):
            previous, topic = topic, f"{name}_{step}".upper()
            events.sql(name, statement.format(topic=topic, previous=previous))
            events.await_rows(topic, count)
        cost = cost_of(pid)
    events.verify(topic, query)
    return cost


def flink_script(events: Events, topic: str, query: Query) -> Path:
    events.cli("topic", "create", topic)
    kafka = f"'connector'='kafka', 'format'='json', 'properties.bootstrap.servers'='{events.node.address}'"
    statements = [f"""CREATE TABLE {stream} ({columns}, ts AS TO_TIMESTAMP_LTZ(date_time, 3), WATERMARK FOR ts AS ts - INTERVAL '0.001' SECOND)
                      WITH ({kafka}, 'topic'='{stream}', 'scan.startup.mode'='earliest-offset', 'scan.bounded.mode'='latest-offset')"""
                  for stream, columns in STREAMS.items()]
    statements += [f"""CREATE TABLE sink ({query.columns}) WITH ({kafka}, 'topic'='{topic}', 'sink.delivery-guarantee'='exactly-once',
                       'sink.transactional-id-prefix'='{topic}', 'properties.transaction.timeout.ms'='600000')""",
                   f"INSERT INTO sink {query.flink}"]
    script = events.directory / f"{topic}.sql"
    script.write_text(";\n".join(statements) + ";\n")
    return script


def run_flink(events: Events) -> dict[str, Cost]:
    """The cost of each job after its submission, in one JVM that two jobs have warmed up."""
    jobs = {"warm-q0": QUERIES["q0"], "warm-q5": QUERIES["q5"], **QUERIES}
    scripts = [flink_script(events, f"flink-{name}", query) for name, query in jobs.items()]
    settings = {"execution.checkpointing.interval": COMMIT_INTERVAL, "execution.checkpointing.dir": (events.directory / "checkpoints").as_uri(),
                "table.local-time-zone": "UTC", "pipeline.object-reuse": "true"}
    # This keeps the JVM alive while its last cost is read.
    last = events.directory / "last.sql"
    last.write_text("SELECT 1;\n")
    costs, before = {}, 0.0
    with subprocess.Popen(flink.command([*scripts, last], settings, FLINK_FLAGS), stdout=subprocess.PIPE, text=True) as jvm:
        assert jvm.stdout
        for line in map(json.loads, jvm.stdout):
            assert "error" not in line, line["error"]
            if line["script"] == str(last):
                continue
            now = cost_of(jvm.pid)
            if "submitted" in line:
                before = now.seconds
            else:
                costs[Path(line["script"]).stem.removeprefix("flink-")] = Cost(now.seconds - before, now.megabytes)
    for name, query in jobs.items():
        events.verify(f"flink-{name}", query)
    return {name: costs[name] for name in QUERIES}


def first_result(events: Events, select: str) -> float:
    start = time.perf_counter()
    events.sql("adhoc", select)
    return (time.perf_counter() - start) * 1e3


def measure_restoration(events: Events) -> None:
    """The time from the start of a worker to its first output, for a query with a million keys."""
    file = events.directory / "keys.json"
    events.db.execute(f"COPY (SELECT 'key-' || range AS name FROM range({KEYS})) TO '{file}'")
    events.load("names", file)
    events.sql("restore", """CREATE STREAM names (name STRING) WITH (KAFKA_TOPIC='names', VALUE_FORMAT='JSON');
                             CREATE TABLE tally AS SELECT name, COUNT(*) AS num FROM names GROUP BY name""")
    with events.worker("restore", "100ms"):
        events.await_rows("TALLY", KEYS)
    seconds, megabytes = [], []
    for count in range(2, 5):
        shutil.rmtree(events.directory / "state")
        events.cli("produce", "names", stdin='{"name": "key-7"}')
        with events.node.connect() as raw:
            end, start = raw.list_offset("TALLY", -1).offset, time.perf_counter()
            with events.worker("restore", "100ms") as pid:
                wait_until(lambda: end < raw.list_offset("TALLY", -1, isolation=1).offset, "the output", 120, 0.01)  # noqa: B023
                seconds.append(time.perf_counter() - start)
                megabytes.append(cost_of(pid).megabytes)
        assert json.loads(events.cli("consume", "TALLY", "--from", end, "--count", 1)) == {"NUM": count}
    show("restoring a million keys", seconds, "s", "<= 5")
    show("  memory", megabytes, "MB")


def time_to_output(events: Events, service: str, topic: str, flags: tuple[str, ...]) -> float:
    """The seconds from the start of a worker until it has committed the output of one more record."""
    events.cli("produce", "unique", stdin=json.dumps({"name": "key-7", "at_ms": events.end}))
    with events.node.connect() as raw:
        end, start = raw.list_offset(topic, -1).offset, time.perf_counter()
        with events.worker(service, "100ms", *flags):
            wait_until(lambda: end < raw.list_offset(topic, -1, isolation=1).offset, "the output", 600, 0.01)
            return time.perf_counter() - start


def measure_spilling(events: Events, keys: int = SPILLED_KEYS) -> None:
    """The cost of queries whose state is ten times --max-query-memory, and of the same queries in memory."""
    file, at = events.directory / "keys.json", events.end - 2 * HOUR_MS
    shuffled = f"SELECT 'key-' || (1000000 + range * {{}} % {keys}) AS name, {at} AS at_ms FROM range({keys})"
    last = f"SELECT 'last', {events.end}"
    for topic, selects in ("unique", [shuffled.format(982_451_653)]), ("repeated", [shuffled.format(it) for it in (982_451_653, 15_485_863)]):
        events.db.execute(f"COPY ({' UNION ALL '.join([*selects, last])}) TO '{file}'")
        events.load(topic, file)
    small = ("--max-query-memory", str(keys * 10))
    window = "WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY name EMIT FINAL"
    queries = [("each key twice, at random", "repeated", "GROUP BY name HAVING COUNT(*) = 2", keys),
               ("a window whose groups close together", "unique", window, keys),
               ("each key once", "unique", "GROUP BY name", keys + 1)]
    service = ""
    for index, (title, source, clauses, rows) in enumerate(queries):
        costs = []
        for place, flags in ("memory", ("--in-memory", "--max-query-memory", "2GiB")), ("disk", small):
            service = f"{place}{index}"
            events.sql(service, f"""CREATE STREAM names (name STRING, at_ms BIGINT) WITH (KAFKA_TOPIC='{source}', VALUE_FORMAT='JSON', TIMESTAMP='at_ms');
                                    CREATE TABLE {service} AS SELECT name, COUNT(*) AS num FROM names {clauses}""")
            with events.worker(service, COMMIT_INTERVAL, *flags) as pid:
                events.await_rows(service.upper(), rows)
                costs.append(cost_of(pid))
        show(f"{title}: speed", [costs[0].seconds / costs[1].seconds], "of memory", ">= 0.5")
        show("  CPU time in memory", [costs[0].seconds], "s")
        show("  peak memory with the state in memory", [costs[0].megabytes], "MB")
        show(f"  peak memory with a limit of {keys * 10 / 1e6:.0f} MB", [costs[1].megabytes], "MB")
    show("restart with the cache", [time_to_output(events, service, service.upper(), small)], "s")
    shutil.rmtree(events.directory / "state")
    show("restart without the cache", [time_to_output(events, service, service.upper(), small)], "s")


@contextmanager
def generated(directory: Path, count: int) -> Iterator[Events]:
    directory.mkdir()
    events = Events(directory, count)
    try:
        yield events
    finally:
        events.node.kill()


def spread(values: Sequence[float], digits: int = 0) -> str:
    """The median, the least and the greatest value."""
    median, least, most = (f"{round(it, digits):,.{max(digits, 0)}f}" for it in (statistics.median(values), min(values), max(values)))
    return f"{median} ({least} to {most})"


def show_costs(count: int, ours: list[dict[str, Cost]], theirs: list[dict[str, Cost]]) -> None:
    print("\n| Query | Thousand events per CPU-second | Flink | Ratio | Peak MB | Flink |\n|---|---:|---:|---:|---:|---:|")
    for name in QUERIES:
        sides = [[it[name] for it in rounds] for rounds in (ours, theirs)]
        speeds = [spread([count / 1000 / it.seconds for it in costs]) for costs in sides]
        ratio = spread([rival.seconds / own.seconds for own, rival in zip(*sides, strict=True)], 1)
        memory = [spread([it.megabytes for it in costs]) for costs in sides]
        print(f"| {' | '.join([name, *speeds, ratio, *memory])} |", flush=True)


def measure(directory: Path, rounds: int, count: int) -> None:
    if not PROGRAM.exists():
        sys.exit(f"{PROGRAM} is not built: run cargo build --release in sql/, then this again.")
    if not GENERATOR.exists():
        subprocess.run(["cargo", "install", "nexmark@0.2.0", "--features", "bin", "--root", GENERATOR], check=True)
    ours, theirs = [], []
    with generated(directory / "full", count) as events:
        show("first ad-hoc result", [first_result(events, "SELECT * FROM bid LIMIT 1") for _ in range(9)], "ms", "<= 200")
        for number in range(rounds):
            ours.append({name: run_ottla(events, f"{name}r{number}", query) for name, query in QUERIES.items()})
            theirs.append(run_flink(events))
            show_costs(count, ours, theirs)
        measure_restoration(events)
    with generated(directory / "small", count // 10) as events:
        small = [run_ottla(events, f"q5r{number}", QUERIES["q5"]) for number in range(rounds)]
    growth = [full["q5"].megabytes / tenth.megabytes for full, tenth in zip(ours, small, strict=True)]
    show("q5 memory with ten times the input", growth, "times", "flat")


if __name__ == "__main__":
    # PYTHONPATH=tests/support python bench/figures_of_sql.py [KEYS] measures the spilling.
    with tempfile.TemporaryDirectory() as scratch, generated(Path(scratch) / "spilling", 0) as empty:
        measure_spilling(empty, *map(int, sys.argv[1:]))
