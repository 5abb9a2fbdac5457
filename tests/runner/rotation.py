"""Chooses the stages of `./test ci`, which has too little time for all of them.

The stages that test what has changed always run. The others take turns in the time that remains, so a
break in one of them is found by a later run, or by `./test release`.
"""

from .changes import Change
from .passes import Record
from .stage import STAGES, names

BUDGET_MINUTES = 45
# A stage may have to rebuild a package that its measured run found built.
BUILD_MINUTES = 1


class Rotation:
    def __init__(self, change: Change, hashes: dict[str, str], records: dict[str, Record]) -> None:
        self.change = change
        self.hashes = hashes
        self.records = records
        self.remembered = [name for name in names("default") if records[name].inputs == hashes[name]]
        # The default stages that have neither a valid pass nor a place in this run.
        self.waiting = [name for name in names("default") if name not in self.remembered]

    def take_required(self) -> list[str]:
        """The stages that run however long they take. A failed stage is one, or another attempt could pass without it."""
        required = [name for name in self.waiting if self.change.concerns(STAGES[name]) or self.records[name].is_failing]
        taken = self._with_needs(required)
        self._take(taken)
        return [name for name in STAGES if name in taken or STAGES[name].kind in ("static", "quick")]

    def take_next(self, minutes_used: float) -> list[str]:
        """The least recently passed stage that still fits, after those that it needs. Empty if none fits."""
        for name in sorted(self.waiting, key=self._priority):
            taken = self._with_needs([name])
            if minutes_used + sum(self._minutes(it) for it in taken) <= BUDGET_MINUTES:
                self._take(taken)
                return taken
        return []

    def _priority(self, name: str) -> tuple[float, bool, str]:
        # A new machine has no passes. The hash then varies the order from one change to the next.
        return self.records[name].passed_at, not self.change.affects(STAGES[name]), self.hashes[name]

    def _minutes(self, name: str) -> float:
        seconds = self.records[name].seconds
        return STAGES[name].minutes if seconds is None else seconds / 60 + BUILD_MINUTES

    def _with_needs(self, chosen: list[str]) -> list[str]:
        needs = {need for name in chosen for need in STAGES[name].needs}
        return [name for name in self.waiting if name in chosen or name in needs]

    def _take(self, taken: list[str]) -> None:
        self.waiting = [name for name in self.waiting if name not in taken]
