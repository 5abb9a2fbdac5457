"""One run from its start to a complete history.

In: what was asked for. Out: a directory with the history and the logs.
Order: start the cluster; clients write and read while faults come and go; heal; wait until every copy is there; read everything.
"""

import random
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from launcher import GROUP as GROUP_KEY
from launcher import TRANSACTION as TRANSACTION_KEY

from .bank import Teller
from .clients import BANK, GROUP, LETTERS, PARTITIONS, PATIENCE_SECONDS, Client, Member, Reader, Shared, Writer, read_all
from .committers import WIDE, WIDE_PARTITIONS, Committer, TransactionalCommitter
from .corruption import SCRUB_INTERVAL_SECONDS, Corruptions
from .faults import COORDINATORS, PROCESSES, Planned
from .history import Fault, Recorder, Surprise
from .injection import perform
from .nodes import Nodes, waited
from .programs import JavaMember, JavaWriter, KafkaJsWriter
from .surroundings import Surroundings

# Who takes part, and how many of them
CLIENTS = {
    "writers": "3 idempotent librdkafka producers with acks=all",
    "readers": "2 consumers that read everything, commit offsets and fetch them back",
    "members": "2 members of one consumer group that leave and rejoin",
    "bank": "2 transactional clients that transfer money between accounts",
    "committers": "3 clients that commit up to 400 kB of offsets for up to 100 partitions, one in transactions",
    "java": "Kafka's Java producer, and its consumer in the same group",
    "kafkajs": "an idempotent KafkaJS producer",
    "ottla": "Ottla's own client: a producer, a member of the same group, and a teller if the bank runs",
}
# What a restarted node may take to have all copies again before the next one follows
CATCH_UP_SECONDS = 20
# From here on a machine is too busy to judge how long things take.
BUSY_SECONDS = 0.5


