"""The faults `corrupt` and `power`, without a cluster."""

import os
import random
import shutil
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from jepsen.block_device import BLOCK_BYTES, Medium
from jepsen.corruption import METADATA_LOG, SPARED, Corruptions, apply, batches, corrupt
from jepsen.disks import missing_for_block_disks
from jepsen.faults import TARGETS, WAYS, plan
from jepsen.surroundings import UNSHARE

ROOT = Path(__file__).resolve().parents[2]
PARTITIONS = ("letters-0", "__consumer_offsets-0", "__transaction_state-0", "__cluster_metadata-0")
SEGMENT = f"letters-0/{0:020}.log"


def segment(offsets: range) -> bytes:
    return b"".join(struct.pack(">qi", offset, 88) + bytes([offset + 1]) * 88 for offset in offsets)


def create(data: Path) -> Path:
    for partition in PARTITIONS:
        (data / partition).mkdir(parents=True)
        (data / partition / f"{0:020}.log").write_bytes(segment(range(10)))
        (data / partition / f"{10:020}.log").write_bytes(segment(range(10, 20)))
        (data / partition / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
    for name in (*SPARED, "replication-offset-checkpoint"):
        (data / name).write_text("0\n0\n")
    return data


def contents(data: Path) -> dict[str, bytes]:
    return {str(path.relative_to(data)): path.read_bytes() for path in data.rglob("*") if path.is_file()}


@pytest.fixture
def nodes(tmp_path):
    return {number: create(tmp_path / str(number)) for number in (1, 2, 3)}


def test_plans_corrupt_two_nodes_in_every_way_and_cut_power_of_any_number():
    faults = plan(1, 3000, 5, ("corrupt", "power"))
    corruptions = [fault for fault in faults if fault.kind == "corrupt"]
    assert {len(set(fault.nodes)) for fault in corruptions} == {2}
    assert {len(fault.nodes) for fault in plan(1, 300, 5, ("corrupt",), corrupt_nodes=1)} == {1}
    assert {(fault.by, fault.target) for fault in corruptions} == {(way, target) for way in WAYS["corrupt"] for target in TARGETS}
    assert {len(fault.nodes) for fault in faults if fault.kind == "power"} == {1, 2, 3, 5}


def test_seed_determines_corruption_and_reaches_every_file(tmp_path):
    intact = contents(create(tmp_path / "intact"))
    changed = set()
    actions = set()
    for seed in range(80):
        target = list(TARGETS)[seed % len(TARGETS)]
        first, second = (create(tmp_path / f"{seed}{copy}") for copy in "ab")
        actions |= {corruption.action for corruption in corrupt(first, target, seed)}
        corrupt(second, target, seed)
        after = contents(first)
        assert after == contents(second)
        changed |= {name for name in intact if after.get(name) != intact[name]}
    assert changed == intact.keys() - set(SPARED)
    assert actions == {"flip", "zero", "shorten", "remove"}


@pytest.mark.parametrize(("name", "action"), [
    *((name, action) for name in (SEGMENT, "letters-0/leader-epoch-checkpoint") for action in ("flip", "zero", "shorten", "remove")),
    ("letters-0", "remove")])
def test_corruption_is_repaired_only_when_the_contents_are_back(nodes, name, action):
    others = [nodes[2], nodes[3]]
    corruption = apply(nodes[1], nodes[1] / name, action, random.Random(1))
    assert not corruption.is_repaired(others)
    # New records are no repair.
    (nodes[1] / "letters-0").mkdir(exist_ok=True)
    (nodes[1] / "letters-0" / f"{20:020}.log").write_bytes(segment(range(20, 30)))
    assert not corruption.is_repaired(others)
    shutil.copytree(nodes[2], nodes[1], dirs_exist_ok=True)
    assert corruption.is_repaired(others)


def test_uncommitted_and_compacted_batches_need_no_repair(nodes):
    others = [nodes[2], nodes[3]]
    tail = nodes[1] / "letters-0" / f"{20:020}.log"
    tail.write_bytes(segment(range(20, 30)))
    assert apply(nodes[1], tail, "remove", random.Random(1)).is_repaired(others)
    corruption = apply(nodes[1], nodes[1] / SEGMENT, "remove", random.Random(1))
    for offset, is_repaired in ((9, False), (10, True)):
        (nodes[1] / "cleaner-offset-checkpoint").write_text(f"0\n1\nletters 0 {offset}\n")
        assert corruption.is_repaired(others) == is_repaired


def test_third_node_is_spared_until_another_is_repaired(nodes):
    corruptions = Corruptions(nodes)
    assert {corruptions.node_of(it) for it in corruptions.inject((1, 2), "records", seed=1)} == {1, 2}
    assert corruptions.victims((2, 3)) == (1, 2)
    with pytest.raises(AssertionError, match="intact"):
        corruptions.inject((2, 3), "records", seed=1)
    shutil.copytree(nodes[3], nodes[2], dirs_exist_ok=True)
    assert corruptions.victims((2, 3)) == (1, 2) and corruptions.victims((1, 3)) == (1, 3)
    shutil.copytree(nodes[3], nodes[1], dirs_exist_ok=True)
    assert corruptions.victims((2, 3)) == (2, 3)


def test_wipe_waits_until_only_its_victim_has_corrupt_records(nodes):
    corruptions = Corruptions(nodes)
    corruptions.inject((1, 2), "metadata", seed=1)
    assert not any(map(corruptions.may_wipe, nodes))
    shutil.copytree(nodes[3], nodes[1], dirs_exist_ok=True)
    assert corruptions.victims((3,)) == (2,) and corruptions.may_wipe(2)
    corruptions.on_wiped(2)
    assert corruptions.victims((3,)) == (3,)


def test_batch_that_both_victims_lack_is_not_repaired(nodes):
    corruptions = Corruptions(nodes)
    corruptions.pending = [apply(nodes[node], nodes[node] / SEGMENT, "remove", random.Random(1)) for node in (1, 2)]
    assert len(corruptions.unrepaired_records()) == 2


@pytest.mark.parametrize("is_behind", [False, True])
def test_every_batch_keeps_an_intact_copy(tmp_path, is_behind):
    """Batches that the spared node has can be lost twice, but its missing tail only once."""
    lost_twice = set()
    for seed in range(60):
        nodes = {number: create(tmp_path / f"{seed}-{number}") for number in (1, 2, 3)}
        written = batches(nodes[3] / "letters-0")
        if is_behind:
            (nodes[3] / "letters-0" / f"{10:020}.log").write_bytes(segment(range(10, 12)))
        Corruptions(nodes).inject((1, 2), "records", seed)
        first, second, spared = (batches(data / "letters-0") for data in nodes.values())
        assert written <= first | second | spared, seed
        lost_twice |= {offset for offset, _ in written - first - second}
    assert lost_twice and (max(lost_twice) == 19) != is_behind


def test_only_one_running_node_loses_its_future_writes(tmp_path):
    for seed in range(60):
        nodes = {number: create(tmp_path / f"{seed}-{number}") for number in (1, 2, 3)}
        corruptions = Corruptions(nodes)
        corruptions.inject((1, 2), "records", seed, is_running=True)
        assert any((nodes[node] / "letters-0" / f"{10:020}.log").exists() for node in (1, 2)), seed
        corruptions.inject((1, 2), "metadata", seed, is_running=True)
        assert sum(it.partition == METADATA_LOG for it in corruptions.pending) == 1, seed


def test_power_cut_drops_only_unflushed_blocks(tmp_path):
    outcomes = set()
    with (tmp_path / "image").open("w+b") as image:
        medium = Medium(image.fileno(), seed=1)
        for _ in range(30):
            medium.write(0, b"a" * 3 * BLOCK_BYTES)
            medium.flush()
            medium.write(BLOCK_BYTES, b"b" * 2 * BLOCK_BYTES)
            medium.cut_power()
            with pytest.raises(OSError):
                medium.flush()
            medium.restore_power()
            outcomes.add(medium.read(0, 3 * BLOCK_BYTES)[::BLOCK_BYTES])
    assert outcomes == {b"aaa", b"aab", b"aba", b"abb"}


ON_A_DISK = """
import os, sys
from pathlib import Path
import pytest
from jepsen.disks import block_disks, sync
disk = block_disks({1: Path(sys.argv[1], "disk")}, 2**27, {1: sys.argv[2]}, seed=1)[1]
synced, unsynced = disk.place / "synced", disk.place / "unsynced"
synced.write_bytes(b"a" * 20_000)
sync(synced)
sync(disk.place)
unsynced.write_bytes(b"b" * 20_000)
with disk.without_power():
    pass
assert synced.read_bytes() == b"a" * 20_000
assert not unsynced.exists() or b"b" not in unsynced.read_bytes()
disk.break_sector(synced, 10_000)
with pytest.raises(OSError, match="Input/output"):
    synced.read_bytes()
disk.fill()
with pytest.raises(OSError, match="No space"):
    unsynced.write_bytes(bytes(2**21))
disk.free()
unsynced.write_bytes(bytes(2**21))
# As in a run that is killed, nothing is unmounted and a write is pending.
os._exit(0)
"""


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_file_system_loses_unsynced_data_and_leaves_no_mount(tmp_path, file_system):
    reason = missing_for_block_disks()
    if reason.startswith("cannot open /dev/"):
        pytest.skip(reason)
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip("cannot create namespaces")
    assert not reason, reason
    environment = {**os.environ, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests' / 'support'}"}
    subprocess.run([*UNSHARE, sys.executable, "-B", "-c", ON_A_DISK, tmp_path, file_system], env=environment, check=True, timeout=60)
    assert str(tmp_path) not in Path("/proc/self/mounts").read_text()
    assert not list(tmp_path.glob("*.img"))
