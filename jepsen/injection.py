"""Does to nodes what the plan says.

In: a fault, and a way to wait. Out: when it returns, the fault is healed: what was ended runs again, what was stopped goes on.
"""

import random
import signal
import time
from collections.abc import Callable, Iterator

from .faults import Planned, links
from .nodes import Node, Nodes
from .surroundings import Surroundings


def perform(fault: Planned, cluster: Nodes, around: Surroundings, wait: Callable[[float], None]) -> Iterator[tuple[str, str]]:
    """Yields what should not have happened: the node's name and a sentence."""
    nodes = [cluster.by_id[number] for number in fault.nodes]
    match fault.by or fault.kind:
        case "kill":
            for node in nodes:
                node.kill()
            wait(fault.seconds)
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
    for node in nodes:
        if fault.kind == "wipe":
            node.wipe()
        if not node.running():
            node.start()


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


def stop(nodes: list[Node]) -> Iterator[tuple[str, str]]:
    for node in nodes:
        node.terminate()
    for node in nodes:
        if trouble := node.await_exit():
            yield node.name, trouble
