"""Measures the client's CPU time per record, beside the rival libraries.

Each measurement is a process from `bench/clients/` that produces or consumes 100-byte records, one
per call. It reports the CPU time of all its threads, from creating the client to the last record.
All consumers of a round read the same topic.
"""

import os
import statistics
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from brokers import ROOT, TARGET, Ottla
from measuring import PAGE_CACHE, PARTITIONS, show
from wire import Connection

PROGRAMS = ROOT / "bench" / "clients"
BUILT = ROOT / ".cache" / "figures"
NODE_RIVALS = ("kafkajs@2.2.4", "@platformatic/kafka@1.35.0")
RECORDS = 1_000_000


class Pair(NamedTuple):
    """One of our programs and its rival. `goal` is the highest acceptable ratio of their times."""

    language: str
    action: str
    ours: str
    rival: str
    goal: float


PAIRS = (
    Pair("Python", "produce", "ottla", "confluent-kafka", 1 / 2),
    Pair("Python", "consume", "ottla", "confluent-kafka", 1 / 4),
    Pair("Python", "produce", "ottla.aio", "aiokafka", 1 / 5),
    Pair("Python", "consume", "ottla.aio", "aiokafka", 1 / 5),
    Pair("Node", "produce", "ottla", "@platformatic/kafka", 1 / 3),
    Pair("Node", "consume", "ottla", "kafkajs", 1 / 3),
    Pair("C", "produce", "ottla", "librdkafka", 1 / 2),
    Pair("C", "consume", "ottla", "librdkafka", 1 / 2),
)


def run(*command: object, **environment: str) -> str:
    done = subprocess.run([str(it) for it in command], cwd=ROOT, env={**os.environ, **environment},
                          stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


def build() -> None:
    """Builds the packages as they are shipped, and installs the rivals."""
    if subprocess.run(["pkg-config", "--exists", "rdkafka"]).returncode != 0:
        sys.exit("--client needs librdkafka: apt-get install librdkafka-dev, or set PKG_CONFIG_PATH.")
    run(sys.executable, "-m", "maturin", "build", "--out", BUILT / "wheels")
    run(sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "--upgrade",
        "--target", BUILT / "python", *(BUILT / "wheels").glob("*.whl"))
    run("node", "node/build.mjs", "--release")
    run("npm", "install", "--prefix", BUILT, "--no-audit", "--no-fund", "--loglevel=error", *NODE_RIVALS)
    # With the server, cargo reuses what it has built for the other packages.
    run("make", "all", "ALSO=--package ottla-server --lib")
    library = TARGET / "release" / "libottla_c.a"
    run("cc", "-O2", "-pthread", "-Iinclude", PROGRAMS / "ottla.c", library, "-lm", "-o", BUILT / "ottla")
    folder = run("pkg-config", "--variable=libdir", "rdkafka").strip()
    flags = run("pkg-config", "--cflags", "--libs", "rdkafka").split()
    run("cc", "-O2", PROGRAMS / "librdkafka.c", *flags, f"-Wl,-rpath,{folder}", "-o", BUILT / "librdkafka")
    print("librdkafka for C:", run("pkg-config", "--modversion", "rdkafka").strip(), flush=True)


def microseconds(language: str, library: str, action: str, servers: str, topic: str) -> float:
    """Runs one program, and returns its CPU time per record."""
    program: tuple[object, ...] = {
        "Python": (sys.executable, PROGRAMS / "python.py", library),
        "Node": ("node", PROGRAMS / "node.cjs", library),
        "C": (BUILT / library,),
    }[language]
    seconds = run(*program, action, servers, topic, RECORDS,
                  PYTHONPATH=str(BUILT / "python"), NODE_PATH=str(BUILT / "node_modules"))
    return float(seconds) / RECORDS * 1e6


def measure_once(node: Ottla, pair: Pair, library: str) -> float:
    if pair.action == "consume":
        return microseconds(pair.language, library, pair.action, node.address, "input")
    with Connection(node.address, 60) as raw:
        raw.create("output", PARTITIONS)
    taken = microseconds(pair.language, library, pair.action, node.address, "output")
    with Connection(node.address, 60) as raw:
        stored = sum(raw.list_offset("output", -1, partition).offset for partition in range(PARTITIONS))
        assert stored == RECORDS, f"{library} stored {stored} of {RECORDS} records"
        raw.ask("DeleteTopics", 6, timeout_ms=30_000, topics=[{"name": "output", "topic_id": None}])
    return taken


def measure(directory: Path, rounds: int) -> None:
    build()
    node = Ottla(directory / "broker", settings={**PAGE_CACHE, "group.initial.rebalance.delay.ms": "0"}).start()
    try:
        with Connection(node.address, 60) as raw:
            raw.create("input", PARTITIONS)
        microseconds("C", "librdkafka", "produce", node.address, "input")
        for pair in PAIRS:
            times = [[measure_once(node, pair, library) for library in (pair.ours, pair.rival)] for _ in range(rounds)]
            ours, rivals = zip(*times)
            show(f"{pair.language} {pair.action}: {pair.rival}", rivals, "µs")
            ratio = statistics.median(ours) / statistics.median(rivals)
            show(f"{pair.language} {pair.action}: {pair.ours}", ours, "µs", f"ratio {ratio:.2f}, goal <= {pair.goal:.2f}")
    finally:
        node.stop()
