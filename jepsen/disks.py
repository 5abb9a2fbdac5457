"""The nodes' disks: a small one in memory, or a real file system on a disk that can lose power.

All mounts belong to the run's mount namespace, and their loop devices detach when it ends.
"""

import contextlib
import errno
import fcntl
import os
import shutil
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

from .block_device import BLOCK_BYTES
from .nodes import Failed

# Lazy initialization would write in the background during the run.
FORMAT_OPTIONS = {"ext4": ["-b", str(BLOCK_BYTES), "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"], "xfs": []}
# XFS needs 300 MiB, of which its log takes 64.
FILE_SYSTEM_BYTES = 256 * 2**20
# The ioctl that maps a block of a file to a block of its device.
FIBMAP = 1


class MemoryDisk:
    """A small tmpfs."""

    def __init__(self, place: Path, size: int) -> None:
        self.place = place
        self.size = size
        place.mkdir()
        _run("mount", "-t", "tmpfs", "-o", f"size={size}", "ottla-jepsen", place)

    def fill(self) -> None:
        """Shrinks the disk to its contents. A filler file would take long, and could take the reserve that the node releases meanwhile."""
        for _ in range(100):
            space = os.statvfs(self.place)
            # This fails if the node has written more in the meantime.
            if self._resize((space.f_blocks - space.f_bfree) * space.f_frsize).returncode == 0:
                return
        raise OSError(f"cannot shrink the file system at {self.place}")

    def free(self) -> None:
        self._resize(self.size).check_returncode()

    def remove(self) -> None:
        _run("umount", "--lazy", self.place)
        self.place.rmdir()

    def _resize(self, size: int) -> subprocess.CompletedProcess[bytes]:
        # A size of 0 would mean no limit.
        return subprocess.run(["mount", "--options-source=disable", "-o", f"remount,size={max(size, 1)}", "ottla-jepsen", self.place],
                              capture_output=True)


class BlockDisk:
    """ext4 or XFS on a loop device, above `block_device.py`. Create these with `block_disks`."""

    def __init__(self, place: Path, size: int, file_system: str, seed: int) -> None:
        self.place = place
        self.file_system = file_system
        self.filler = place / "filler"
        self.fuse = place.with_suffix(".fuse")
        # `fill` and `free` run on another thread than a power cut.
        self.mounted = threading.Lock()
        image = place.with_suffix(".img")
        with contextlib.ExitStack() as undo:
            for directory in (place, self.fuse):
                directory.mkdir()
                undo.callback(directory.rmdir)
            try:
                with image.open("wb") as file:
                    file.truncate(size + FILE_SYSTEM_BYTES)
                _run(f"mkfs.{file_system}", "-q", *FORMAT_OPTIONS[file_system], image)
                # In its own session, the device outlives Ctrl-C until the nodes have stopped.
                self.device = undo.enter_context(subprocess.Popen(
                    [sys.executable, "-P", Path(__file__).with_name("block_device.py"), image, self.fuse, str(seed)],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True))
                self._await_response()
            finally:
                image.unlink()
            undo.callback(_run, "umount", "--lazy", self.fuse)
            self.undo = undo.pop_all()

    def mount(self) -> None:
        _run("mount", "-t", self.file_system, "-o", "loop", self.fuse / "disk", self.place)

    @contextlib.contextmanager
    def without_power(self) -> Iterator[None]:
        """Fails all I/O inside the block, which must end the node. Then discards the page cache and recovers the file system."""
        with self.mounted:
            self._command("cut_power")
            try:
                yield
            finally:
                _run("umount", self.place)
                self._command("restore_power")
                self.mount()

    def break_sector(self, path: Path, position: int) -> None:
        """Fails reads of the sector with this byte of a file, until the sector is written again."""
        with path.open("rb") as file:
            os.fsync(file.fileno())
            (block,) = struct.unpack("i", fcntl.ioctl(file, FIBMAP, struct.pack("i", position // BLOCK_BYTES)))
            self._command("break_sector", block * BLOCK_BYTES + position % BLOCK_BYTES)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def fill(self) -> None:
        """Allocates the space that is free now, and so leaves the reserve that the node releases meanwhile."""
        with self.mounted, self.filler.open("ab") as filler:
            space = os.statvfs(self.place)
            left = space.f_bavail * space.f_frsize
            step = left
            while step >= BLOCK_BYTES:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, step)
                    left -= step
                    step = min(step, left)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def free(self) -> None:
        with self.mounted:
            self.filler.unlink(missing_ok=True)
            # A power cut must not bring the filler back.
            sync(self.place)

    def remove(self) -> None:
        with self.undo:
            if self.place.is_mount():
                _run("umount", "--lazy", self.place)

    def _command(self, method: str, *arguments: int) -> None:
        print(method, *arguments, file=self.device.stdin, flush=True)
        self._await_response()

    def _await_response(self) -> None:
        assert self.device.stdout
        if not self.device.stdout.readline():
            raise Failed(f"the FUSE process of {self.place} has exited")


def block_disks(places: dict[int, Path], size: int, file_systems: dict[int, str], seed: int) -> dict[int, BlockDisk]:
    """Creates and mounts a disk for each node. Raises `Failed` if this machine cannot."""
    if reason := missing_for_block_disks():
        raise Failed(reason)
    disks = {}
    with contextlib.ExitStack() as undo:
        for number, place in places.items():
            disks[number] = BlockDisk(place, size, file_systems[number], seed + number)
            undo.callback(disks[number].remove)
        # Each device copies the mount namespace when it starts, and would keep earlier disks mounted.
        for disk in disks.values():
            disk.mount()
        undo.pop_all()
    return disks


def missing_for_block_disks() -> str:
    """Names a prerequisite that this machine lacks, or returns ""."""
    for device in ("/dev/fuse", "/dev/loop-control"):
        if not os.access(device, os.R_OK | os.W_OK):
            return f"cannot open {device}; run as root on a machine that has it"
    for file_system, package in (("ext4", "e2fsprogs"), ("xfs", "xfsprogs")):
        if not shutil.which(f"mkfs.{file_system}"):
            return f"mkfs.{file_system} is missing; install {package}"
    try:
        import mfusepy  # noqa: F401
    except (ImportError, OSError):
        return "cannot load FUSE; install libfuse3, and run `pip install mfusepy`"
    return ""


def sync(path: Path) -> None:
    """Makes a file, or the entries of a directory, durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise Failed(f"`{' '.join(map(str, command))}` failed: {done.stderr.strip()}")
