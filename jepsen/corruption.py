"""Corrupts the files of one node, and tells when the node has repaired them.

A full ISR does not prove a repair, because a replica stays in it until the corruption is noticed.
This module therefore compares the replica's files with those of the other replicas.
"""

import contextlib
import os
import random
import re
import shutil
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from .disks import sync

METADATA_LOG = "__cluster_metadata-0"
# The partition directories of each target. The target "checkpoints" is the files beside them.
DIRECTORIES = {"records": r"(?!__).+-\d+", "coordinators": r"__(consumer_offsets|transaction_state)-\d+", "metadata": METADATA_LOG}
# These identify and configure a node, so no other replica can restore them.
SPARED = ("meta.properties", "bootstrap.checkpoint", ".lock")

# These make a short run have sealed segments, indexes and snapshots.
SETTINGS = {"log.roll.ms": "5000", "metadata.log.max.snapshot.interval.ms": "10000"}

# A node may not notice corruption that nothing reads until its scrubber's next pass.
SCRUB_INTERVAL_SECONDS = 60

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
        """`others` are the data directories of the other nodes."""
        if self.action in ("flip", "zero") and self._has_contents():
            return False
        if self.batches:
            return not self._missing_batches(others)
        if self.action == "remove":
            return self.path.exists()
        return not (self.action == "shorten" and self._has_contents(to_end=True))

    def _has_contents(self, to_end: bool = False) -> bool:
        try:
            with self.path.open("rb") as file:
                file.seek(self.position)
                return file.read(len(self.contents) + to_end) == self.contents
        except FileNotFoundError:
            return False

    def _missing_batches(self, others: list[Path]) -> set[tuple[int, int]]:
        partition = self.path.relative_to(self.data).parts[0]
        start = _compacted_up_to(self.data, partition)
        missing = {batch for batch in self.batches - batches(self.data / partition) if batch[0] >= start}
        # A batch that another replica lacks too was never committed, or has been compacted.
        for other in others:
            if missing and (other / partition).exists():
                missing &= batches(other / partition)
        return missing


def corrupt(data: Path, target: str, seed: int) -> list[Corruption]:
    """Corrupts up to four files or directories of a data directory. The node may be running."""
    rng = random.Random(seed)
    done = []
    for path in _choose(data, target, rng):
        action = "remove" if path.is_dir() else rng.choice(("flip", "flip", "zero", "shorten", "remove"))
        # A running node may delete or rename the file at any time.
        with contextlib.suppress(FileNotFoundError):
            if corruption := apply(data, path, action, rng):
                done.append(corruption)
    return done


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


def _choose(data: Path, target: str, rng: random.Random) -> Iterator[Path]:
    """Yields at most one path in each partition, so that no corruption hides another."""
    entries = sorted(data.iterdir())
    if target == "checkpoints":
        candidates = [path for path in entries if path.is_file() and path.name not in SPARED]
    else:
        candidates = [path for path in entries if re.fullmatch(DIRECTORIES[target], path.name) and path.is_dir()]
    for candidate in rng.sample(candidates, min(len(candidates), rng.randint(1, 4))):
        files = sorted(path for path in candidate.glob("*") if path.is_file())
        segments = [path for path in files if path.suffix == ".log"]
        # Choosing the suffix first keeps many indexes from crowding out the single files.
        suffix = rng.choice(sorted({path.suffix for path in files}) or [""])
        groups = (segments[-1:], segments, [path for path in files if path.suffix == suffix], [candidate])
        yield rng.choice(rng.choices(groups, weights=(3, 3, 4, 1))[0] or [candidate])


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
    """The corruptions of a run. Only one node at a time has unrepaired ones."""

    def __init__(self, directories: dict[int, Path]) -> None:
        self.directories = directories
        self.node = 0
        self.pending: list[Corruption] = []

    def victim(self, planned: int) -> int:
        """The node that may lose data next: the planned one, unless another still has corrupt files."""
        return self.node if self.unrepaired() else planned

    def inject(self, node: int, target: str, seed: int) -> list[Corruption]:
        assert not self.pending or node == self.node, "only a minority of the replicas is corrupt"
        self.node = node
        done = corrupt(self.directories[node], target, seed)
        self.pending += done
        return done

    def unrepaired(self) -> list[Corruption]:
        others = [directory for node, directory in self.directories.items() if node != self.node]
        self.pending = [corruption for corruption in self.pending if not corruption.is_repaired(others)]
        return self.pending

    def unrepaired_records(self) -> list[Corruption]:
        """Those that affect batches. A node need not restore a file that it no longer reads."""
        return [corruption for corruption in self.unrepaired() if corruption.batches]

    def on_wiped(self, node: int) -> None:
        if node == self.node:
            self.pending.clear()
