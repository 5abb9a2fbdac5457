"""What a history must not show. Each checker is a function from a history to the places where its promise was broken.

In: a `History`. Out: violations; none means that the promise was kept as far as this history can tell.
The promises are those to idempotent producers with `acks=all`, and to consumers of committed records.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from .history import ABORTED, COMMITTED, OK, Commit, Committed, History


class Violation(NamedTuple):
    """A broken promise: when it showed, at whom, and what is wrong in a sentence."""

    at: float
    who: str
    text: str


Checker = Callable[[History], Iterator[Violation]]


def lost(history: History) -> Iterator[Violation]:
    """every acknowledged record is present, unless its transaction did not commit"""
    there = {value for partition in history.log().values() for value in partition.values()}
    outcomes = history.outcomes()
    for write in history.writes:
        promised = write.outcome == OK and (write.transaction < 0 or outcomes.get((write.who, write.transaction)) == COMMITTED)
        if promised and write.value not in there:
            yield Violation(write.ended, write.who, f"{write.value} was acknowledged at {write.partition}:{write.offset} but is missing")


def duplicated(history: History) -> Iterator[Violation]:
    """no record is stored twice"""
    sent = {write.value: write for write in history.writes}
    places: dict[str, tuple[str, int]] = {}
    for partition, records in sorted(history.log().items()):
        for offset, value in sorted(records.items()):
            first = places.setdefault(value, (partition, offset))
            if first != (partition, offset):
                write = sent.get(value)
                yield Violation(write.ended if write else 0, write.who if write else "", f"{value} is at {first[0]}:{first[1]} and at {partition}:{offset}")


def reordered(history: History) -> Iterator[Violation]:
    """each producer's records are in the order in which it sent them"""
    sent = {write.value: write for write in history.writes}
    for partition, records in sorted(history.log().items()):
        last: dict[str, int] = {}
        for offset, value in sorted(records.items()):
            write = sent.get(value)
            if write is None:
                continue
            if write.number < last.get(write.who, -1):
                yield Violation(write.ended, write.who, f"{value} is at {partition}:{offset}, after a record that was sent later")
            last[write.who] = max(last.get(write.who, -1), write.number)


def invented(history: History) -> Iterator[Violation]:
    """every consumed record was produced"""
    # Some clients do not say where a record goes that was not acknowledged.
    sent = {write.value: write.partition for write in history.writes}
    for read in history.reads:
        for partition, offset, value in read.records:
            if sent.get(value) not in (partition, ""):
                yield Violation(read.ended, read.who, f"{value!r} at {partition}:{offset} was never produced to that partition")


def rewritten(history: History) -> Iterator[Violation]:
    """the record at an offset never changes"""
    seen: dict[tuple[str, int], str] = {}
    events = [(write.ended, write.who, [(write.partition, write.offset, write.value)]) for write in history.writes if write.offset >= 0]
    events += [(read.ended, read.who, read.records) for read in history.reads]
    for ended, who, records in sorted(events, key=lambda event: event[0]):
        for partition, offset, value in records:
            first = seen.setdefault((partition, offset), value)
            if first != value:
                yield Violation(ended, who, f"{partition}:{offset} changed from {first} to {value}")


def skipped(history: History) -> Iterator[Violation]:
    """a consumer or group that keeps reading receives every record"""
    read: dict[tuple[str, str], set[int]] = {}
    last: dict[tuple[str, str], tuple[float, int]] = {}
    for one in history.reads:
        for partition, offset, _ in one.records:
            key = one.group or one.who, partition
            read.setdefault(key, set()).add(offset)
            last[key] = max(last.get(key, (0.0, -1)), (one.ended, offset), key=lambda place: place[1])
    for (who, partition), offsets in sorted(read.items()):
        at, furthest = last[who, partition]
        for missing in sorted(offset for offset in history.log().get(partition, {}).keys() - offsets if offset < furthest):
            yield Violation(at, who, f"consumed up to {partition}:{furthest} but skipped offset {missing}")


