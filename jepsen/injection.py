"""Does to nodes what the plan says.

In: a fault, and a way to wait. Out: when it returns, the fault is healed: what was ended runs again, what was stopped goes on.
"""

import contextlib
import random
import signal
import time
from collections.abc import Callable, Iterator

from .disks import BlockDisk
from .faults import Planned, links
from .nodes import Node, Nodes
from .surroundings import Surroundings

# The probability that the power fails again while the nodes recover.
SECOND_CUT = 0.3


def perform(fault: Planned, cluster: Nodes, around: Surroundings, wait: Callable[[float], None],
            while_down: Callable[[], None]) -> Iterator[tuple[str, str]]:
    """Yields what should not have happened: the node's name and a sentence. `while_down` changes the nodes' files."""
    nodes = [cluster.by_id[number] for number in (cluster.by_id if fault.by == "kill-all" else fault.nodes)]
    match fault.by or fault.kind:
        case "kill" | "kill-all":
            kill(nodes)
            wait(fault.seconds)
        case "running":
            while_down()
            wait(fault.seconds)
            return
        case "power":
            rng = random.Random(fault.seed)
            cut_power(fault.nodes, cluster, around, fault.seconds)
            while rng.random() < SECOND_CUT:
                start(nodes)
                wait(rng.uniform(0.02, 0.5))
                cut_power(fault.nodes, cluster, around, 0)
        case "pause":
            for node in nodes:
                node.signal(signal.SIGSTOP)
            wait(fault.seconds)
            for node in nodes:
                node.signal(signal.SIGCONT)
        case "restart":
            yield from stop(nodes)
            wait(fault.seconds)
        case _:
            surround(fault, cluster.count, around, wait)
            return
    while_down()
    start(nodes)


def cut_power(numbers: tuple[int, ...], cluster: Nodes, around: Surroundings, seconds: float) -> None:
    """Stops the nodes, their disks and their network cards together. The nodes are down when this returns."""
    assert around.network
    nodes = [cluster.by_id[number] for number in numbers]
    # SIGKILL would close the connections, which a machine without power does not.
    for node in nodes:
        node.freeze()
    with contextlib.ExitStack() as disks:
        for number in numbers:
            disk = around.disks[number]
            assert isinstance(disk, BlockDisk)
            disks.enter_context(disk.without_power())
        around.network.unplug(numbers)
        kill(nodes)
    time.sleep(seconds)
    around.network.plug(numbers)


def surround(fault: Planned, count: int, around: Surroundings, wait: Callable[[float], None]) -> None:
    """What is done to network, disks and clocks."""
    until = time.monotonic() + fault.seconds
    if fault.kind == "clock":
        for number in fault.nodes:
            around.clocks[number].set(fault.ahead)
        wait(fault.seconds)
        for number in fault.nodes:
            around.clocks[number].set(0)
    elif fault.kind == "full":
        for number in fault.nodes:
            around.disks[number].fill()
        wait(fault.seconds)
        for number in fault.nodes:
            around.disks[number].free()
    elif around.network:
        draw = random.Random(str(fault))
        while time.monotonic() < until:
            around.network.set(links(fault, count))
            wait(min(draw.uniform(0.05, 1) if fault.kind == "flap" else fault.seconds, max(0, until - time.monotonic())))
            around.network.set(set())
            wait(draw.uniform(0.05, 0.5) if fault.kind == "flap" else 0)


def start(nodes: list[Node]) -> None:
    for node in nodes:
        if not node.running():
            node.start()


def kill(nodes: list[Node]) -> None:
    # No node may outlive the others long enough to take over from them.
    for node in nodes:
        node.freeze()
    for node in nodes:
        node.kill()


def stop(nodes: list[Node]) -> Iterator[tuple[str, str]]:
    for node in nodes:
        node.terminate()
    for node in nodes:
        if trouble := node.await_exit():
            yield node.name, trouble
