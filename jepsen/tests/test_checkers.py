"""Each checker finds the violation that was planted for it, and none in a history that keeps every promise."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from jepsen.checkers import CHECKERS, check
from jepsen.history import ABORTED, COMMITTED, UNKNOWN, Commit, Committed, History, Read, Surprise, Transaction, Write


LETTERS, ACCOUNTS = "letters-0", ("bank-0", "bank-1")


def sound() -> History:
    """Two writers by turns in one partition, a reader that commits, and the reading of everything."""
    history, log = History(), []
    for offset in range(20):
        who, number = f"writer-{offset % 2}", offset // 2
        history.add(Write(who, number, LETTERS, f"{who}.{number}", offset, offset + 0.5, offset=offset))
        log.append((LETTERS, offset, f"{who}.{number}"))
    history.add(Read("reader", 10, log[:10]))
    history.add(Commit("reader", 10.1, 10.2, {LETTERS: 10}))
    history.add(Read("reader", 21, log[10:]))
    history.add(Committed("reader", 21.1, 21.2, {LETTERS: 10}))
    # It may have been stored or not.
    history.add(Commit("reader", 21.3, 22, {LETTERS: 20}, UNKNOWN))
    history.add(Committed("reader", 22.1, 22.2, {LETTERS: 10}))
    # The last commit was aborted, so the first one still applies.
    history.add(Commit("committer", 1, 2, {"wide-0": 1, "wide-1": 1}, metadata={"wide-0": 7, "wide-1": 8}))
    history.add(Commit("committer", 3, 4, {"wide-0": 2}, ABORTED, {"wide-0": 9}))
    history.add(Committed("committer", 5, 6, {"wide-0": 1, "wide-1": 1, "wide-2": -1}, {"wide-0": 7, "wide-1": 8, "wide-2": 0}))
    # A transaction that was committed, one that was aborted, one whose end nobody was told; the last was committed.
    for number, outcome in enumerate((COMMITTED, ABORTED, UNKNOWN)):
        for account, change in zip(ACCOUNTS, (-5, 5)):
            value = f"teller.{2 * number + (change > 0)} {change:+}"
            history.add(Write("teller", 2 * number + (change > 0), account, value, 23 + number, 24 + number, offset=2 * number, transaction=number))
            if outcome != ABORTED:
                log.append((account, 2 * number, value))
        history.add(Transaction("teller", number, 23 + number, 24 + number, outcome))
    history.add(Read("final", 30, log, final=True))
    return history


def log_of(history: History) -> list[tuple[str, int, str]]:
    return history.reads[-1].records


def lose(history: History) -> None:
    """The last record, so that nobody has read beyond it."""
    del log_of(history)[19]
    del history.reads[1].records[9]


def repeat(history: History) -> None:
    log_of(history).append((LETTERS, 20, "writer-1.9"))


def swap(history: History) -> None:
    """Two records of a writer have changed places, and everybody was told so."""
    for records in (log_of(history), history.reads[0].records):
        records[2], records[4] = (LETTERS, 2, "writer-0.2"), (LETTERS, 4, "writer-0.1")
    history.writes[2], history.writes[4] = replace(history.writes[2], offset=4), replace(history.writes[4], offset=2)


def invent(history: History) -> None:
    log_of(history).append((LETTERS, 20, "nobody's"))


def rewrite(history: History) -> None:
    """A reader has seen something else there before."""
    history.reads[0].records[3] = (LETTERS, 3, "writer-1.8")


def skip(history: History) -> None:
    del history.reads[0].records[4]


def skip_the_first(history: History) -> None:
    del history.reads[0].records[0]


def read_what_was_aborted(history: History) -> None:
    history.add(Read("reader", 31, [(ACCOUNTS[0], 0, "teller.0 -5"), (ACCOUNTS[0], 2, "teller.2 -5")]))


def tear(history: History) -> None:
    """Half of a transaction; another one makes up for it in the total."""
    log_of(history)[-1] = (ACCOUNTS[1], 6, "other.0 +5")
    history.add(Write("other", 0, ACCOUNTS[1], "other.0 +5", 28, 29))


def rob(history: History) -> None:
    history.add(Write("other", 0, ACCOUNTS[1], "other.0 +5", 28, 29))
    log_of(history).append((ACCOUNTS[1], 6, "other.0 +5"))


def forget_a_commit(history: History) -> None:
    history.add(Committed("reader", 23, 23.1, {LETTERS: 9}))


def forget_all_commits(history: History) -> None:
    history.add(Committed("reader", 23, 23.1, {LETTERS: -1001}))


def lose_one_partition_of_a_commit(history: History) -> None:
    history.committed[-1].offsets["wide-1"] = -1


def fetch_an_aborted_offset(history: History) -> None:
    history.add(Committed("committer", 7, 8, {"wide-0": 2}, {"wide-0": 9}))


def fetch_an_uncommitted_offset(history: History) -> None:
    history.committed[-1].offsets["wide-2"] = 1


def corrupt_offset_metadata(history: History) -> None:
    history.committed[-1].metadata["wide-1"] = 7


def leave_unanswered(history: History) -> None:
    history.writes[5] = replace(history.writes[5], outcome=UNKNOWN, offset=-1)


def end_by_itself(history: History) -> None:
    history.add(Surprise("node-1", 5, "it ended by itself"))


PLANTED: list[tuple[str, Callable[[History], None]]] = [
    ("lost", lose), ("duplicated", repeat), ("reordered", swap), ("invented", invent), ("rewritten", rewrite), ("skipped", skip),
    ("skipped", skip_the_first), ("torn", read_what_was_aborted), ("torn", tear), ("unbalanced", rob), ("went back", forget_a_commit), ("went back", forget_all_commits), ("unanswered", leave_unanswered),
    ("unanswered", end_by_itself), ("went back", lose_one_partition_of_a_commit), ("phantom offset", fetch_an_aborted_offset),
    ("phantom offset", fetch_an_uncommitted_offset), ("phantom offset", corrupt_offset_metadata)]


def test_a_sound_history_is_sound() -> None:
    assert not any(check(sound()).values())


@pytest.mark.parametrize(("name", "plant"), PLANTED)
def test_a_planted_violation_is_found(name: str, plant: Callable[[History], None]) -> None:
    history = sound()
    plant(history)
    assert {found for found, violations in check(history).items() if violations} == {name}


def test_every_checker_has_a_planted_violation() -> None:
    assert set(CHECKERS) == {name for name, _ in PLANTED}
