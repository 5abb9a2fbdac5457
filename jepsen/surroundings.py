"""What surrounds a node: a network, a disk and a clock of its own, each of which can be broken.

In: where the run may leave files. Out: addresses, directories and environments for the nodes, and what can be done to them.
The whole run lives in a network and with mounts of its own (`enter`), so nothing of the machine's is touched, and all of it is gone when the
run ends, however it ends.

S1: a link is cut by sending what goes over it to a machine that is not there: nobody is told, as with a real cable. Open connections stay.
"""

import ctypes
import os
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from .disks import BlockDisk, MemoryDisk, block_disks
from .nodes import Failed, Place

INSIDE = "JEPSEN_INSIDE"
# Place 0 is that of the clients.
CLIENTS = 0
NOBODY = "02:00:00:00:ff:ff"
# With its own process ids, too: when the first process ends, however it ends, the kernel ends all others.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def enter(arguments: list[str]) -> bool:
    """Runs this program again in a network of its own, and ends with it. False: that cannot be had here. It needs root, or user namespaces."""
    if os.environ.pop(INSIDE, ""):
        return True
    for user in ([], ["--user", "--map-root-user"]):
        command = [*UNSHARE, *user, "--"]
        try:
            able = subprocess.run([*command, "ip", "link", "add", "type", "bridge"], capture_output=True).returncode == 0
        except FileNotFoundError:
            return False
        if able:
            # Ctrl-C is for the one inside; `unshare` hears no other signal, and ends with this process.
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            inside = subprocess.run([*command, sys.executable, *arguments], env={**os.environ, INSIDE: "1"}, preexec_fn=_ends_with_parent)
            sys.exit(inside.returncode)
    return False


def _ends_with_parent() -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    set_death_signal = 1
    ctypes.CDLL(None).prctl(set_death_signal, signal.SIGKILL)


class Network:
    """A switch, and a namespace with one cable to it for each node."""

    def __init__(self, count: int) -> None:
        self.count = count
        # Whoever holds a namespace ends with this process, since nobody writes to it any more then.
        self.holders = {number: subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE) for number in range(1, count + 1)}
        self._ip(CLIENTS, "link set lo up", f"link add name {self._card(CLIENTS)} address {mac(CLIENTS)} type bridge",
                 f"address add {self.host(CLIENTS)}/24 dev {self._card(CLIENTS)}", f"link set {self._card(CLIENTS)} up")
        for number, holder in self.holders.items():
            own = os.readlink("/proc/self/ns/net")
            while os.readlink(f"/proc/{holder.pid}/ns/net") == own:
                assert holder.poll() is None, "unshare has ended"
            self._ip(CLIENTS, f"link add port{number} type veth peer name {self._card(number)} address {mac(number)} netns {holder.pid}",
                     f"link set port{number} master {self._card(CLIENTS)} up")
            self._ip(number, "link set lo up", f"address add {self.host(number)}/24 dev {self._card(number)}", f"link set {self._card(number)} up")
        self.set(set())

    def host(self, number: int) -> str:
        return f"10.99.0.{number or 254}"

    def inside(self, number: int) -> list[str]:
        """What goes before a command that runs at a node's place."""
        return ["nsenter", f"--net=/proc/{self.holders[number].pid}/ns/net", "--"] if number else []

    def set(self, cut: set[tuple[int, int]]) -> None:
        """Cuts these links, from one place to another, and heals all others."""
        for one in range(self.count + 1):
            self._ip(one, *(
                f"neighbour replace {self.host(other)} lladdr {NOBODY if (one, other) in cut else mac(other)} dev {self._card(one)} nud permanent"
                for other in range(self.count + 1) if other != one))

    def unplug(self, numbers: tuple[int, ...]) -> None:
        """Takes nodes off the switch, whichever links `set` cuts or heals meanwhile."""
        self._ip(CLIENTS, *(f"link set port{number} nomaster" for number in numbers))

    def plug(self, numbers: tuple[int, ...]) -> None:
        self._ip(CLIENTS, *(f"link set port{number} master {self._card(CLIENTS)}" for number in numbers))

    def _card(self, number: int) -> str:
        return "cable" if number else "switch"

    def _ip(self, number: int, *commands: str) -> None:
        subprocess.run([*self.inside(number), "ip", "-batch", "-"], input="\n".join(commands).encode(), check=True)


