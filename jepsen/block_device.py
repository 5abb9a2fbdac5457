"""A disk with a volatile write cache, served through FUSE as the backing file of a loop device.

`disks.py` runs this module as a process: `block_device.py IMAGE MOUNT_POINT SEED`. Each line of its
input names a method of `Medium`, and gets a line in response. It exits when its input ends.

The loop device turns a cache flush into an fsync of this file. Only that makes a write durable.
"""

import ctypes
import errno
import os
import random
import stat
import sys
import threading
import time
from typing import Any

# The unit that a power cut keeps or drops as a whole.
BLOCK_BYTES = 4096
# A flush takes time, so that a power cut can interrupt one.
FLUSH_SECONDS = 0.001
CLONE_NEWNS = 0x20000


class Medium:
    """The contents of the disk. The image has all writes, and `unflushed` can undo the cached ones."""

    def __init__(self, image: int, seed: int) -> None:
        self.image = image
        self.rng = random.Random(seed)
        self.has_power = True
        # Each cached block's position, and its durable contents followed by each later version.
        self.unflushed: dict[int, list[bytes]] = {}
        self.unreadable: set[int] = set()

    def read(self, position: int, size: int) -> bytes:
        self._require_power()
        if any(position <= sector < position + size for sector in self.unreadable):
            raise OSError(errno.EIO, "unreadable sector")
        return os.pread(self.image, size, position)

    def write(self, position: int, data: bytes) -> None:
        self._require_power()
        end = position + len(data)
        blocks = range(position - position % BLOCK_BYTES, end, BLOCK_BYTES)
        for block in blocks:
            if block not in self.unflushed:
                self.unflushed[block] = [os.pread(self.image, BLOCK_BYTES, block)]
        os.pwrite(self.image, data, position)
        for block in blocks:
            self.unflushed[block].append(os.pread(self.image, BLOCK_BYTES, block))
        # A drive remaps a bad sector when it is written.
        self.unreadable = {sector for sector in self.unreadable if not position <= sector < end}

    def flush(self) -> None:
        self._require_power()
        self.unflushed.clear()

    def cut_power(self) -> None:
        """Reverts all, half or a few of the cached blocks to an earlier version."""
        self.has_power = False
        share = self.rng.choice((1, 0.5, 0.1))
        dropped = [block for block in self.unflushed if self.rng.random() < share]
        for block in dropped:
            os.pwrite(self.image, self.rng.choice(self.unflushed[block][:-1]), block)
        self.unflushed.clear()

    def restore_power(self) -> None:
        self.has_power = True

    def break_sector(self, position: int) -> None:
        self.unreadable.add(position)

    def _require_power(self) -> None:
        if not self.has_power:
            raise OSError(errno.EIO, "no power")


class Device:
    """The operations of a FUSE file system whose only file is the medium."""

    use_ns = True

    def __init__(self, medium: Medium) -> None:
        self.medium = medium
        self.mutex = threading.Lock()

    def init(self, _path: str) -> None:
        # The last process of a mount namespace unmounts its file systems as it exits. If that were
        # this process, the unmount would wait forever for it to serve the final writes.
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS):
            raise OSError(ctypes.get_errno(), "cannot leave the mount namespace")
        threading.Thread(target=self._serve_commands, daemon=True).start()

    def getattr(self, path: str, _handle: int | None = None) -> dict[str, Any]:
        if path == "/":
            return {"st_mode": stat.S_IFDIR | 0o700, "st_nlink": 2}
        return {"st_mode": stat.S_IFREG | 0o600, "st_nlink": 1, "st_size": os.fstat(self.medium.image).st_size}

    def read(self, _path: str, size: int, position: int, _handle: int) -> bytes:
        with self.mutex:
            return self.medium.read(position, size)

    def write(self, _path: str, data: bytes, position: int, _handle: int) -> int:
        with self.mutex:
            self.medium.write(position, data)
        return len(data)

    def fsync(self, _path: str, _data_only: int, _handle: int) -> int:
        time.sleep(FLUSH_SECONDS)
        with self.mutex:
            self.medium.flush()
        return 0

    def _serve_commands(self) -> None:
        try:
            print("ready", flush=True)
            for line in sys.stdin:
                method, *arguments = line.split()
                with self.mutex:
                    getattr(self.medium, method)(*map(int, arguments))
                print("done", flush=True)
        finally:
            # The main thread is inside libfuse.
            os._exit(0)


def main() -> None:
    # Importing it loads libfuse, which `Medium` and its tests do not need.
    import mfusepy
    image, mount_point, seed = sys.argv[1:]
    medium = Medium(os.open(image, os.O_RDWR), int(seed))
    # Without direct I/O, the kernel would cache the file below the loop device.
    mfusepy.FUSE(Device(medium), mount_point, foreground=True, nothreads=True, direct_io=True)


if __name__ == "__main__":
    main()
