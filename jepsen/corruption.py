"""Corrupts the files of up to two nodes, and tells when the nodes have repaired them.

A full ISR does not prove a repair, because a replica stays in it until the corruption is noticed.
This module therefore compares the replica's files with those of the replicas that it has spared.

Invariant: every record that may be committed keeps an intact copy. See "Corruption" in README.md.
"""

import contextlib
import math
import os
import random
import re
import shutil
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from .disks import sync

METADATA_LOG = "__cluster_metadata-0"
# The partition directories of each target. The target "checkpoints" is the files beside them.
DIRECTORIES = {"records": r"(?!__).+-\d+", "coordinators": r"__(consumer_offsets|transaction_state)-\d+", "metadata": METADATA_LOG}
# These identify and configure a node, so no other replica can restore them.
SPARED = ("meta.properties", "bootstrap.checkpoint", ".lock")

# These make a short run have sealed segments, indexes and snapshots.
SETTINGS = {"log.roll.ms": "5000", "metadata.log.max.snapshot.interval.ms": "10000"}

# A node may not notice corruption that nothing reads until its scrubber's next pass. This interval
# lets some corruption last until the next fault.
OTTLA_SETTINGS = {"log.scrub.interval.ms": "15000"}
# The metadata log has a scrubber of its own, with this interval.
SCRUB_INTERVAL_SECONDS = 60

# A partition with records is chosen this many times as often as an empty one, of which a run has 100.
RECORDS_WEIGHT = 50

# A batch starts with its base offset and the length of the rest.
BATCH_PREFIX = struct.Struct(">qi")
BATCH_HEADER_BYTES = 61
# With this many bytes around a flipped bit, new contents do not match by chance.
CONTEXT_BYTES = 16


@dataclass
class Corruption:
    """One change to a file or a partition directory."""

    data: Path
    path: Path
    action: str
    # The corrupt bytes and their position. A shortened file ends with them.
    position: int = 0
    contents: bytes = b""
    # The batches that were stored in `path`, as returned by `batches`.
    batches: set[tuple[int, int]] = field(default_factory=set)
    # The highest offset that the node may have lost, as returned by `reach`.
    reach: float = -1

    @property
    def partition(self) -> str:
        return self.path.relative_to(self.data).parts[0]

    def __str__(self) -> str:
        name = self.path.relative_to(self.data)
        end = self.position + len(self.contents)
        match self.action:
            case "flip":
                return f"flipped a bit of {name} near byte {(self.position + end) // 2}"
            case "zero":
                return f"zeroed bytes {self.position} to {end} of {name}"
            case "shorten":
                return f"shortened {name} to {end} bytes"
        return f"removed {name}"

    def is_repaired(self, others: list[Path]) -> bool:
        """`others` are the data directories of the nodes without corruption."""
        if self.action in ("flip", "zero") and self._has_contents():
            return False
        if self.batches:
            return not self._missing_batches(others)
        if self.action == "remove":
            # A node never writes an old producer snapshot again, so it would stay a victim for the whole run.
            return self.path.exists() or self.path.suffix == ".snapshot"
        return not (self.action == "shorten" and self._has_contents(to_end=True))

    def _has_contents(self, to_end: bool = False) -> bool:
        try:
            with self.path.open("rb") as file:
                file.seek(self.position)
                return file.read(len(self.contents) + to_end) == self.contents
        except FileNotFoundError:
            return False

    def _missing_batches(self, others: list[Path]) -> set[tuple[int, int]]:
        partition = self.partition
        start = _compacted_up_to(self.data, partition)
        missing = {batch for batch in self.batches - batches(self.data / partition) if batch[0] >= start}
        # A batch that an intact replica lacks too was never committed, or has been compacted.
        for other in others:
            if missing and (other / partition).exists():
                missing &= batches(other / partition)
        return missing


