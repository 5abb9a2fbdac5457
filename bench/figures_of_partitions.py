"""Measures both brokers as shipped, with few and with many partitions, on one node and on three.

In: the options of `bench/run --partitions`. Out: one line per run on standard output, and one
JSON object per run appended to the results file. `partitions_report.py` summarizes that file.

The brokers take turns, and each turn has a new topic. Kafka's JVMs stay up for all turns, after a
warm-up; each result has the share of their CPU time that the JIT compiler still took. Ottla needs
no warm-up, so each of its turns starts new processes on an empty directory. Dirty pages are
written back before each run, so that no run pays for an earlier one. Removing thousands of files
can take minutes, so a stopped broker's directory stays until the round is over.
"""

import argparse
import contextlib
import dataclasses
import itertools
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import secured
from brokers import Broker, Ottla, wait_until
from certificates import Authority
from figures_of_clusters import IDLE, SETTINGS, Cluster
from load import Generator, Shape, Topic
from measuring import RECORD, Shipped, compiled, settled
from partitions_report import KAFKA
from wire import Connection

RATE = 10_000
FLOOR = "Bare program"
# So many records fill a batch of the producer's default batch.size, 16 KiB.
RECORDS_PER_BATCH = 15
# The order of the runs in a turn. "cold" reads the records of the runs before it.
CELLS = ("fixed", "full", "batches", "cold", "wide")
# "batches" and "cold" run only at the selected partition count that is closest to this one.
TYPICAL_PARTITIONS = 100
# The JIT compiles a method after a number of calls, so the warm-up includes many small requests.
WARM_UP = (Shape(rate=RATE, linger_ms=0, lead_in=0), Shape(lead_in=0), Shape(rate=RATE, lead_in=0))
WARM_UP_RUN_SECONDS = 5
# Ottla's warm-up only serves the generator's JVM, so it is short if Kafka's came before it.
GENERATOR_WARM_UP_SECONDS = 9
# By default, Kafka removes a deleted topic's files a minute later, which would disturb another run.
PROMPT_DELETION = {"log.segment.delete.delay.ms": "500", "log.initial.task.delay.ms": "500"}


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of --partitions", "--counts and --seconds also apply to --syncs.")
    group.add_argument("--nodes", type=int, nargs="+", choices=(1, 3), default=[1, 3], help="cluster sizes (default: both)")
    group.add_argument("--counts", type=int, nargs="+", default=[6, 100, 1000], metavar="N", help="partition counts (default: 6 100 1000)")
    group.add_argument("--cells", nargs="+", choices=CELLS, default=CELLS, help=(
        "fixed: at --rate; full: at full speed; batches: at full speed with full 16 KiB batches; cold: catch-up reads from disk beside "
        "--rate; wide: one record to each of --wide partitions on three nodes, before and after a kill (default: all)"))
    group.add_argument("--seconds", type=float, help="measured time of each run (default 10; 2 with --syncs)")
    group.add_argument("--rate", type=int, default=RATE, help=f"records per second of the fixed rate (default {RATE})")
    group.add_argument("--warm-up", type=float, default=75, metavar="SECONDS", help="load that warms up the JVMs before the first measured run (default 75)")
    group.add_argument("--wide", type=int, default=10_000, metavar="N", help="partitions of the wide cell (default 10000)")
    group.add_argument("--wide-kafka", action="store_true", help="run the wide cell on Kafka too (takes minutes)")
    group.add_argument("--tls", action="store_true", help="connect the producer and the consumer with TLS; needs --nodes 1")
    group.add_argument("--floor", action="store_true", help="after each round on one node, run the same loads on a bare program")
    group.add_argument("--set", type=setting, action="append", default=[], metavar="KEY=VALUE", help="a setting for Ottla; may be repeated")
    group.add_argument("--label", help="Ottla's name in the results (default: Ottla, and the settings)")
    group.add_argument("--results", type=Path, metavar="FILE", help="append one line of JSON per run to this file")
    group.add_argument("--keep-data", action="store_true", help="do not remove the last round's data, which can take minutes")
    group.add_argument("--profiler", default="", metavar="COMMAND", help="run this during Ottla's measured time, as in 'perf record -g -p {pids}'")