def mac(number: int) -> str:
    return f"02:00:00:00:00:{number or 254:02x}"


class Clock:
    """How far the date of a node is ahead."""

    def __init__(self, place: Path, shim: Path) -> None:
        self.place = place
        self.environment = {"LD_PRELOAD": str(shim), "JEPSEN_CLOCK": str(place)}
        place.write_bytes(bytes(8))

    def set(self, seconds: float) -> None:
        # In place: the node has the file mapped.
        with self.place.open("r+b") as file:
            file.write(struct.pack("=q", int(seconds * 1000)))


@dataclass(slots=True)
class Surroundings:
    """Of all nodes, by their numbers; what could not be had is missing."""

    network: Network | None = None
    disks: Mapping[int, MemoryDisk | BlockDisk] = field(default_factory=dict)
    clocks: dict[int, Clock] = field(default_factory=dict)
    # Why the disks cannot lose power, or "" if they can.
    without_power: str = "the run has no mount namespace"

    def place(self, number: int, directory: Path) -> Place:
        """Where a node lives."""
        disk, clock = self.disks.get(number), self.clocks.get(number)
        return Place(
            self.network.host(number) if self.network else "127.0.0.1", self.network.inside(number) if self.network else [],
            disk.place / "data" if disk else directory / f"node-{number}" / "data", clock.environment if clock else {})

    def heal(self) -> None:
        if self.network:
            self.network.set(set())
        for disk in self.disks.values():
            disk.free()
        for clock in self.clocks.values():
            clock.set(0)

    def end(self, directory: Path, keep: bool) -> None:
        """What nodes stored on these disks is gone with the run, unless it is to be kept."""
        for number, disk in self.disks.items():
            if keep and (disk.place / "data").exists():
                try:
                    shutil.copytree(disk.place / "data", directory / f"node-{number}" / "data", dirs_exist_ok=True)
                except shutil.Error as errors:
                    print(f"kept only the readable files of node {number}: {errors}", file=sys.stderr)
            disk.remove()
        self.disks = {}


def surround(count: int, directory: Path, kinds: tuple[str, ...], inside: bool, seconds: float, seed: int) -> Surroundings:
    """What these kinds of faults need, as far as it can be had here; `inside` is what `enter` has said."""
    made, numbers = Surroundings(), range(1, count + 1)
    if inside:
        made.network = Network(count)
    size = 128 * 2**20 + int(seconds) * 2**20
    places = {number: directory / f"disk-{number}" for number in numbers}
    if inside and "power" in kinds:
        file_systems = {number: ("ext4", "xfs")[(seed + number) % 2] for number in numbers}
        try:
            made.disks = block_disks(places, size, file_systems, seed)
            made.without_power = ""
        except Failed as reason:
            made.without_power = str(reason)
    if inside and "full" in kinds and not made.disks:
        made.disks = {number: MemoryDisk(place, size) for number, place in places.items()}
    shim = clock_shim(directory) if "clock" in kinds else None
    if shim:
        made.clocks = {number: Clock(directory / f"clock-{number}", shim) for number in numbers}
    return made


def is_static(binary: Path) -> bool:
    """A static program ignores LD_PRELOAD, so a clock fault would not reach it."""
    with binary.open("rb") as file:
        start = file.read(4096)
    return start.startswith(b"\x7fELF") and b"/ld-" not in start


def clock_shim(directory: Path) -> Path | None:
    """The library that gives a process another date, made here. None where there is no C compiler, or another system."""
    compiler, made = shutil.which("cc"), directory / "clock.so"
    if not compiler or sys.platform != "linux":
        return None
    source = Path(__file__).with_name("clock.c")
    subprocess.run([compiler, "-O2", "-shared", "-fPIC", "-o", made, source, "-ldl"], check=True)
    return made
