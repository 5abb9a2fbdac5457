"""What happened in a run: one line of JSON for each operation, and the same as values for the checkers.

In: what clients and faults note when an operation ends. Out: `history.jsonl`, written as the run goes, and a `History`.
All times are seconds since the run began. A record's value is unlike any other of the run. A partition is "topic-number".
"""

import json
import threading
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, get_origin

OK = "ok"
# The client was told nothing, or that its time was up: it may have happened, or happen later.
UNKNOWN = "unknown"
# Of a transaction
COMMITTED, ABORTED = "committed", "aborted"


@dataclass(frozen=True, slots=True)
class Write:
    """A record that a client sent."""

    who: str
    # Its place among all that this client sent.
    number: int
    partition: str
    value: str
    began: float
    ended: float
    outcome: str = OK
    # Where it is, as the client was told.
    offset: int = -1
    # The number of its client's transaction that it belongs to.
    transaction: int = -1


@dataclass(frozen=True, slots=True)
class Read:
    """Records that came to a client together: partition, offset, value."""

    who: str
    ended: float
    records: list[tuple[str, int, str]]
    # The group that the client reads for, by turns with others.
    group: str = ""
    # Whether it belongs to the reading of everything after all faults were healed.
    final: bool = False


@dataclass(frozen=True, slots=True)
class Commit:
    """A group's offsets that were to be stored, by partition. One client at a time commits for a group."""

    group: str
    began: float
    ended: float
    offsets: dict[str, int]
    # ABORTED if the commit was part of a transaction that was aborted or never began.
    outcome: str = OK
    # The CRC-32 of each offset's metadata. Optional.
    metadata: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Committed:
    """A group's offsets as a client was told when it asked for them."""

    group: str
    began: float
    ended: float
    offsets: dict[str, int]
    # The CRC-32 of each offset's metadata. Set it only if the history has every commit of the group.
    metadata: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Transaction:
    """How a client's transaction ended. Unknown: the client was not told whether it was committed."""

    who: str
    number: int
    began: float
    ended: float
    outcome: str


@dataclass(frozen=True, slots=True)
class Fault:
    """Something that was done to nodes on purpose."""

    kind: str
    nodes: list[int]
    began: float
    ended: float


@dataclass(frozen=True, slots=True)
class Surprise:
    """Something that no fault explains: a node that ended by itself, a cluster that did not recover."""

    who: str
    ended: float
    text: str


Operation = Write | Read | Commit | Committed | Transaction | Fault | Surprise
KINDS: dict[str, type[Operation]] = {kind.__name__.lower(): kind for kind in (
    Write, Read, Commit, Committed, Transaction, Fault, Surprise)}


@dataclass(slots=True)
class History:
    """All operations of a run, each kind in the order in which they ended."""

    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    commits: list[Commit] = field(default_factory=list)
    committed: list[Committed] = field(default_factory=list)
    transactions: list[Transaction] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    surprises: list[Surprise] = field(default_factory=list)

    def add(self, operation: Operation) -> None:
        match operation:
            case Write():
                self.writes.append(operation)
            case Read():
                self.reads.append(operation)
            case Commit():
                self.commits.append(operation)
            case Committed():
                self.committed.append(operation)
            case Transaction():
                self.transactions.append(operation)
            case Fault():
                self.faults.append(operation)
            case Surprise():
                self.surprises.append(operation)

    def log(self) -> dict[str, dict[int, str]]:
        """What was there in the end: partition, offset, value."""
        found: dict[str, dict[int, str]] = {}
        for read in self.reads:
            if read.final:
                for partition, offset, value in read.records:
                    found.setdefault(partition, {})[offset] = value
        return found

    def outcomes(self) -> dict[tuple[str, int], str]:
        """Of each transaction, by its client and number."""
        return {(one.who, one.number): one.outcome for one in self.transactions}


class Recorder:
    """Takes operations from all threads of a run."""

    def __init__(self, file: Path) -> None:
        self.history = History()
        self._lock = threading.Lock()
        self._file = file.open("w", encoding="utf-8")

    def note(self, operation: Operation) -> None:
        line = json.dumps({"op": type(operation).__name__.lower(), **asdict(operation)}, ensure_ascii=False, separators=(",", ":"))
        with self._lock:
            self.history.add(operation)
            self._file.write(line + "\n")

    def close(self) -> None:
        self._file.close()


def load(lines: Iterator[str]) -> History:
    """The history that a file holds, ours or that of another program. ValueError: a line is no operation."""
    history = History()
    for number, line in enumerate(lines, 1):
        try:
            if line.strip():
                history.add(_operation(json.loads(line)))
        except (ValueError, TypeError) as why:
            raise ValueError(f"line {number} is not a valid operation ({why}); see jepsen/history.py for the format") from None
    return history


def _operation(values: Any) -> Operation:
    kind = KINDS.get(values.pop("op", "")) if isinstance(values, dict) else None
    if kind is None:
        raise ValueError(f'"op" must be one of {", ".join(KINDS)}')
    if "records" in values:
        values["records"] = [(str(partition), int(offset), str(value)) for partition, offset, value in values["records"]]
    for name, wanted in kind.__annotations__.items():
        allowed: Any = (int, float) if wanted is float else get_origin(wanted) or wanted
        if name in values and not isinstance(values[name], allowed):
            raise ValueError(f'"{name}" must be of type {wanted.__name__}')
    if "offsets" in values:
        values["offsets"] = {partition: int(offset) for partition, offset in values["offsets"].items()}
    return kind(**values)
