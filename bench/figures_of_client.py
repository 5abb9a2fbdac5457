"""Measures the client's CPU time per record, beside the rival libraries.

Each measurement is a process from `bench/clients/` that produces or consumes 100-byte records, one
per call. It reports the CPU time of all its threads, from creating the client to the last record.
All consumers of a round read the same topic. It also measures the throughput of concurrent
processing. Three rounds take about two minutes after the builds.
"""

import os
import shutil
import statistics
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import artifacts
from brokers import ROOT, TARGET, Ottla
from measuring import PAGE_CACHE, PARTITIONS, show
from wire import Connection

PROGRAMS = ROOT / "bench" / "clients"
BUILT = ROOT / ".cache" / "figures"
NODE_RIVALS = ("kafkajs@2.2.4", "@platformatic/kafka@1.35.0")
RECORDS = 1_000_000
FEWER_RECORDS = 300_000
"""For the rivals that take about 10 µs per record."""
PROCESSED_RECORDS = 16_000


class Match(NamedTuple):
    """A rival, and our programs with the highest acceptable ratio of their time to its."""

    language: str
    action: str
    rival: str
    goals: dict[str, float]
    records: int = RECORDS


MATCHES = (
    Match("Python", "produce", "confluent-kafka", {"ottla": 1 / 2}),
    Match("Python", "consume", "confluent-kafka", {"ottla": 1 / 4}),
    Match("Python", "produce", "aiokafka", {"ottla.aio": 1 / 5, "ottla.compat": 1 / 3}, FEWER_RECORDS),
    Match("Python", "consume", "aiokafka", {"ottla.aio": 1 / 5, "ottla.compat": 1 / 3}, FEWER_RECORDS),
    Match("Node", "produce", "@platformatic/kafka", {"ottla": 1 / 3}),
    Match("Node", "produce", "kafkajs", {"ottla/kafkajs": 1 / 3}, FEWER_RECORDS),
    Match("Node", "consume", "kafkajs", {"ottla": 1 / 3, "ottla/kafkajs": 1 / 3}),
    Match("C", "produce", "librdkafka", {"ottla": 1 / 2}),
    Match("C", "consume", "librdkafka", {"ottla": 1 / 2}),
)


def run(*command: object, **environment: str) -> str:
    done = subprocess.run([str(it) for it in command], cwd=ROOT, env={**os.environ, **environment},
                          stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


def build() -> None:
    """Installs the packages and their rivals. The C library is distributed as source, so this builds it."""
    if subprocess.run(["pkg-config", "--exists", "rdkafka"]).returncode != 0:
        sys.exit("--client needs librdkafka: apt-get install librdkafka-dev, or set PKG_CONFIG_PATH.")
    artifacts.install_wheel(BUILT / "python")
    artifacts.install_npm(BUILT / "node", *NODE_RIVALS)
    # Inside the checkout's package, `require('ottla')` would load the checkout.
    shutil.copy(PROGRAMS / "node.cjs", BUILT / "node")
    # With the server, cargo reuses what it has built for the other packages.
    run("make", "all", "ALSO=--package ottla-server --lib")
    library = TARGET / "release" / "libottla_c.a"
    run("cc", "-O2", "-pthread", "-Iinclude", PROGRAMS / "ottla.c", library, "-lm", "-o", BUILT / "ottla")
    folder = run("pkg-config", "--variable=libdir", "rdkafka").strip()
    flags = run("pkg-config", "--cflags", "--libs", "rdkafka").split()
    run("cc", "-O2", PROGRAMS / "librdkafka.c", *flags, f"-Wl,-rpath,{folder}", "-o", BUILT / "librdkafka")
    print("librdkafka for C:", run("pkg-config", "--modversion", "rdkafka").strip(), flush=True)


def seconds(language: str, library: str, action: str, servers: str, topic: str, records: int) -> float:
    """Runs one program, and returns the time that it prints."""
    program: tuple[object, ...] = {
        "Python": (sys.executable, PROGRAMS / "python.py", library),
        "Node": ("node", BUILT / "node" / "node.cjs", library),
        "C": (BUILT / library,),
    }[language]
    return float(run(*program, action, servers, topic, records, PYTHONPATH=str(BUILT / "python")))


def microseconds(node: Ottla, match: Match, library: str) -> float:
    """Returns a library's CPU time per record."""
    if match.action == "consume":
        return seconds(match.language, library, "consume", node.address, f"input-{match.records}", match.records) / match.records * 1e6
    with Connection(node.address, 60) as raw:
        raw.create("output", PARTITIONS)
    taken = seconds(match.language, library, "produce", node.address, "output", match.records)
    with Connection(node.address, 60) as raw:
        stored = sum(raw.list_offset("output", -1, partition).offset for partition in range(PARTITIONS))
        assert stored == match.records, f"{library} stored {stored} of {match.records} records"
        raw.ask("DeleteTopics", 6, timeout_ms=30_000, topics=[{"name": "output", "topic_id": None}])
    return taken / match.records * 1e6


def measure_processing(node: Ottla, rounds: int) -> None:
    with Connection(node.address, 60) as raw:
        raw.create("keyed", 1)
    seconds("Python", "ottla", "fill", node.address, "keyed", PROCESSED_RECORDS)
    for language, library in ("Python", "ottla"), ("Python", "ottla.aio"), ("Node", "ottla"):
        rates = [PROCESSED_RECORDS / seconds(language, library, "process", node.address, "keyed", PROCESSED_RECORDS) for _ in range(rounds)]
        show(f"{language} process, 100 handlers of 10 ms: {library}", rates, "records/s", "goal >= 8000")


def measure(directory: Path, rounds: int) -> None:
    build()
    node = Ottla(directory / "broker", settings={**PAGE_CACHE, "group.initial.rebalance.delay.ms": "0"}).start()
    try:
        for records in RECORDS, FEWER_RECORDS:
            with Connection(node.address, 60) as raw:
                raw.create(f"input-{records}", PARTITIONS)
            seconds("C", "librdkafka", "produce", node.address, f"input-{records}", records)
        for match in MATCHES:
            rivals, *ours = zip(*([microseconds(node, match, it) for it in (match.rival, *match.goals)] for _ in range(rounds)))
            show(f"{match.language} {match.action}: {match.rival}", rivals, "µs")
            for (library, goal), times in zip(match.goals.items(), ours):
                ratio = statistics.median(times) / statistics.median(rivals)
                show(f"{match.language} {match.action}: {library}", times, "µs", f"ratio {ratio:.2f}, goal <= {goal:.2f}")
        measure_processing(node, rounds)
    finally:
        node.stop()
