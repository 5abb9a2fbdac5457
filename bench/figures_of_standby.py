"""Measures a mirror with --keep-offsets beside MirrorMaker 2, between two single nodes.

The mirrors reach the source through a proxy that delays each direction. Producers and the
consumer that measures the lag connect directly. The lag is the time from a record's creation until
a consumer of the target has it.
"""

import asyncio
import contextlib
import json
import multiprocessing
import os
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import jvm
from brokers import Broker, Ottla, clean_environment, free_port, wait_until
from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition
from measuring import RECORD, Shipped, processor_ns, show
from stored_records import commit, committed

ROUND_TRIP_SECONDS = 0.05
PARTITIONS = 6
PROMOTED_PARTITIONS = 1000
QUEUED_RECORDS = 10_000
SETTINGS = {"offsets.topic.num.partitions": "1"}
MIRROR_MAKER_JARS = jvm.ROOT / ".cache" / "mirror-maker"
MIRROR_MAKER = """
clusters=a,b
a.bootstrap.servers={source}
b.bootstrap.servers={target}
a->b.enabled=true
a->b.topics={topic}
b.producer.compression.type=zstd
tasks.max=2
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
sync.topic.acls.enabled=false
"""

# Returns the command line of a mirror of a topic, from the source's address to the target's.
Mirror = Callable[[Path, str, str, str], list[str]]


async def delay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(ConnectionError):
        while data := await reader.read(1 << 20):
            loop.call_later(ROUND_TRIP_SECONDS / 2, writer.write, data)
    loop.call_later(ROUND_TRIP_SECONDS / 2, writer.close)


def proxy(port: int, to: int) -> None:
    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        theirs = await asyncio.open_connection("127.0.0.1", to, limit=1 << 20)
        await asyncio.gather(delay(reader, theirs[1]), delay(theirs[0], writer))

    async def serve() -> None:
        await (await asyncio.start_server(connect, "127.0.0.1", port, limit=1 << 20)).serve_forever()

    asyncio.run(serve())


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def ottla(*arguments: object) -> list[str]:
    return [str(Ottla.binary), *map(str, arguments)]


def standby(_: Path, source: str, target: str, topic: str) -> list[str]:
    return ottla("mirror", topic, "-b", source, "--to", target, "--keep-offsets")


def mirror_maker(directory: Path, source: str, target: str, topic: str) -> list[str]:
    file = directory / "mm2.properties"
    file.write_text(MIRROR_MAKER.format(source=source, target=target, topic=topic))
    return jvm.java("org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "b", flags=Shipped.flags, jars=MIRROR_MAKER_JARS)


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output, env=clean_environment()) as process:
        try:
            yield process
            assert process.poll() is None, log.read_text()
        finally:
            process.kill()