def setting(text: str) -> tuple[str, str]:
    key, value = text.split("=", 1)
    return key, value


@contextlib.contextmanager
def running(directory: Path, kind: type[Broker], nodes: int, settings: Mapping[str, str], has_tls: bool) -> Iterator[Cluster]:
    """Starts brokers on an empty directory, and kills them at the end."""
    if nodes == 1:
        cluster = Cluster(directory)
        node = cluster.nodes[1] = kind(directory, settings=settings)
        if has_tls:
            secured.listen(node, {"PLAINTEXT": "PLAINTEXT", "SSL": "SSL", "CONTROLLER": "PLAINTEXT"})
            node.settings |= secured.tls_settings(Authority(directory / "ca"))
    else:
        cluster = Cluster.static(directory, nodes, kind, {**SETTINGS, **settings})
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def create(cluster: Cluster, partitions: int) -> Topic:
    name, nodes = f"load-{os.urandom(4).hex()}", cluster.nodes.values()
    wait_until(cluster.fully_replicated, "all brokers to register", seconds=60, pause=0.05)
    cluster.create_topic(name, partitions, len(nodes))
    topic = Topic(cluster.address, name, partitions, [node.pid for node in nodes], [node.data for node in nodes])
    wait_until(cluster.fully_replicated, f"the replicas of {name}", seconds=300, pause=0.2)
    if "SSL" in (first := cluster.nodes[1]).ports:
        return dataclasses.replace(topic, servers=first.address_of("SSL"), truststore=first.settings["ssl.truststore.location"])
    return topic


def replicas(topic: Topic) -> list[Path]:
    return [path for directory in topic.directories for path in directory.glob(f"{topic.topic}-*")]


