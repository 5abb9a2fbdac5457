"""Watches one node as an operator would: it connects, scrapes the metrics and measures the memory."""

import http.client
import re
import threading
from collections import defaultdict
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import wire
from brokers import free_port

from ..nodes import Node
from .results import OPERATOR_SECONDS, Findings
from .topics import MIB

# The main terms of the formula in docs/memory.md for this load: the process, two threads with
# sockets, two oversized requests, eight connections of other nodes and two replica fetchers.
FIXED_BYTES = (32 + 2 * 9 + 2 * 2 + 8 * 11 + 2 * 8) * MIB
BYTES_PER_UNIT = {
    "ottla_memory_pool_limit_bytes": 1, 'ottla_memory_pool_used_bytes{pool="indexes"}': 1,
    "ottla_replicas": 32 << 10, "ottla_connections": 48 << 10, "ottla_fetch_session_partitions": 512,
}


def memory_bound(metrics: Mapping[str, float]) -> float | None:
    """The bound in bytes, or None if the node does not report its pools."""
    if not BYTES_PER_UNIT.keys() <= metrics.keys():
        return None
    return FIXED_BYTES + sum(size * metrics[name] for name, size in BYTES_PER_UNIT.items())


class Sample(NamedTuple):
    at: float
    resident_bytes: int
    pooled_bytes: float
    bound_bytes: float


class Monitor:
    """Create it before the node starts. `fixed_bound` replaces the formula."""

    def __init__(self, node_id: int, node: Node, fixed_bound: int | None) -> None:
        self.node_id, self.node, self.fixed_bound = node_id, node, fixed_bound
        self.metrics_address = f"{node.broker.host}:{free_port()}"
        node.broker.arguments += ["--metrics", self.metrics_address]
        self.samples: list[Sample] = []
        self.metrics: Mapping[str, float] = {}
        # The start of the node that was last seen unfenced. A node need not respond before that.
        self.serving_start = 0

    def run(self, findings: Findings, stopped: threading.Event) -> None:
        while not stopped.wait(1):
            start = self.node.broker.starts
            try:
                self.measure(findings)
                self.metrics = self.scrape()
                problem = None if self.is_listed() else ("fenced", "is not among the brokers of the cluster")
            except (OSError, wire.Refused, http.client.HTTPException) as error:
                problem = ("unreachable", f"did not respond: {error}")
            if not problem:
                self.serving_start = start
            elif self.node.should_run and self.serving_start == start == self.node.broker.starts:
                findings.add(problem[0], self.node.name, problem[1])
        if not self.samples:
            findings.add("memory", self.node.name, "reported no memory pools; pass --memory-mib to give it a bound")

    def measure(self, findings: Findings) -> None:
        # A process that has exited has no such line.
        line = re.search(r"RssAnon:\s+(\d+) kB", Path(f"/proc/{self.node.broker.pid}/status").read_text())
        bound = self.fixed_bound or memory_bound(self.metrics)
        if not line or not bound:
            return
        resident = int(line[1]) << 10
        self.samples.append(Sample(findings.clock(), resident, self.metrics.get("ottla_memory_pool_used_bytes", 0), bound))
        if resident > bound:
            findings.add("memory", self.node.name, f"uses {resident / MIB:.0f} MiB, and its bound is {bound / MIB:.0f} MiB")

    def scrape(self) -> Mapping[str, float]:
        """Ottla's own series, and the sum of each metric under its bare name."""
        with closing(http.client.HTTPConnection(self.metrics_address, timeout=OPERATOR_SECONDS)) as connection:
            connection.request("GET", "/metrics")
            response = connection.getresponse()
            text = response.read().decode()
        if response.status != 200:
            raise http.client.HTTPException(f"/metrics returned {response.status}: {text.strip()}")
        sums = defaultdict[str, float](float)
        for name, labels, value in re.findall(r"^(ottla_\w+)(.*) (\S+)$", text, re.M):
            for key in {name, name + labels}:
                sums[key] += float(value)
        return sums

    def is_listed(self) -> bool:
        with self.node.broker.connect(OPERATOR_SECONDS) as connection:
            metadata = connection.ask("Metadata", 4, topics=[], allow_auto_topic_creation=False)
        return any(broker.node_id == self.node_id for broker in metadata.brokers)