def torn(history: History) -> Iterator[Violation]:
    """transactions are atomic, and aborted ones are invisible"""
    members: dict[tuple[str, int], set[str]] = {}
    for write in history.writes:
        if write.transaction >= 0:
            members.setdefault((write.who, write.transaction), set()).add(write.value)
    part_of = {value: key for key, values in members.items() for value in values}
    outcomes, there = history.outcomes(), {value for partition in history.log().values() for value in partition.values()}
    for read in history.reads:
        for partition, offset, value in read.records:
            if value in part_of and outcomes.get(part_of[value]) == ABORTED:
                yield Violation(read.ended, read.who, f"{value} at {partition}:{offset} belongs to an aborted transaction")
    for one in history.transactions:
        values = members.get((one.who, one.number), set())
        if one.outcome != ABORTED and values & there and values - there:
            yield Violation(one.ended, one.who, f"partial transaction: {', '.join(sorted(values & there))} present, {', '.join(sorted(values - there))} missing")


def unbalanced(history: History) -> Iterator[Violation]:
    """the total of all bank accounts is constant"""
    bank = [value for partition, records in history.log().items() if partition.startswith("bank-") for value in records.values()]
    total = sum(int(value.split()[-1]) for value in bank)
    if total:
        yield Violation(max(read.ended for read in history.reads), "final", f"the total changed from 0 to {total}")


def went_back(history: History) -> Iterator[Violation]:
    """no acknowledged offset commit is lost: a group's offsets never decrease"""
    # What is acknowledged before a question is asked has to be in its answer.
    events: list[tuple[float, int, Commit | Committed]] = [(one.ended, 0, one) for one in history.commits if one.outcome == OK]
    events += [(one.began, 1, one) for one in history.committed]
    least: dict[tuple[str, str], int] = {}
    for _, _, one in sorted(events, key=lambda event: event[:2]):
        for partition, offset in one.offsets.items():
            known = least.get((one.group, partition), -1)
            if isinstance(one, Commit):
                least[one.group, partition] = max(known, offset)
            elif offset < known:
                yield Violation(one.ended, one.group, f"committed offset {known} for {partition}, but later fetched {offset}")


def phantom_offset(history: History) -> Iterator[Violation]:
    """every fetched offset was committed with that metadata, and not in an aborted transaction"""
    commits = {(one.group, partition, offset): one
               for one in history.commits if one.metadata for partition, offset in one.offsets.items()}
    for fetch in history.committed:
        for partition, offset in fetch.offsets.items():
            if offset < 0 or partition not in fetch.metadata:
                continue
            commit, fetched = commits.get((fetch.group, partition, offset)), f"fetched offset {offset} for {partition}"
            if commit is None or commit.began > fetch.ended:
                yield Violation(fetch.ended, fetch.group, f"{fetched}, which no client had committed")
            elif commit.outcome == ABORTED:
                yield Violation(fetch.ended, fetch.group, f"{fetched}, which belongs to an aborted transaction")
            elif commit.metadata.get(partition) != fetch.metadata[partition]:
                yield Violation(fetch.ended, fetch.group, f"{fetched} with metadata that differs from the commit's")


def unanswered(history: History) -> Iterator[Violation]:
    """after healing, every record is acknowledged, and every node and client is still running"""
    for write in history.writes:
        # What belongs to a transaction is given up with it.
        if write.outcome != OK and write.transaction < 0:
            yield Violation(write.ended, write.who, f"{write.value} was never acknowledged")
    for surprise in history.surprises:
        yield Violation(surprise.ended, surprise.who, surprise.text)


CHECKERS: dict[str, Checker] = {
    checker.__name__.replace("_", " "): checker
    for checker in (lost, duplicated, reordered, invented, rewritten, skipped, torn, unbalanced, went_back, phantom_offset, unanswered)}


def check(history: History) -> dict[str, list[Violation]]:
    """What each checker has found, by its name."""
    return {name: list(checker(history)) for name, checker in CHECKERS.items()}