def evict(*directories: Path) -> None:
    """Drops the clean pages of all segments below the directories from the page cache."""
    for directory in directories:
        for segment in directory.rglob("*.log"):
            with segment.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def sync_latencies(directory: Path, count: int = 200) -> dict[str, float]:
    """The time of one fdatasync after appending a record to a file."""
    os.sync()
    took = []
    with (directory / "synced").open("wb", buffering=0) as file:
        for _ in range(count):
            file.write(os.urandom(RECORD))
            start = time.perf_counter()
            os.fdatasync(file.fileno())
            took.append((time.perf_counter() - start) * 1000)
            # The producer's linger.ms spaces a broker's syncs in the same way.
            time.sleep(0.005)
    return {"sync_p50_ms": statistics.median(took), "sync_p99_ms": sorted(took)[count * 99 // 100]}


def active_controller(cluster: Cluster) -> int:
    with Connection(cluster.nodes[1].address, 60) as raw:
        quorum = raw.ask("DescribeQuorum", 0, topics=[{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}])
    return quorum.topics[0].partitions[0].leader_id


class Matrix:
    """The runs on one cluster size."""

    def __init__(self, directory: Path, generator: Generator, nodes: int, options: argparse.Namespace) -> None:
        self.directory, self.generator, self.nodes, self.options = directory, generator, nodes, options
        self.label = options.label or " ".join(["Ottla", *map("=".join, options.set)])
        self.kafka: Cluster | None = None
        self.kafka_topic: Topic | None = None
        # The directories of brokers that have stopped.
        self.stopped: list[Path] = []

    def measure(self) -> None:
        options = self.options
        if set(options.cells) != {"wide"}:
            with contextlib.ExitStack() as stack:
                if options.beside_kafka:
                    self.kafka = stack.enter_context(self.start(KAFKA))
                    self.warm_up(KAFKA, options.warm_up)
                self.warm_up(self.label, min(options.warm_up, GENERATOR_WARM_UP_SECONDS) if self.kafka else options.warm_up)
                for _ in self.rounds():
                    for partitions, broker in itertools.product(options.counts, [self.label, KAFKA] if self.kafka else [self.label]):
                        self.turn(broker, partitions)
                    if options.floor and self.nodes == 1:
                        self.floor()
        if "wide" in options.cells and self.nodes > 1:
            for _ in self.rounds():
                for broker in [self.label, KAFKA] if options.wide_kafka else [self.label]:
                    self.wide(broker)

    def rounds(self) -> Iterator[int]:
        for number in range(self.options.rounds):
            while number and self.stopped:
                shutil.rmtree(self.stopped.pop())
            yield number

    @contextlib.contextmanager
    def start(self, broker: str) -> Iterator[Cluster]:
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        kind, settings = (Shipped, PROMPT_DELETION) if broker == KAFKA else (Ottla, dict(self.options.set))
        with running(directory, kind, self.nodes, settings, self.options.tls) as cluster:
            yield cluster
        evict(directory)
        self.stopped.append(directory)

    def delete_kafka_topic(self) -> None:
        """Deletes the topic of Kafka's last turn, whose idle partitions would cost CPU time."""
        if self.kafka and (topic := self.kafka_topic):
            self.kafka.admin.delete_topics([topic.topic])[topic.topic].result(60)
            wait_until(lambda: not replicas(topic), f"Kafka to delete {topic.topic}", seconds=600, pause=0.1)
            self.kafka_topic = None

    @contextlib.contextmanager
    def topic(self, broker: str, partitions: int) -> Iterator[Topic]:
        """A new topic, which is the only one on any running broker."""
        self.delete_kafka_topic()
        if broker == KAFKA and self.kafka:
            self.kafka_topic = create(self.kafka, partitions)
            yield self.kafka_topic
        else:
            with self.start(broker) as cluster:
                yield create(cluster, partitions)

    def warm_up(self, broker: str, seconds: float) -> None:
        if not seconds:
            return
        with self.topic(broker, min(TYPICAL_PARTITIONS, max(self.options.counts))) as topic:
            start, shapes = time.monotonic(), itertools.cycle(WARM_UP)
            while (left := start + seconds - time.monotonic()) > 0:
                run_seconds = max(1, min(left, seconds / len(WARM_UP), WARM_UP_RUN_SECONDS))
                measured = self.generator.run(topic, next(shapes), run_seconds)
                self.report(broker, "warm-up", topic.partitions, {"warm_up_seconds": seconds, **measured})

    def turn(self, broker: str, partitions: int) -> None:
        options = self.options
        shapes = {"fixed": Shape(rate=options.rate), "full": Shape()}
        if partitions == min(options.counts, key=lambda count: abs(count - TYPICAL_PARTITIONS)):
            shapes |= {"batches": Shape(streak=RECORDS_PER_BATCH), "cold": Shape(rate=options.rate, catch_up=True)}
        cells = [cell for cell in shapes if cell in options.cells]
        if not cells:
            return
        bystanders = [node.pid for node in self.kafka.nodes.values()] if self.kafka and broker != KAFKA else []
        with self.topic(broker, partitions) as topic:
            for cell in cells:
                if cell == "cold" and not {"full", "batches"} & set(cells):
                    self.generator.run(topic, shapes["batches"], options.seconds)
                os.sync()
                if cell == "cold":
                    evict(*replicas(topic))
                measured = self.generator.run(topic, shapes[cell], options.seconds, bystanders, "" if broker == KAFKA else options.profiler)
                self.report(broker, cell, partitions, {"rate": shapes[cell].rate, **measured})

    def floor(self) -> None:
        """Runs `bench/floor.c`."""
        self.delete_kafka_topic()
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        command = list(map(str, [compiled("floor", self.directory), directory, self.options.seconds, *self.options.counts]))
        for line in subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines():
            cell, partitions, rate, cpu = line.split()
            self.report(FLOOR, f"floor-{cell}", int(partitions), {"records_per_second": float(rate), "cpu_per_gb": float(cpu)})
        self.stopped.append(directory)

    def wide(self, broker: str) -> None:
        """Writes one record to each partition three times. The last time follows a kill -9 of the active controller."""
        with self.start(broker) as cluster:
            topic = create(cluster, self.options.wide)
            settled(cluster, idle=IDLE)
            os.sync()
            measured = self.touch("first", topic) | self.touch("again", topic)
            measured["resident_mb"] = cluster.resident() / 1e6
            killed = cluster.nodes[active_controller(cluster)].kill()
            measured |= self.touch("after_kill", dataclasses.replace(topic, pids=[pid for pid in topic.pids if pid != killed.pid]))
            count = self.generator.count(topic)
            assert count == 3 * topic.partitions, f"{broker} acknowledged {3 * topic.partitions} records, but a consumer read {count}"
            self.report(broker, "wide", topic.partitions, measured)

    def touch(self, prefix: str, topic: Topic) -> dict[str, float]:
        return {f"{prefix}_{name}": value for name, value in self.generator.touch(topic).items()}

    def report(self, broker: str, cell: str, partitions: int, measured: Mapping[str, Any]) -> None:
        record(self.options.results, {"broker": broker, "nodes": self.nodes, "cell": cell, "partitions": partitions}, measured)


# The measurements that the progress line has, if the run has them.
PROGRESS = {
    "records_per_second": "{:,.0f} records/s", "cpu_per_gb": "{:.1f} CPU-s/GB", "machine_cpu_per_gb": "machine {:.1f}",
    "ack_p99_ms": "p99: ack {:.1f} ms", "end_to_end_p99_ms": "end to end {:.1f} ms", "resident_mb": "{:.0f} MB", "batch_bytes": "batch {:,.0f} B",
    "busiest_thread": "busiest: {}", "busiest_share": "{:.0%}", "core_share": "core {:.0%}", "jit_share": "JIT {:.0%}",
    "generator_cpu_per_gb": "generator {:.1f} CPU-s/GB", "generator_jit_share": "its JIT {:.0%}", "limit": "limit: {}",
    "catch_up_mb_per_second": "catch-up {:.0f} MB/s", "first_seconds": "first {:.2f} s", "again_seconds": "again {:.2f} s",
    "after_kill_seconds": "after kill {:.2f} s", "after_kill_broker_cpu": "its CPU time: brokers {:.1f} s", "after_kill_generator_cpu": "generator {:.1f} s",
    "sync_p50_ms": "p50 {:.2f} ms", "sync_p99_ms": "p99 {:.2f} ms",
}


def record(results: Path | None, key: Mapping[str, Any], measured: Mapping[str, Any]) -> None:
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    values = [form.format(measured[name]) for name, form in PROGRESS.items() if measured.get(name)]
    print(now[11:19], *(f"{name}={value}" for name, value in key.items()), "|", ", ".join(values), flush=True)
    if results:
        rounded = {name: round(value, 4) if isinstance(value, float) else value for name, value in sorted(measured.items())}
        with results.open("a") as file:
            print(json.dumps({"time": now, **key, **rounded}), file=file)


def measure_syncs(directory: Path, options: argparse.Namespace) -> None:
    """Runs `bench/syncs.c`, which needs no broker."""
    subprocess.run([compiled("syncs", directory), directory, str(options.seconds), *map(str, options.counts)], check=True)


def measure(directory: Path, options: argparse.Namespace) -> None:
    record(options.results, {"cell": "fdatasync"}, sync_latencies(directory))
    with contextlib.closing(Generator(directory)) as generator:
        for nodes in options.nodes:
            Matrix(directory, generator, nodes, options).measure()
    print(f"All runs are complete. {'Keeping' if options.keep_data else 'Removing'} {directory}.", flush=True)
