"""`./test search` looks for new failures until its time is used up. Unlike a stage, it need not pass.

Its results are in .cache/search/SEED: summary.md, and a folder for each round that has failed.
"""

import dataclasses
import math
import secrets
import shutil
import time
from pathlib import Path

from .commands import Failed, output_of
from .paths import CACHE
from .searches import SEARCHES, SEEDS_PER_ROUND, Outcome, Round, Search


@dataclasses.dataclass
class Tally:
    rounds: int = 0
    runs: int = 0
    seconds: float = 0
    failures: list[str] = dataclasses.field(default_factory=list)


class Campaign:
    def __init__(self, searches: dict[str, Search], first_seed: int, folder: Path) -> None:
        self.searches = searches
        self.next_seed = first_seed
        self.folder = folder
        self.commit = output_of("git", "describe", "--always", "--dirty", "--abbrev=12").strip()
        self.tallies = {name: Tally() for name in searches}
        self.built: set[str] = set()
        self.unbuildable: set[str] = set()

    def run(self, seconds: float) -> None:
        self.folder.mkdir(parents=True)
        while name := self._choose(seconds):
            if self._build(name):
                shortest, longest = self.searches[name].seconds
                available = min(self._remaining(seconds), self._allowance(name, seconds))
                self._run_round(name, max(shortest, min(longest, available)))
            # An interrupted search must not lose its results.
            (self.folder / "summary.md").write_text(self.summary())

    def _remaining(self, seconds: float) -> float:
        return seconds - sum(it.seconds for it in self.tallies.values())

    def _allowance(self, name: str, seconds: float) -> float:
        """The time that a kind gets of the whole search."""
        return seconds * self.searches[name].share / sum(it.share for it in self.searches.values())

    def _choose(self, seconds: float) -> str | None:
        """The kind that has had the least of its share, among those whose shortest round fits."""
        def fits(name: str) -> bool:
            shortest = self.searches[name].seconds[0]
            # Another kind's overrun must not cost this one its only round.
            has_time = shortest <= self._remaining(seconds) or not self.tallies[name].rounds
            return has_time and shortest <= self._allowance(name, seconds)

        candidates = [name for name in self.searches if name not in self.unbuildable and fits(name)]
        return min(candidates, key=lambda name: self.tallies[name].seconds / self.searches[name].share, default=None)

    def _build(self, name: str) -> bool:
        if name not in self.built:
            try:
                self.searches[name].build()
            except (Failed, FileNotFoundError) as error:
                self.tallies[name].failures.append(f"cannot start: {error}")
                self.unbuildable.add(name)
                return False
            self.built.add(name)
        return True

    def _run_round(self, name: str, seconds: float) -> None:
        tally = self.tallies[name]
        round = Round(tally.rounds, self.next_seed, int(seconds), self.folder / f"{name}-{self.next_seed}")
        self.next_seed += SEEDS_PER_ROUND
        round.folder.mkdir()
        print(f"\n=== {name}: {round.seconds} s from seed {round.seed}", flush=True)
        start = time.monotonic()
        try:
            outcome = self.searches[name].run(round)
        except Failed as error:
            (round.folder / "output.log").write_text(error.output)
            outcome = Outcome(1, (f"seed {round.seed}: {error}",))
        elapsed = time.monotonic() - start
        tally.rounds += 1
        tally.runs += outcome.runs
        # A kind that fails immediately would otherwise fill the disk with rounds.
        tally.seconds += max(elapsed, round.seconds) if outcome.failures else elapsed
        tally.failures += [f"{failure} (see {round.folder.name}/)" for failure in outcome.failures]
        if not outcome.failures:
            shutil.rmtree(round.folder)

    def advice(self) -> str:
        seconds = max(it.seconds[0] / self._allowance(name, 1) for name, it in self.searches.items())
        return f"Every kind gets a round with --minutes {math.ceil(round(seconds) / 60)}."

    def summary(self) -> str:
        lines = [f"# Search at {self.commit}", "", "| Kind | Minutes | Runs | Failures |", "|---|---:|---:|---:|"]
        lines += [f"| {name} | {it.seconds / 60:.1f} | {it.runs} | {len(it.failures)} |" for name, it in self.tallies.items()]
        lines.append("")
        lines += [f"- {name}: {' '.join(failure.split())}" for name, it in self.tallies.items() for failure in it.failures]
        if omitted := [name for name, it in self.tallies.items() if not it.rounds and not it.failures]:
            lines += ["", f"Too little time for: {', '.join(omitted)}. {self.advice()}"]
        return "\n".join(lines) + "\n"


def search(names: list[str], minutes: float) -> bool:
    """Returns whether it has found no failure."""
    first_seed = secrets.randbelow(10**9) * SEEDS_PER_ROUND
    folder = CACHE / "search" / str(first_seed)
    campaign = Campaign({name: SEARCHES[name] for name in names or SEARCHES}, first_seed, folder)
    campaign.run(minutes * 60)
    if not any(it.rounds or it.failures for it in campaign.tallies.values()):
        folder.rmdir()
        raise Failed(f"no round fits. {campaign.advice()}")
    print(f"\n{campaign.summary()}\nThe results are in {folder}.", flush=True)
    return not any(it.failures for it in campaign.tallies.values())