class Run:
    """A running cluster with its clients."""

    def __init__(self, nodes: Nodes, around: Surroundings, directory: Path, kinds: tuple[str, ...], rate: int, acks: str) -> None:
        self.nodes, self.around, self.directory, self.kinds, self.rate, self.acks = nodes, around, directory, kinds, rate, acks
        self.topics = [LETTERS, BANK] if "bank" in kinds else [LETTERS]
        self.recorder = Recorder(directory / "history.jsonl")
        self.began = time.monotonic()
        # How much later than it wanted this process was woken: so may nodes and clients be.
        self.late = 0.0
        # What a fault could not be made for
        self.broken: Exception | None = None
        self.clients: list[Client] = []
        # Held during each network, disk or clock fault, and during a wipe or a corruption, which must not overlap them.
        self.environment_fault = threading.Lock()
        self.corruptions = Corruptions({number: node.broker.data for number, node in nodes.by_id.items()})

    def clock(self) -> float:
        return round(time.monotonic() - self.began, 4)

    def say(self, what: str) -> None:
        print(f"{self.clock():7.1f}  {what}", flush=True)

    def prepare(self) -> None:
        """Starts the cluster, creates the topics and starts the clock."""
        self.nodes.start()
        for topic in self.topics:
            self.nodes.cluster.create_topic(topic, PARTITIONS, self.nodes.replicas)
        if "committers" in self.kinds:
            self.nodes.cluster.create_topic(WIDE, WIDE_PARTITIONS, self.nodes.replicas)
        self.began = time.monotonic()

    def perform(self, injectors: Sequence[Callable[[], None]], seconds: float) -> None:
        """Records the history. Each injector causes faults on a thread of its own."""
        shared = Shared(self.clock, self.recorder, self.nodes.client(), self.rate, self.acks)
        writers, readers = line_up(self.kinds, shared, self.topics, self.directory)
        self.clients = [*writers, *readers]
        for client in self.clients:
            client.start()
        # Nobody waits for them when the run is interrupted.
        threads = [threading.Thread(target=self.supervise, args=(injector,), daemon=True) for injector in injectors]
        for thread in threads:
            thread.start()
        while self.clock() < seconds or any(thread.is_alive() for thread in threads):
            self.look()
            before = time.monotonic()
            time.sleep(0.1)
            self.late = max(self.late, time.monotonic() - before - 0.1)
        if self.broken:
            raise self.broken
        self.heal()
        end(writers)
        if "members" in self.kinds and not waited(self.group_is_done, PATIENCE_SECONDS, pause=0.5):
            self.surprise(GROUP, f"has not consumed all records {PATIENCE_SECONDS} seconds after the last fault")
        end(readers)
        self.say("all clients have stopped; reading all partitions")
        if not read_all(shared, self.topics):
            self.surprise("final", f"could not read all partitions within {PATIENCE_SECONDS} seconds")
        self.look()
        self.recorder.close()
        if self.late > BUSY_SECONDS:
            print(f"\nThis machine was overloaded: timers fired up to {self.late:.1f} s late, which can cause timeouts.")

    def group_is_done(self) -> bool:
        """Whether its members have read up to the last record that was acknowledged."""
        history, last = self.recorder.history, dict[str, int]()
        for write in history.writes:
            if write.partition.startswith(LETTERS):
                last[write.partition] = max(last.get(write.partition, -1), write.offset)
        for read in list(history.reads):
            for partition, offset, _ in read.records if read.group else ():
                if offset >= last.get(partition, offset + 1):
                    del last[partition]
        return not last

    def follow(self, plan: list[Planned], seconds: float) -> None:
        """One fault after the other; another plan may go on at the same time. What a slow machine has no time left for is not done."""
        for fault in plan:
            time.sleep(max(0, fault.at - self.clock()))
            if self.clock() < seconds:
                self.do(fault)

    def supervise(self, injector: Callable[[], None]) -> None:
        try:
            injector()
        except Exception as error:  # it is raised where somebody sees it
            self.broken = error

    def look(self) -> None:
        for node in self.nodes.by_id.values():
            if node.crashed():
                self.surprise(node.name, f"exited unexpectedly: {node.last_error()}")

    def surprise(self, who: str, text: str) -> None:
        self.say(f"{who}: {text}")
        self.recorder.note(Surprise(who, self.clock(), text))

    def do(self, fault: Planned) -> None:
        """One fault from its beginning to its end."""
        if fault.kind == "rolling":
            for number in fault.nodes:
                self.inject(Planned(fault.at, 0, "restart", (number,)))
                self.nodes.await_replicas(CATCH_UP_SECONDS)
        elif fault.kind in COORDINATORS:
            self.fail_coordinator(fault)
        elif fault.kind in ("wipe", "corrupt"):
            self.destroy_data(fault)
        elif fault.kind in PROCESSES:
            self.inject(fault)
        else:
            with self.environment_fault:
                self.inject(fault)

    def fail_coordinator(self, fault: Planned) -> None:
        """Takes down the node that currently coordinates one of the clients."""
        if fault.kind == "group-coordinator":
            key_type, keys = GROUP_KEY, {client.group for client in self.clients} - {""}
        else:
            key_type, keys = TRANSACTION_KEY, {client.transactional_id for client in self.clients} - {""}
        found: dict[str, int] = {}

        def lookup() -> bool:
            found.update(self.nodes.cluster.coordinators(key_type, keys))
            return bool(found)

        if not keys or not waited(lookup, CATCH_UP_SECONDS):
            self.say(f"skipped {fault.kind}: no client has such a coordinator")
            return
        key = random.Random(fault.at).choice(sorted(found))
        self.say(f"node {found[key]} coordinates {key}")
        self.inject(fault._replace(nodes=(found[key],)))

    def destroy_data(self, fault: Planned) -> None:
        """Wipes one node, or corrupts up to two. The cluster is healthy before, and recovers before the next fault."""
        with self.environment_fault:
            if not self.nodes.await_replicas(CATCH_UP_SECONDS):
                self.say(f"skipped {fault.kind}: a node is down or a partition is under-replicated")
                return
            victims = self.corruptions.victims(fault.nodes)
            if fault.kind == "wipe" and not self.corruptions.may_wipe(victims[0]):
                self.say("skipped wipe: two nodes have corrupt records")
                return
            for number in sorted(set(victims) - set(fault.nodes)):
                pending = next(it for it in self.corruptions.pending if self.corruptions.node_of(it) == number)
                self.say(f"node {number} takes the next {fault.kind}, because it has not repaired this: {pending}")
            self.inject(fault._replace(nodes=victims))
            nodes = [self.nodes.by_id[number] for number in victims]
            # `look` reports a node that has exited.
            if not waited(lambda: not all(node.running() for node in nodes) or self.nodes.cluster.fully_replicated(), PATIENCE_SECONDS):
                self.surprise("cluster", f"a partition is under-replicated {PATIENCE_SECONDS} seconds after the fault {fault._replace(nodes=victims)}")

    def change_files(self, fault: Planned) -> None:
        if fault.kind == "wipe":
            self.nodes.by_id[fault.nodes[0]].wipe()
            self.corruptions.on_wiped(fault.nodes[0])
        elif fault.kind == "corrupt":
            for corruption in self.corruptions.inject(fault.nodes, fault.target, fault.seed, fault.by == "running"):
                self.say(f"  node {self.corruptions.node_of(corruption)}: {corruption}")

    def inject(self, fault: Planned) -> None:
        self.say(f"{fault} for {fault.seconds} s" if fault.seconds else str(fault))
        began = self.clock()
        for who, text in perform(fault, self.nodes, self.around, time.sleep, lambda: self.change_files(fault)):
            self.surprise(who, text)
        self.recorder.note(Fault(fault.kind, list(fault.nodes), began, self.clock()))

    def heal(self) -> None:
        self.around.heal()
        for node in self.nodes.by_id.values():
            if not node.running():
                node.start()
        self.say("all faults are healed; waiting for the replicas to catch up")
        if not self.nodes.await_replicas(PATIENCE_SECONDS):
            self.surprise("cluster", f"a node is down or a partition is under-replicated {PATIENCE_SECONDS} seconds after the last fault")
        limit = SCRUB_INTERVAL_SECONDS + PATIENCE_SECONDS
        if not waited(lambda: not self.corruptions.unrepaired_records(), limit, pause=1):
            for corruption in self.corruptions.unrepaired_records():
                self.surprise(f"node-{self.corruptions.node_of(corruption)}", f"has not repaired this within {limit} seconds: {corruption}")