def corrupt(data: Path, target: str, seed: int, node: int = 0, is_running: bool = False,
            may_lose: Callable[[str, float], bool] = lambda partition, offset: True) -> list[Corruption]:
    """Corrupts up to four files or directories. One seed gives all nodes the same partitions, but other changes.

    `may_lose` tells whether the node may lose a partition's records up to an offset.
    """
    rng = random.Random(f"{seed} {node}")
    done = []
    for entry in _choose_entries(data, target, seed):
        path = _choose_file(entry, rng)
        action = "remove" if path.is_dir() else rng.choice(("flip", "flip", "zero", "shorten", "remove"))
        offset = reach(entry, path, action, is_running)
        # A running node may delete or rename the file at any time.
        with contextlib.suppress(FileNotFoundError):
            if may_lose(entry.name, offset) and (corruption := apply(data, path, action, rng)):
                corruption.reach = offset
                done.append(corruption)
    return done


def reach(partition: Path, path: Path, action: str, is_running: bool) -> float:
    """The highest base offset that a change can cost the node: -1 for none, and infinity if it includes future writes."""
    if partition.name == METADATA_LOG:
        # A node replaces a corrupt metadata log as a whole, with all that it has appended until then.
        return math.inf if is_running else last_offset(partition)
    is_active = path in (partition, max(partition.glob("*.log"), default=None)) and partition.is_dir()
    if is_running and is_active and action in ("shorten", "remove"):
        return math.inf
    return last_offset(path)


def apply(data: Path, path: Path, action: str, rng: random.Random) -> Corruption | None:
    """Makes one durable change. Returns None if it would have no effect."""
    corruption = Corruption(data, path, action, batches=batches(path))
    if action == "remove":
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink()
        sync(path.parent)
        return corruption
    with path.open("r+b", buffering=0) as file:
        before = file.readall()
        if not before:
            return None
        position = rng.randrange(len(before))
        corruption.position = max(0, position - CONTEXT_BYTES)
        context = before[corruption.position:position]
        if action == "shorten":
            corruption.contents = context
            file.truncate(position)
        elif action == "flip":
            flipped = bytes([before[position] ^ 1 << rng.randrange(8)])
            corruption.contents = context + flipped + before[position + 1:position + CONTEXT_BYTES]
            os.pwrite(file.fileno(), flipped, position)
        else:
            zeroed = before[position:position + rng.choice((8, 512, 4096, 65536))]
            if not any(zeroed):
                return None
            corruption.position = position
            corruption.contents = bytes(len(zeroed))
            os.pwrite(file.fileno(), corruption.contents, position)
        os.fsync(file.fileno())
    return corruption


def _choose_entries(data: Path, target: str, seed: int) -> list[Path]:
    """Up to four partition directories or checkpoints. Each gets one change, so that no corruption hides another."""
    if target == "checkpoints":
        candidates = [path for path in data.iterdir() if path.is_file() and path.name not in SPARED]
    else:
        candidates = [path for path in data.iterdir() if re.fullmatch(DIRECTORIES[target], path.name) and path.is_dir()]

    def rank(path: Path) -> float:
        return random.Random(f"{seed} {path.name}").expovariate(RECORDS_WEIGHT if batches(path) else 1)

    return sorted(candidates, key=rank)[:random.Random(seed).randint(1, 4)]


def _choose_file(entry: Path, rng: random.Random) -> Path:
    files = sorted(path for path in entry.glob("*") if path.is_file())
    segments = [path for path in files if path.suffix == ".log"]
    # Choosing the suffix first keeps many indexes from crowding out the single files.
    suffix = rng.choice(sorted({path.suffix for path in files}) or [""])
    groups = (segments[-1:], segments, [path for path in files if path.suffix == suffix], [entry])
    return rng.choice(rng.choices(groups, weights=(3, 3, 4, 1))[0] or [entry])


def last_offset(path: Path) -> int:
    """The base offset of the last batch in a segment or a partition directory, or -1."""
    return max((offset for offset, _ in batches(path)), default=-1)


