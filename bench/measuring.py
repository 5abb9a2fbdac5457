"""What all figures are taken with: Apache Kafka as it ships, processor time, brokers by turns, and a line for each figure.

In: the environment that `./test java` prepares. Out: lines on standard output.
"""

import contextlib
import mmap
import os
import signal
import statistics
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from brokers import ROOT, Apache
from wire import Connection

RECORD = 1024
PARTITIONS = 6
# Kafka's promise (the page cache) on both sides: what is compared is the work, not the disk.
PAGE_CACHE = {"log.flush.on.ack": "false"}
# Otherwise a single node's controller would fence its own broker after `suspended`.
STOPPABLE = {"broker.session.timeout.ms": "600000"}


class Shipped(Apache):
    """Apache Kafka with the JVM flags that it ships with."""

    flags = ("-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
             "-XX:+ExplicitGCInvokesConcurrent")


def show(what: str, values: Sequence[float], unit: str, goal: str = "") -> None:
    """A line: median, least and most."""
    print(f"{what:<58} {statistics.median(values):9.2f} {unit:<10} ({min(values):.2f} .. {max(values):.2f})  {goal}",
          flush=True)


def processor_ns(pid: int) -> int:
    """Nanoseconds on a processor of all threads that live now."""
    return sum(int(p.read_text().split()[0]) for p in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def settled(node: Any, pause: float = 1, idle: float = 0.05) -> float:
    """The broker's processor seconds once it does nothing but idle for so many seconds: it takes at most `idle` meanwhile (Kafka: 3 % of a core)."""
    before = -1.0
    while (now := node.processor_seconds()) - before > idle:
        before = now
        time.sleep(pause)
    return now


@contextlib.contextmanager
def suspended(pids: Sequence[int]) -> Iterator[None]:
    """Suspends the brokers that are not being measured, because even an idle one uses the cores and the disk."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def memory(gigabytes: float) -> Iterator[None]:
    """So much free memory stays fetched: else the page cache waits for the host of a virtual machine, whoever writes."""
    over = threading.Event()

    def fetch() -> None:
        flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE
        while not over.is_set():
            mmap.mmap(-1, int(gigabytes * 1e9), flags=flags).close()
            over.wait(0.5)

    fetching = threading.Thread(target=fetch)
    fetching.start()
    try:
        yield
    finally:
        over.set()
        fetching.join()


def compiled(name: str, directory: Path) -> Path:
    """Compiles a C program of bench/ into `directory`."""
    subprocess.run(["cc", "-O2", "-pthread", "-o", directory / name, ROOT / "bench" / f"{name}.c"], check=True)
    return directory / name


@contextlib.contextmanager
def answering(*arguments: str) -> Iterator[tuple[int, str]]:
    """The process id and the address of a server that only answers: `bench/answers.c`."""
    with tempfile.TemporaryDirectory() as made:
        with subprocess.Popen([compiled("answers", Path(made)), *arguments], stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout
                yield server.pid, f"127.0.0.1:{server.stdout.readline().strip()}"
            finally:
                server.terminate()


def writing(where: Path, rounds: int, size: int, batch: int, nodes: int = 1) -> list[float]:
    """Processor seconds per GB of servers that only write such requests to a file each and answer them, five on their way. The last one
    hands them to the others."""
    costs, frame = [], struct.pack(">i", batch) + os.urandom(batch)
    with contextlib.ExitStack() as running:
        files = [running.enter_context(tempfile.NamedTemporaryFile(dir=where)) for _ in range(nodes)]
        servers: list[tuple[int, str]] = []
        for number, file in enumerate(files, 1):
            others = [address.split(":")[1] for _, address in servers if number == nodes]
            servers.append(running.enter_context(answering(file.name, *others)))
        for _ in range(rounds):
            with memory(1.2 * nodes * size / 1e9), Connection(servers[-1][1]) as raw:
                before = sum(processor_ns(pid) for pid, _ in servers)
                for sent in range(size // batch):
                    raw.send_bytes(frame)
                    if sent >= 4:
                        raw.receive_frame()
                for _ in range(4):
                    raw.receive_frame()
                costs.append((sum(processor_ns(pid) for pid, _ in servers) - before) / size)
            for file in files:
                os.truncate(file.name, 0)
    return costs


def side_by_side(what: str, unit: str, goal: float, kafkas: float | None, nodes: Mapping[str, Any], rounds: int,
                 once: Callable[[Any], float]) -> None:
    """Rounds of `once(node)`, the brokers by turns, so that a noisy minute is everybody's; `kafkas` is what Apache Kafka took where
    the goal was set, so its share is the goal on a machine of another speed."""
    values: dict[str, list[float]] = {name: [] for name in nodes}
    for _ in range(rounds):
        for name, node in nodes.items():
            values[name].append(once(node))
    for name, measured in values.items():
        show(f"{name}: {what}", measured, unit, f"<= {goal}" if name == "ottla" else "")
    if len(values) > 1 and kafkas:
        shares = [ours / theirs for ours, theirs in zip(*values.values(), strict=True)]
        show(f"ottla's share of Apache Kafka's: {what}", shares, "", f"<= {goal / kafkas:.2f}")
