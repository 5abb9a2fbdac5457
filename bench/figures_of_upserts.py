"""Measures how the cost of Iceberg upserts depends on the size of the table, on a store with latency.

`ottla iceberg sync` writes two tables to the tests' mock of S3, which keeps about 0.55 kB per key in memory.
"""

import json
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from brokers import Ottla, clean_environment, wait_until
from confluent_kafka import Producer
from figures_of_sql import PROGRAM, cost_of
from measuring import PAGE_CACHE
from mock_s3 import MockS3

LATENCY_SECONDS = 0.03
UPDATES = 300
# The tables take turns, so that a change of the machine's load affects both. Snapshots expire after 100 commits.
TURNS = 13
COMMITS_PER_TURN = 10
# The records of a load are deleted in parts of this size, so that the topic needs little space.
LOAD_KEYS = 500_000


class Mirror:
    """A topic with rows of 1 KiB, and its table in a store of its own."""

    def __init__(self, node: Ottla, store: MockS3, directory: Path, keys: int) -> None:
        self.node = node
        self.store = store
        self.keys = keys
        self.name = f"users{keys}"
        self.log = directory / f"{self.name}.log"
        with node.connect() as raw:
            raw.create(self.name, segment_bytes=64 << 20)
        self.random = random.Random(1)
        self.producer = Producer({"bootstrap.servers": node.address, "linger.ms": 1000, "enable.idempotence": True, "log_level": 2})
        self.producer.list_topics(self.name)
        self.end = 0
        self.version = b""
        self.metadata: dict[str, dict[str, str]] = {}
        self.process: subprocess.Popen[bytes] | None = None
        self.requests: list[str] = []
        self.commit_seconds: list[float] = []

    def put(self, keys: Iterable[int]) -> None:
        for key in keys:
            row = b'{"id":%d,"profile":"%s"}' % (key, self.random.randbytes(500).hex().encode())
            self.producer.produce(self.name, row, b"%d" % key, partition=0)
            self.end += 1
            if self.end % 50_000 == 0:
                self.producer.flush()
        self.producer.flush()

    def is_current(self) -> bool:
        assert self.process and self.process.poll() is None, self.log.read_text()[-4000:]
        version = self.store.objects.get(f"lake/{self.name}/metadata/version-hint.text", b"")
        if version != self.version:
            self.version = version
            self.metadata = json.loads(self.store.objects[f"lake/{self.name}/metadata/v{version.decode()}.metadata.json"])
        return json.loads(self.metadata.get("properties", {}).get("ottla.offsets", "{}")) == {self.name: [self.end]}

    def await_commit(self, pause: float) -> None:
        wait_until(self.is_current, f"{self.end} offsets in table {self.name}", 1200, pause)

    @contextmanager
    def syncing(self, interval: str) -> Iterator[int]:
        command = [str(PROGRAM), "iceberg", "sync", self.name, "s3://bucket/lake", "--bootstrap", self.node.address,
                   "--mode", "upsert", "--interval", interval, "--max-query-memory", "1GiB"]
        environment = {**clean_environment(), "OTTLA_STORE_OPTIONS": self.store.options}
        with self.log.open("a") as log, subprocess.Popen(command, stdout=log, stderr=log, env=environment) as self.process:
            try:
                yield self.process.pid
            finally:
                self.process.terminate()

    def load(self) -> None:
        self.put(range(min(1000, self.keys)))
        with self.syncing("10s"):
            while self.end < self.keys:
                start = self.end
                self.put(range(start, min(start + LOAD_KEYS, self.keys)))
                self.await_commit(0.1)
                with self.node.connect() as raw:
                    partitions = [{"partition_index": 0, "offset": start}]
                    raw.ask("DeleteRecords", 2, timeout_ms=30_000, topics=[{"name": self.name, "partitions": partitions}])

    def delay(self, method: str, key: str) -> None:
        self.requests.append(method)
        time.sleep(LATENCY_SECONDS)

    def update(self) -> float:
        """The seconds until the table has the updates. They include any maintenance after the previous commit."""
        start = time.perf_counter()
        self.put(self.random.sample(range(self.keys), UPDATES))
        self.await_commit(0.005)
        return time.perf_counter() - start

    def restart(self, stack: ExitStack) -> tuple[int, dict[str, float]]:
        """Starts a process with the store's latency. Returns its id, and the figures up to its first commit."""
        # The table has had only new keys, so the last snapshot's total has no deleted rows.
        snapshots = json.loads(self.store.objects[f"lake/{self.name}/metadata/v{self.version.decode()}.metadata.json"])["snapshots"]
        totals = max(snapshots, key=lambda it: it["sequence-number"])["summary"]
        assert int(totals["total-records"]) == self.keys, totals
        self.store.hook = self.delay
        self.store.sent_bytes = 0
        pid = stack.enter_context(self.syncing("1ms"))
        seconds = self.update()
        size = int(totals["total-files-size"])
        return pid, {"Size, MB": size / 1e6, "Data files": int(totals["total-data-files"]),
                     "A restart downloads, % of the size (<= 10)": 100 * self.store.sent_bytes / size, "A restart takes, s": seconds}


def measure_commits(mirrors: list[Mirror]) -> list[dict[str, float]]:
    with ExitStack() as stack:
        started = [it.restart(stack) for it in mirrors]
        before = [cost_of(pid).seconds for pid, _ in started]
        for mirror in mirrors:
            mirror.requests.clear()
        for mirror in mirrors * TURNS:
            mirror.commit_seconds += [mirror.update() for _ in range(COMMITS_PER_TURN)]
        for mirror, (pid, figures), seconds in zip(mirrors, started, before):
            commits = len(mirror.commit_seconds)
            figures["A commit, median ms (ratio <= 2)"] = statistics.median(mirror.commit_seconds) * 1e3
            figures["A commit, mean ms"] = statistics.mean(mirror.commit_seconds) * 1e3
            figures["A commit, CPU ms"] = (cost_of(pid).seconds - seconds) * 1e3 / commits
            figures["A commit, requests"] = len(mirror.requests) / commits
            figures["Peak memory, MB"] = cost_of(pid).megabytes
    return [figures for _, figures in started]


def measure(directory: Path, keys: int) -> None:
    if not PROGRAM.exists():
        sys.exit(f"{PROGRAM} is not built: run cargo build --release in sql/, then this again.")
    node = Ottla(directory / "broker", {**PAGE_CACHE, "group.initial.rebalance.delay.ms": "0", "log.segment.delete.delay.ms": "0"}).start()
    try:
        with MockS3() as small_store, MockS3() as large_store:
            mirrors = [Mirror(node, small_store, directory, keys // 10), Mirror(node, large_store, directory, keys)]
            for mirror in mirrors:
                mirror.load()
            small, large = measure_commits(mirrors)
    finally:
        node.kill()
    print(f"\n| Keys | {keys // 10:,} | {keys:,} | Ratio |\n|---|---:|---:|---:|")
    for name in small:
        print(f"| {name} | {small[name]:,.1f} | {large[name]:,.1f} | {large[name] / small[name]:.2f} |")
