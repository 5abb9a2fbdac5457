"""One run from start to verdict.

In: what was asked for. Out: a directory with history, logs and page; what the checkers found.
Order: start the cluster; clients write and read while faults come and go; heal; wait until every copy is there; read everything; check.
"""

import threading
import time
from pathlib import Path

from .bank import Teller
from .clients import BANK, LETTERS, PARTITIONS, PATIENCE_SECONDS, Client, Reader, Shared, Writer, read_all
from .cluster import Cluster, waited
from .faults import Planned
from .history import Fault, Recorder, Surprise
from .injection import perform
from .members import GROUP, Member
from .programs import JavaMember, JavaWriter, KafkaJsWriter
from .surroundings import Surroundings
from .verdict import Verdict, judge

# Who takes part, and how many of them
CLIENTS = {
    "writers": "3 idempotent producers with acks=all (librdkafka)",
    "readers": "2 consumers that read everything, commit, and ask what is committed",
    "members": "2 members of one group that leave and come back",
    "bank": "2 tellers whose transactions move money between accounts",
    "java": "Apache Kafka's own producer, and its consumer in the same group",
    "kafkajs": "an idempotent producer of kafkajs",
}
# What a restarted node may take to have all copies again before the next one follows
CATCH_UP_SECONDS = 20
# From here on a machine is too busy to judge how long things take.
BUSY_SECONDS = 0.5


class Run:
    """A running cluster with its clients."""

    def __init__(self, cluster: Cluster, around: Surroundings, directory: Path, kinds: tuple[str, ...], rate: int, acks: str) -> None:
        self.cluster, self.around, self.directory, self.kinds, self.rate, self.acks = cluster, around, directory, kinds, rate, acks
        self.recorder = Recorder(directory / "history.jsonl")
        self.began = time.monotonic()
        # How much later than it wanted this process was woken: so may nodes and clients be.
        self.late = 0.0
        # What a fault could not be made for
        self.broken: Exception | None = None

    def clock(self) -> float:
        return round(time.monotonic() - self.began, 4)

    def say(self, what: str) -> None:
        print(f"{self.clock():7.1f}  {what}", flush=True)

    def perform(self, plans: list[list[Planned]], seconds: float, title: str) -> Verdict:
        self.cluster.start()
        topics = [LETTERS, BANK] if "bank" in self.kinds else [LETTERS]
        for topic in topics:
            self.cluster.topic(topic, PARTITIONS)
        self.began = time.monotonic()
        shared = Shared(self.clock, self.recorder, self.cluster.client(), self.rate, self.acks)
        writers, readers = line_up(self.kinds, shared, topics, self.directory)
        for client in (*writers, *readers):
            client.start()
        # Nobody waits for them when the run is interrupted.
        threads = [threading.Thread(target=self.follow, args=(plan, seconds), daemon=True) for plan in plans]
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
            self.surprise(GROUP, f"the group has not read everything {PATIENCE_SECONDS} seconds after everything was healed")
        end(readers)
        self.say("all clients are done; everything is read once more")
        if not read_all(shared, topics):
            self.surprise("final", f"not everything could be read within {PATIENCE_SECONDS} seconds")
        self.look()
        self.recorder.close()
        if self.late > BUSY_SECONDS:
            print(f"\nThis machine was busy: what had to happen at once happened up to {self.late:.1f} s later. What took too long may be its fault.")
        return judge(title, self.recorder.history, self.directory / "index.html")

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
        try:
            for fault in plan:
                time.sleep(max(0, fault.at - self.clock()))
                if self.clock() < seconds:
                    self.do(fault)
        except Exception as error:  # noqa: BLE001: it is raised where somebody sees it
            self.broken = error

    def look(self) -> None:
        for node in self.cluster.nodes.values():
            if node.fell():
                self.surprise(node.name, f"it ended by itself: {node.last_words()}")

    def surprise(self, who: str, text: str) -> None:
        self.say(f"{who}: {text}")
        self.recorder.note(Surprise(who, self.clock(), text))

    def do(self, fault: Planned) -> None:
        """One fault from its beginning to its end."""
        if fault.kind == "rolling":
            for number in fault.nodes:
                self.do(Planned(fault.at, 0, "restart", (number,)))
                waited(lambda: self.cluster.whole(LETTERS), CATCH_UP_SECONDS)
            return
        self.say(f"{fault} for {fault.seconds} s" if fault.seconds else str(fault))
        began = self.clock()
        for who, text in perform(fault, self.cluster, self.around, time.sleep):
            self.surprise(who, text)
        self.recorder.note(Fault(fault.kind, list(fault.nodes), began, self.clock()))

    def heal(self) -> None:
        self.around.heal()
        for node in self.cluster.nodes.values():
            if not node.running():
                node.start()
        self.say("all is healed; every copy has to come back")
        if not waited(lambda: self.cluster.whole(LETTERS), PATIENCE_SECONDS):
            self.surprise("cluster", f"a partition lacks its leader or a copy {PATIENCE_SECONDS} seconds after everything was healed")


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
    if "java" in kinds:
        writers.append(JavaWriter(run, directory))
        readers.append(JavaMember(run, directory))
    if "kafkajs" in kinds:
        writers.append(KafkaJsWriter(run, directory))
    return writers, readers


def end(clients: list[Client]) -> None:
    for client in clients:
        client.stop()
    for client in clients:
        client.join()