def batches(path: Path) -> set[tuple[int, int]]:
    """The base offset and a hash of each batch in a segment or a partition directory."""
    found = set()
    for segment in [path] if path.suffix == ".log" else path.glob("*.log"):
        with contextlib.suppress(FileNotFoundError):
            found |= {(offset, hash(batch)) for _, offset, batch in parse(segment.read_bytes())}
    return found


def parse(segment: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yields each batch's position, base offset and bytes, up to the first invalid length."""
    position = 0
    while position + BATCH_HEADER_BYTES <= len(segment):
        offset, length = BATCH_PREFIX.unpack_from(segment, position)
        end = position + BATCH_PREFIX.size + length
        if not position + BATCH_HEADER_BYTES <= end <= len(segment):
            return
        yield position, offset, segment[position:end]
        position = end


def _compacted_up_to(data: Path, partition: str) -> int:
    """The offset below which a snapshot or compaction may have replaced a replica's batches."""
    if partition == METADATA_LOG:
        return max((int(path.name[:20]) for path in (data / partition).glob("[0-9]*.checkpoint")), default=0)
    topic, index = partition.rsplit("-", 1)
    try:
        checkpoint = (data / "cleaner-offset-checkpoint").read_text(errors="replace")
    except FileNotFoundError:
        return 0
    entry = re.search(rf"^{re.escape(topic)} {index} ([0-9]+)$", checkpoint, re.M)
    return int(entry[1]) if entry else 0


class Corruptions:
    """The corruptions of a run. At most two nodes at a time have unrepaired ones."""

    def __init__(self, directories: dict[int, Path]) -> None:
        self.directories = directories
        self.pending: list[Corruption] = []

    def node_of(self, corruption: Corruption) -> int:
        return next(node for node, data in self.directories.items() if data == corruption.data)

    def victims(self, planned: tuple[int, ...]) -> tuple[int, ...]:
        """The nodes that may lose data next. Those that still have corrupt files replace planned ones."""
        self.unrepaired()
        # A wipe has one victim, which must be the node with corrupt records if there is one.
        corrupt_nodes = [self.node_of(it) for it in sorted(self.pending, key=lambda it: -it.reach)]
        return tuple(sorted(list(dict.fromkeys([*corrupt_nodes, *planned]))[:len(planned)]))

    def may_wipe(self, node: int) -> bool:
        """Whether no other node has corrupt records."""
        return all(self.node_of(it) == node or it.reach < 0 for it in self.unrepaired())

    def inject(self, nodes: tuple[int, ...], target: str, seed: int, is_running: bool = False) -> list[Corruption]:
        spared = self._spared(nodes)
        assert len(self.directories) - len(spared) <= 2, "one of three replicas is intact"
        known = len(self.pending)
        for node in nodes:
            data = self.directories[node]
            self.pending += corrupt(data, target, seed, node, is_running, partial(self._may_lose, data, spared))
        return self.pending[known:]

    def _may_lose(self, data: Path, spared: list[Path], partition: str, offset: float) -> bool:
        """Only one node may lose records that no spared node has. Two replicas can commit those."""
        copied = max(last_offset(other / partition) for other in spared)
        return offset <= copied or all(it.reach <= copied for it in self.pending if it.partition == partition and it.data != data)

    def _spared(self, victims: tuple[int, ...] = ()) -> list[Path]:
        corrupt_data = {corruption.data for corruption in self.pending}
        return [data for node, data in self.directories.items() if node not in victims and data not in corrupt_data]

    def unrepaired(self) -> list[Corruption]:
        spared = self._spared()
        self.pending = [corruption for corruption in self.pending if not corruption.is_repaired(spared)]
        return self.pending

    def unrepaired_records(self) -> list[Corruption]:
        """Those that affect batches. A node need not restore a file that it no longer reads."""
        return [corruption for corruption in self.unrepaired() if corruption.batches]

    def on_wiped(self, node: int) -> None:
        self.pending = [corruption for corruption in self.pending if self.node_of(corruption) != node]
