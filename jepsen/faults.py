"""Which faults a seed stands for, and when.

In: seed, length of the run, number of nodes, kinds of faults. Out: a plan, the same for the same question. It fixes what is done,
not what comes of it: real processes have their own order.

F1: the n-th fault depends on nothing but seed, n and the kinds: a longer run begins like a shorter one.
F2: everything is healed before the run's time is up.
"""

import json
import random
from typing import NamedTuple


class Planned(NamedTuple):
    """A fault to come: begins at `at`, is healed `seconds` later."""

    at: float
    seconds: float
    kind: str
    nodes: tuple[int, ...]
    # How many seconds a clock jumps
    ahead: float = 0
    # How a coordinator fault, a wipe or a corruption takes its node down: see `WAYS`.
    by: str = ""
    # The files that `corrupt` chooses from: see `TARGETS`.
    target: str = ""
    # The seed of the choices that `corrupt` and `power` make when they are injected.
    seed: int = 0

    def __str__(self) -> str:
        ahead = f" by {self.ahead:+} s" if self.ahead else ""
        by = f" ({self.by})" if self.by else ""
        target = f" {self.target} of" if self.target else ""
        return f"{self.kind}{target} {'node' if len(self.nodes) == 1 else 'nodes'} {', '.join(map(str, self.nodes))}{ahead}{by}"


# These faults choose their node when they are injected.
COORDINATORS = {
    "group-coordinator": "kill, restart or pause the current coordinator of a group",
    "txn-coordinator": "kill, restart or pause the current coordinator of a transactional id",
}

# What is done to processes
PROCESSES = {
    "kill": "SIGKILL, then a restart",
    "pause": "SIGSTOP, then SIGCONT",
    "restart": "SIGTERM, then a restart",
    "rolling": "a rolling restart",
    **COORDINATORS,
    "wipe": "restart one node of a healthy cluster on an empty disk",
    "corrupt": "flip bits in, zero, shorten or remove files of two nodes",
    "power": "cut the power of nodes, whose disks lose unflushed writes",
}
WAYS = {
    **dict.fromkeys(COORDINATORS, ("kill", "restart", "pause")),
    "wipe": ("kill", "restart"),
    "corrupt": ("kill", "restart", "running", "kill-all"),
}
# What `corrupt` aims at, and how often.
TARGETS = {"records": 4, "coordinators": 2, "metadata": 2, "checkpoints": 1}

# What is done to the links between them
NETWORK = {
    "split": "a network partition between nodes; clients still reach all nodes",
    "one-way": "some nodes receive packets, but their own packets are dropped",
    "bridge": "two halves of the cluster are connected only through one node",
    "flap": "a network partition that repeatedly appears and heals",
    "gone": "a network partition that also cuts clients off from the isolated nodes",
}
# What is done to the rest of what surrounds them
MACHINES = {
    "full": "a full disk",
    "clock": "the wall clock jumps forward or back by up to 50 minutes, and later returns",
}
KINDS = {**PROCESSES, **NETWORK, **MACHINES}

CALM_SECONDS = (0.5, 4.0)
FAULT_SECONDS = (0.5, 6.0)


def plan(seed: int, seconds: float, nodes: int, kinds: tuple[str, ...], corrupt_nodes: int = 2) -> list[Planned]:
    """One fault after the other with some calm between them. Each `corrupt` has `corrupt_nodes` victims."""
    faults: list[Planned] = []
    at = 1.0
    while kinds:
        number = len(faults)
        # Each kind comes once before any comes again.
        turn, place = divmod(number, len(kinds))
        kind = random.Random(f"{seed} {kinds} {turn}").sample(kinds, len(kinds))[place]
        draw = random.Random(f"{seed} {kinds} {turn} {place}")
        at += draw.uniform(*CALM_SECONDS)
        length = draw.uniform(*FAULT_SECONDS)
        if at + length > seconds:
            break
        chosen = _nodes(draw, kind, nodes)
        ahead = draw.choice((-1, 1)) * round(3000 ** draw.random(), 1) if kind == "clock" else 0
        by = draw.choice(WAYS[kind]) if kind in WAYS else ""
        target = draw.choices(list(TARGETS), list(TARGETS.values()))[0] if kind == "corrupt" else ""
        choices = draw.randrange(10**6) if kind in ("corrupt", "power") else 0
        if kind == "corrupt":
            others = [node for node in range(1, nodes + 1) if node not in chosen]
            chosen = tuple(sorted((*chosen, *draw.sample(others, corrupt_nodes - 1))))
        faults.append(Planned(round(at, 1), round(length, 1), kind, chosen, ahead, by, target, choices))
        at += length
    return faults


def write(plans: list[list[Planned]]) -> str:
    """As lines that people read, shorten and give back."""
    faults = sorted(fault for one in plans for fault in one)
    return "".join(json.dumps(fault._asdict()) + "\n" for fault in faults)


def read(text: str) -> list[list[Planned]]:
    """What `write` has written: what is done to processes, and what is done around them."""
    faults = [Planned(**{**json.loads(line), "nodes": tuple(json.loads(line)["nodes"])}) for line in text.splitlines() if line.strip()]
    return [[fault for fault in faults if (fault.kind in PROCESSES) == processes] for processes in (True, False)]


def _nodes(draw: random.Random, kind: str, count: int) -> tuple[int, ...]:
    """Mostly one node; now and then as many as the others can do without, a majority, or all."""
    everyone = range(1, count + 1)
    if kind in COORDINATORS:
        return ()
    # `plan` adds the second victim of a corruption.
    if kind in ("wipe", "corrupt"):
        return (draw.choice(everyone),)
    if kind == "rolling":
        return tuple(draw.sample(everyone, count))
    if kind in NETWORK:
        return tuple(sorted(draw.sample(everyone, draw.randint(1, max(1, (count - 1) // 2 if kind == "bridge" else count // 2)))))
    # Replication hides a missing sync unless all replicas lose power together.
    weights = (2, 1, 2, 5) if kind == "power" else (6, 2, 1, 1)
    some = draw.choices((1, (count - 1) // 2, count // 2 + 1, count), weights)[0]
    return tuple(sorted(draw.sample(everyone, max(1, some))))


def links(fault: Planned, count: int) -> set[tuple[int, int]]:
    """The links that are cut, from one node to another; 0 stands for the clients."""
    others = set(range(1, count + 1)) - set(fault.nodes)
    match fault.kind:
        case "bridge":
            others -= {min(others, default=0)}
        case "gone":
            others |= {0}
    there = {(one, other) for one in fault.nodes for other in others}
    return there if fault.kind == "one-way" else there | {(other, one) for one, other in there}
