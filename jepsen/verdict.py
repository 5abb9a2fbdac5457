"""What is made of a history, whoever has written it: what the checkers find, as a page and as text.

In: a history. Out: a page on disk, and lines for people.
"""

from dataclasses import dataclass
from pathlib import Path

from .checkers import Violation, check
from .figures import waits
from .history import OK, History
from .page import NO_APPENDIX, Appendix, page

# So many violations of one kind are told; the page has more.
SHOWN = 5


@dataclass(slots=True)
class Verdict:
    """What a run was, and what is wrong with it: the violations of each checker."""

    history: History
    found: dict[str, list[Violation]]
    page: Path
    summary: list[str]

    @property
    def holds(self) -> bool:
        return not any(self.found.values())

    def __str__(self) -> str:
        history = self.history
        lines = [f"{len(history.writes)} records produced, {sum(len(read.records) for read in history.reads)} consumed, "
                 f"{sum(commit.outcome == OK for commit in history.commits)} offset commits, {len(history.faults)} faults",
                 waits(history), *self.summary]
        for name, violations in self.found.items():
            lines.append(f"  {name:<15} {len(violations) or 'ok'}")
            lines += [f"      {one.at:.2f} s, {one.who}: {one.text}" for one in violations[:SHOWN]]
        return "\n".join([*lines, "", f"{'all checks passed' if self.holds else 'FAILED'}: {self.page}"])


def judge(title: str, history: History, file: Path, without: tuple[str, ...] = (), appendix: Appendix = NO_APPENDIX) -> Verdict:
    """Writes the page to `file`. `without`: checkers that cannot judge this history."""
    found = {name: violations for name, violations in check(history).items() if name not in without}
    file.write_text(page(title, history, found, appendix), encoding="utf-8")
    return Verdict(history, found | appendix.found, file, appendix.summary)
