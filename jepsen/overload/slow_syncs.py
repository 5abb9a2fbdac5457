"""Delays the syncs of a node, through the program in slow_syncs.c."""

import shutil
import struct
import subprocess
import sys
from pathlib import Path

from ..nodes import Failed


class SlowSyncs:
    """The adjustable delay of one node. `wrapper` goes before the node's command."""

    def __init__(self, directory: Path, node_id: int) -> None:
        program = directory / "slow_syncs"
        if not program.exists():
            if sys.platform != "linux" or not shutil.which("cc"):
                raise Failed("the soak test needs Linux and a C compiler, to delay syncs")
            subprocess.run(["cc", "-O2", "-Wall", "-pthread", "-o", program, Path(__file__).with_suffix(".c")], check=True)
        self.control = directory / f"sync-delay-{node_id}"
        self.control.write_bytes(bytes(4))
        self.wrapper = [str(program), str(self.control)]

    def set(self, delay_ms: int) -> None:
        # In place, because the program has mapped the file.
        with self.control.open("r+b") as file:
            file.write(struct.pack("=I", delay_ms * 1000))