def produce(address: str, topic: str, megabytes_per_second: float) -> None:
    """Writes until it is killed. Hexadecimal values compress to about half."""
    producer = Producer({"bootstrap.servers": address, "compression.type": "zstd", "linger.ms": 10, "enable.idempotence": True})
    started, sent = time.monotonic(), 0
    while True:
        due = int((time.monotonic() - started) * megabytes_per_second * 1e6 / RECORD)
        # After a pause, as while the JVM compiles, it must not overrun its queue.
        due = min(due, sent + max(0, QUEUED_RECORDS - len(producer)))
        for number in range(sent, due):
            producer.produce(topic, os.urandom(RECORD // 2).hex(), partition=number % PARTITIONS)
        sent = due
        producer.poll(0)
        time.sleep(0.005)


@contextlib.contextmanager
def beside(function: Callable[..., None], *arguments: object) -> Iterator[None]:
    process = multiprocessing.get_context("spawn").Process(target=function, args=arguments)
    process.start()
    try:
        yield
        assert process.is_alive(), f"{function.__name__} has failed"
    finally:
        process.kill()


def lags(consumer: Consumer, seconds: float) -> list[float]:
    """The age in milliseconds of each record that arrives in this time."""
    found: list[float] = []
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        messages = consumer.consume(1000, 0.005)
        now = time.time() * 1000
        found += [now - it.timestamp()[1] for it in messages if it.error() is None]
    return found


def follow(target: Broker, topic: str, pid: int, rounds: int, seconds: float) -> list[tuple[float, float]]:
    """The mirror's CPU seconds per GB of values and the p99 lag of each round, after it has caught up."""
    consumer = Consumer({"bootstrap.servers": target.address, "group.id": "lag", "fetch.wait.max.ms": 10, "enable.auto.commit": False})
    with contextlib.closing(consumer):
        wait_until(lambda: topic in consumer.list_topics(timeout=60).topics, "the target's topic", 120, 0.5)
        consumer.assign([TopicPartition(topic, 0, OFFSET_END)])
        wait_until(lambda: min(lags(consumer, 1), default=1e9) < 1000, "the mirror to catch up", 300)
        lags(consumer, seconds)
        results = []
        for _ in range(rounds):
            before, found = processor_ns(pid), lags(consumer, seconds)
            results.append(((processor_ns(pid) - before) / (len(found) * PARTITIONS * RECORD), statistics.quantiles(found, n=100)[98]))
    return results


def offsets_age(source: Broker, target: Broker, topic: str, offset: int) -> float:
    """The seconds until a commit is on the target. It follows the last one's arrival, which is the worst moment."""
    commit(source, topic, topic, {0: offset})
    started = time.monotonic()
    wait_until(lambda: committed(target, topic, topic) == {0: offset}, "the group's offset", 60, 0.02)
    return time.monotonic() - started


def promotion(directory: Path, source: Broker, target: Broker, topic: str) -> float:
    """The seconds until `topic promote` has seen every partition accept writes."""
    with source.connect(60) as raw:
        raw.create(topic, PROMOTED_PARTITIONS)
    command = ottla("topic", "promote", topic, "-b", target.address, "--json")

    def is_copied() -> bool:
        rows = subprocess.run([*command, "--dry-run"], capture_output=True, text=True, env=clean_environment()).stdout.splitlines()
        return sum(json.loads(it).get("lag") == 0 for it in rows) == PROMOTED_PARTITIONS

    with running(standby(directory, source.address, target.address, topic), directory / "mirror.log"):
        wait_until(is_copied, "the copy", 120, 1)
    started = time.monotonic()
    subprocess.run(command, check=True, capture_output=True, env=clean_environment())
    return time.monotonic() - started


def measure(directory: Path, rounds: int, seconds: float, megabytes_per_second: float) -> None:
    assert MIRROR_MAKER_JARS.is_dir(), f"{MIRROR_MAKER_JARS} is missing; bench/README.md has the command that installs it"
    near, far, delayed = free_port(), free_port(), free_port()
    source = Ottla(directory / "source", {
        **SETTINGS, "listeners": f"NEAR://127.0.0.1:{near},FAR://127.0.0.1:{far}", "inter.broker.listener.name": "NEAR",
        "advertised.listeners": f"NEAR://127.0.0.1:{near},FAR://127.0.0.1:{delayed}",
        "listener.security.protocol.map": "NEAR:PLAINTEXT,FAR:PLAINTEXT"})
    target = Ottla(directory / "target", SETTINGS)
    mirrors: dict[str, Mirror] = {"standby": standby, "mirror-maker": mirror_maker}
    costs = {}
    with contextlib.ExitStack() as stack:
        for node in source, target:
            stack.callback(node.start().kill)
        source.port = near
        stack.enter_context(beside(proxy, delayed, far))
        wait_until(lambda: is_listening(delayed), "the proxy", 60, 0.1)
        for topic, mirror in mirrors.items():
            with source.connect() as raw:
                raw.create(topic, PARTITIONS)
            command = mirror(directory, f"127.0.0.1:{delayed}", target.address, topic)
            with running(command, directory / f"{topic}.log") as process:
                with target.connect() as raw:
                    wait_until(lambda raw=raw, topic=topic: raw.topic(topic).error_code == 0, f"the start of {topic}", 120, 0.5)
                with beside(produce, source.address, topic, megabytes_per_second):
                    results = follow(target, topic, process.pid, rounds, seconds)
                    if mirror is standby:
                        ages = [offsets_age(source, target, topic, offset) for offset in range(1, rounds + 2)]
                        show(f"{topic}: age of group offsets", ages[1:], "s", "<= 2")
            costs[topic] = [cost for cost, _ in results]
            show(f"{topic}: processor per GB of values in zstd batches", costs[topic], "s")
            show(f"{topic}: p99 lag at {megabytes_per_second:g} MB/s", [lag for _, lag in results], "ms", "<= 250" if mirror is standby else "")
        show("share of MirrorMaker 2's processor time", [a / b for a, b in zip(*costs.values(), strict=True)], "", "<= 0.1")
        times = [promotion(directory, source, target, f"wide-{it}") for it in range(min(rounds, 3))]
        show(f"promotion of {PROMOTED_PARTITIONS:,} partitions", times, "s", "<= 3")