def line_up(kinds: tuple[str, ...], run: Shared, topics: list[str], directory: Path) -> tuple[list[Client], list[Client]]:
    """Who writes and who reads, not started yet."""
    writers: list[Client] = []
    readers: list[Client] = []
    if "writers" in kinds:
        writers += [Writer(f"writer-{number}", run) for number in (1, 2, 3)]
    if "readers" in kinds:
        readers += [Reader(f"reader-{number}", run, topics) for number in (1, 2)]
    if "members" in kinds:
        readers += [Member(f"member-{number}", run) for number in (1, 2)]
    if "bank" in kinds:
        writers += [Teller(f"teller-{number}", run) for number in (1, 2)]
    if "committers" in kinds:
        readers += [Committer("committer-1", run), Committer("committer-2", run), TransactionalCommitter("txn-committer", run)]
    if "java" in kinds:
        writers.append(JavaWriter(run, directory))
        readers.append(JavaMember(run, directory))
    if "kafkajs" in kinds:
        writers.append(KafkaJsWriter(run, directory))
    if "ottla" in kinds:
        # The other workloads run without the Python package.
        from .ottla_client import OttlaMember, OttlaTeller, OttlaWriter
        writers += [OttlaWriter(run), *([OttlaTeller(run)] if "bank" in kinds else [])]
        readers.append(OttlaMember(run))
    return writers, readers


def end(clients: list[Client]) -> None:
    for client in clients:
        client.stop()
    for client in clients:
        client.finish()
