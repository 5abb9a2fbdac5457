"""The measurements of one scenario on one system, their limits, and the table that shows them."""

import math
from dataclasses import dataclass, field

# A pause or a failover that has not ended after this time is reported as infinite.
WINDOW_SECONDS = 75


@dataclass
class Outcome:
    """Records are counted only if they were acknowledged with acks=all."""

    records: int = 0
    lost: int = 0
    duplicated: int = 0
    # Records in a partition that a consumer could not read to its end.
    unreadable: int = 0
    exits: int = 0
    # The longest time in which a partition acknowledged no write, in seconds.
    pause: float | None = None
    # The time until the other nodes named a new leader, in seconds.
    failover: float | None = None
    notes: list[str] = field(default_factory=list)
    # Why the scenario could not be completed.
    error: str = ""

    def __str__(self) -> str:
        if self.error:
            return f"not measured: {self.error.splitlines()[0]}"
        counts = {"lost": self.lost, "duplicated": self.duplicated, "unreadable": self.unreadable}
        parts = [f"{count:,} of {self.records:,} records {what}" for what, count in counts.items() if count] or ["nothing lost"]
        if self.failover is not None:
            parts.append(f"new leader after {self.failover:.1f} s" if math.isfinite(self.failover) else "no new leader")
        if self.pause is not None:
            parts.append(f"writes pause for {duration(self.pause)}")
        if self.exits:
            parts.append("1 node exit" if self.exits == 1 else f"{self.exits} node exits")
        return "; ".join([*parts, *self.notes])


@dataclass(frozen=True)
class Limits:
    """The worst outcome that Ottla may have. It must never lose or duplicate a record, or exit."""

    pause: float = math.inf
    failover: float = math.inf
    # Whether every record must be readable afterwards. A single node cannot repair itself.
    is_readable: bool = True

    def violations(self, outcome: Outcome) -> list[str]:
        checks = {
            "records were lost": outcome.lost,
            "records were duplicated": outcome.duplicated,
            "records are unreadable": self.is_readable and outcome.unreadable,
            "a node exited": outcome.exits,
            f"writes paused for over {self.pause:g} s": (outcome.pause or 0) > self.pause,
            f"the failover took over {self.failover:g} s": (outcome.failover or 0) > self.failover,
        }
        return [text for text, is_violated in checks.items() if is_violated]


def duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if math.isfinite(seconds) else f"the whole test ({WINDOW_SECONDS} s)"


def table(systems: list[str], rows: dict[str, list[Outcome]]) -> str:
    """Markdown, with a row for each fault and a column for each system."""
    cells = [["Fault", *systems], *([fault, *map(str, outcomes)] for fault, outcomes in rows.items())]
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in cells]
    return "\n".join([lines[0], "|---" * len(cells[0]) + "|", *lines[1:]])
