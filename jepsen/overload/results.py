"""The checks of the soak test, and the violations and measurements that a run collects."""

import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from ..checkers import Violation

# The default request.timeout.ms of Kafka's clients.
PROGRESS_SECONDS = 30
OPERATOR_SECONDS = 10

CHECKS = {
    "corrupt": "every byte that a consumer receives is the byte that was produced at that offset",
    "missing": "every acknowledged batch is present, unless retention or compaction has removed it",
    "stalled": f"every partition acknowledges writes and serves a healthy consumer at least every {PROGRESS_SECONDS} seconds",
    "rejected": "clients get only the errors of a failover, a timeout or retention",
    "unreachable": f"every running node responds to a new connection and to a scrape within {OPERATOR_SECONDS} seconds",
    "fenced": "the controller fences no running broker",
    "memory": "every node stays within the memory bound of the manual",
}
# The most violations of one check that a process keeps.
KEPT = 1000


@dataclass(slots=True)
class Findings:
    """Violations by check. `began` is the start of the run on the monotonic clock."""

    began: float
    by_check: dict[str, list[Violation]] = field(default_factory=lambda: {name: [] for name in CHECKS})

    def clock(self) -> float:
        return time.monotonic() - self.began

    def add(self, check: str, subject: str, text: str) -> None:
        violations = self.by_check[check]
        if not violations:
            print(f"{self.clock():7.1f}  {check}: {subject}: {text}", flush=True)
        if len(violations) < KEPT:
            violations.append(Violation(self.clock(), subject, text))


@dataclass(slots=True)
class Traffic:
    """The traffic of one topic, by second of the run."""

    acknowledged_bytes: Counter[int] = field(default_factory=Counter)
    verified_bytes: Counter[int] = field(default_factory=Counter)
    latency_seconds: defaultdict[int, list[float]] = field(default_factory=lambda: defaultdict(list))
    longest_gap_seconds: float = 0
