"""Measures what the scrubber costs: throughput at full speed, and the CPU time of an idle node.

Two nodes take turns, and one of them has the scrubber turned off. The other repeats its passes without an
interval, and has too much old data to finish one between two rounds, so it reads at its full rate.
"""

import contextlib
import json
import os
import subprocess
import time
from pathlib import Path

from brokers import Broker, Ottla, clean_environment
from measuring import RECORD, processor_ns, show, suspended
from wire import Connection

SETTING = "log.scrub.bytes.per.second"
# A pass takes over a minute at the default rate, and the next one follows within two seconds.
OLD_MIB = 768
FIRST_PASS_SECONDS = 10
IDLE_SECONDS = 5


def fill(node: Broker) -> None:
    value = os.urandom(1 << 19)
    with Connection(node.address, 60) as connection:
        connection.create("old")
        for _ in range(OLD_MIB * 2):
            assert connection.produce("old", [value]).error_code == 0


def megabytes_per_second(node: Broker, seconds: float) -> float:
    command = [str(Ottla.binary), "bench", "--json", f"--bootstrap={node.address}", "--producers=4", f"--record-size={RECORD}",
               "--warm-up=1s", f"--duration={round(seconds * 1000)}ms"]
    output = subprocess.run(command, check=True, capture_output=True, text=True, env=clean_environment()).stdout
    *reports, _summary = map(json.loads, output.splitlines())
    measured = [it for it in reports if it["seconds"] > 1]
    return sum(it["produced"]["records"] for it in measured) * RECORD / 1e6 / (measured[-1]["seconds"] - 1)


def in_turn(node: Broker, other: Broker, seconds: float) -> float:
    """The nodes share a disk, so the other one must neither scrub nor delete its last topic meanwhile."""
    with suspended([other.pid]):
        return megabytes_per_second(node, seconds)


def idle_percent(node: Broker) -> float:
    before = processor_ns(node.pid)
    time.sleep(IDLE_SECONDS)
    return (processor_ns(node.pid) - before) / 1e7 / IDLE_SECONDS


def measure(directory: Path, rounds: int, seconds: float) -> None:
    off, on = Ottla(directory / "off", {SETTING: "0"}), Ottla(directory / "on", {"log.scrub.interval.ms": "0"})
    with contextlib.ExitStack() as stack:
        for node in off, on:
            stack.callback(node.start().kill)
            fill(node)
        time.sleep(FIRST_PASS_SECONDS)
        idle = [idle_percent(on) for _ in range(3)]
        results = []
        for _ in range(rounds):
            without = in_turn(off, on, seconds)
            results.append((without, in_turn(on, off, seconds)))
    show("processor, idle while scrubbing", idle, "% of one")
    show("produce and consume without the scrubber", [without for without, _ in results], "MB/s")
    show("produce and consume with the scrubber", [scrubbed for _, scrubbed in results], "MB/s")
    show("ratio", [scrubbed / without for without, scrubbed in results], "", ">= 0.95")
