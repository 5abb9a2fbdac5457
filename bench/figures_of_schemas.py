"""Measures the Schema Registry: what its schemas add to a restart, and the CPU time of a lookup by id.

The CPU time is that of the whole process, so it includes the broker's part in each request.
"""

import random
import time
from pathlib import Path

from brokers import Broker, Ottla
from measuring import PAGE_CACHE, processor_ns, show
from registries import WITH_REGISTRY, Registry, avro

LOOKUPS_PER_ROUND = 2000
VERSIONS_PER_SUBJECT = 5


def fill(node: Broker, count: int) -> float:
    """Registers Avro records of 15 to 19 fields, about 1 kB each. Returns the milliseconds of CPU time for one."""
    registry, before = Registry(node), processor_ns(node.pid)
    for number in range(count):
        subject, version = divmod(number, VERSIONS_PER_SUBJECT)
        fields = [{"name": f"field_{it}", "type": ["null", "string"], "default": None} for it in range(15 + version)]
        assert registry.register(f"topic-{subject}-value", avro(*fields, name=f"Event{subject}"))["id"] == number + 1
    return (processor_ns(node.pid) - before) / count / 1e6


def restart(node: Broker, last_id: int | None) -> float:
    """Seconds from exec until the broker listens, or until its registry returns `last_id`."""
    node.stop()
    node.arguments = WITH_REGISTRY if last_id else []
    start = time.perf_counter()
    node.start(pause=0.0005)
    if last_id:
        Registry(node).get(f"/schemas/ids/{last_id}")
    return time.perf_counter() - start


def lookup(node: Broker, count: int) -> float:
    """Milliseconds of CPU time for one of many consecutive lookups of random ids."""
    registry, before = Registry(node), processor_ns(node.pid)
    for _ in range(LOOKUPS_PER_ROUND):
        registry.get(f"/schemas/ids/{random.randint(1, count)}")
    return (processor_ns(node.pid) - before) / LOOKUPS_PER_ROUND / 1e6


def measure(directory: Path, rounds: int, count: int) -> None:
    node = Ottla(directory / "registry", PAGE_CACHE, WITH_REGISTRY).start()
    seconds, memory, lookups = [], [], []
    try:
        show("registration, CPU time", [fill(node, count)], "ms")
        for _ in range(rounds):
            without, resident = restart(node, None), node.resident()
            seconds.append(restart(node, count) - without)
            memory.append((node.resident() - resident) / 1e6)
            lookups.append(lookup(node, count))
    finally:
        node.kill()
    show(f"startup time added by {count:,} schemas", seconds, "s", "<= 1")
    show(f"memory added by {count:,} schemas", memory, "MB")
    show("lookup by id, CPU time", lookups, "ms", "< 1")
