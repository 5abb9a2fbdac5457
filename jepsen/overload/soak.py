"""Adds the overload, its faults and its checks to a run.

The run's own clients play the applications that share the cluster with the load, so groups and
transactions must keep their guarantees too.
"""

import multiprocessing
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from ..faults import Planned
from ..history import Fault
from ..nodes import Failed
from ..page import Appendix, duration
from ..runner import Run
from .batches import Batches
from .charts import charts, percentile
from .load import overload, warm_up
from .monitor import Monitor
from .results import CHECKS, PROGRESS_SECONDS, Findings, Traffic
from .slow_syncs import SlowSyncs
from .topics import MIB, TOPICS

SETTINGS = {
    # Kafka's defaults, which other runs shorten.
    "broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "30000",
    # A budget that the producers of one machine can keep full.
    "queued.max.request.bytes": str(16 * MIB), "socket.request.max.bytes": str(8 * MIB),
    # With the default, a follower would copy only two large batches per fetch.
    "replica.fetch.max.bytes": str(8 * MIB),
    # Small pools keep the memory bound tight.
    "log.cleaner.dedupe.buffer.size": str(8 * MIB), "num.network.threads": "1",
    "log.retention.check.interval.ms": "1000", "log.cleaner.backoff.ms": "1000",
    "leader.imbalance.check.interval.seconds": "10",
}
# Earlier releases lack this setting. They reject an unknown flag, but ignore such a variable.
ENVIRONMENT = {"KAFKA_QUEUED_MAX_RESPONSE_BYTES": str(16 * MIB)}
# The faults repeat at about this interval. A shorter run has one cycle.
CYCLE_SECONDS = 240
USUAL_SYNC_DELAY_MS, SLOW_SYNC_DELAY_MS = 1, 20
# Fills every queue, but is too short for the node to be fenced.
PAUSE_SECONDS = 2


class Soak:
    """Create it before the run's nodes start."""

    def __init__(self, run: Run, seconds: float, seed: int, memory_bound: int | None) -> None:
        self.run, self.seconds, self.seed = run, seconds, seed
        self.monitors = [Monitor(node_id, node, memory_bound) for node_id, node in run.nodes.by_id.items()]
        self.syncs = {node_id: SlowSyncs(run.directory, node_id) for node_id in run.nodes.by_id}
        for node_id, node in run.nodes.by_id.items():
            node.broker.wrapper = [*node.broker.wrapper, *self.syncs[node_id].wrapper]
            node.broker.environment = node.broker.environment | ENVIRONMENT
        self.stopped = threading.Event()

    def perform(self) -> Appendix:
        """Performs the run under load."""
        run, cluster = self.run, self.run.nodes.cluster
        run.prepare()
        addresses = [node.address for node in cluster.nodes.values()]
        workloads = [(topic, Batches(topic.value_bytes, self.seed), addresses) for topic in TOPICS]
        for topic in TOPICS:
            cluster.create_topic(topic.name, topic.partitions, run.nodes.replicas, topic.configs)
        if not run.nodes.await_replicas(60):
            raise Failed(f"the new topics were not ready within 60 seconds; see the logs in {run.directory}")
        for workload in workloads:
            warm_up(*workload)
        for syncs in self.syncs.values():
            syncs.set(USUAL_SYNC_DELAY_MS)
        run.began = time.monotonic()
        findings = Findings(run.began)
        processes = multiprocessing.get_context("spawn").Pool(len(TOPICS), signal.signal, (signal.SIGINT, signal.SIG_IGN))
        with processes, ThreadPoolExecutor(len(self.monitors)) as threads:
            loads = processes.starmap_async(overload, [(*workload, run.began, self.seconds, self.seed) for workload in workloads])
            monitors = [threads.submit(monitor.run, findings, self.stopped) for monitor in self.monitors]
            try:
                run.perform([self.inject_faults], self.seconds)
                # The pool would wait forever for a process that was killed.
                results = loads.get(self.seconds + 10 * PROGRESS_SECONDS)
            except multiprocessing.TimeoutError:
                raise Failed("a load generator did not finish; check whether the machine ran out of memory") from None
            finally:
                self.stopped.set()
        for monitor in monitors:
            monitor.result()
        return self.appendix([findings, *(found for found, _ in results)], {topic.name: it for topic, (_, it) in zip(TOPICS, results)})

    def inject_faults(self) -> None:
        run, count = self.run, self.run.nodes.count
        cycles = max(1, round(self.seconds / CYCLE_SECONDS))
        length, lagging = self.seconds / cycles, self.seed % count + 1
        for cycle in range(cycles):
            self.sleep_until((cycle + 0.1) * length)
            run.inject(Planned(run.clock(), PAUSE_SECONDS, "pause", (lagging,)))
            self.sleep_until((cycle + 0.25) * length)
            # Stopping a second replica would rightly stop the writes.
            if run.nodes.cluster.fully_replicated():
                lagging = lagging % count + 1
            run.inject(Planned(run.clock(), round(0.35 * length), ("kill", "restart")[cycle % 2], (lagging,)))
            self.sleep_until((cycle + 0.85) * length)
            self.slow_down_syncs(lagging % count + 1, round(0.08 * length))

    def sleep_until(self, at: float) -> None:
        time.sleep(max(0, at - self.run.clock()))

    def slow_down_syncs(self, node_id: int, seconds: float) -> None:
        self.run.say(f"slow syncs on node {node_id} for {seconds} s")
        began = self.run.clock()
        self.syncs[node_id].set(SLOW_SYNC_DELAY_MS)
        time.sleep(seconds)
        self.syncs[node_id].set(USUAL_SYNC_DELAY_MS)
        self.run.recorder.note(Fault("slow-syncs", [node_id], began, self.run.clock()))

    def appendix(self, findings: list[Findings], traffic: dict[str, Traffic]) -> Appendix:
        memory = {monitor.node.name: monitor.samples for monitor in self.monitors}
        summary = []
        for name, topic in traffic.items():
            latencies = [took for second in topic.latency_seconds.values() for took in second]
            summary.append(f"{name}: {topic.acknowledged_bytes.total() / MIB:.0f} MiB acknowledged, {topic.verified_bytes.total() / MIB:.0f} MiB verified, "
                           f"p99 latency {percentile(latencies, 0.99) or 0:.1f} s, longest gap in a partition {topic.longest_gap_seconds:.1f} s")
        for name, samples in memory.items():
            if peak := max(samples, key=lambda it: it.resident_bytes, default=None):
                summary.append(f"{name}: peak memory {peak.resident_bytes / MIB:.0f} MiB, bound {peak.bound_bytes / MIB:.0f} MiB")
        found = {check: sorted(violation for it in findings for violation in it.by_check[check]) for check in CHECKS}
        history = self.run.recorder.history
        return Appendix(CHECKS, found, summary, charts(traffic, memory, history.faults, duration(history)))
