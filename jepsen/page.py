"""The picture of a run: one HTML page that needs nothing else.

In: a history and what the checkers found. Out: the page's text. Each node and client has a lane, time goes to the right: how much a
client did in each moment, what was done to which node as a band, violations as red marks. All text of others is escaped.
"""

from collections import Counter
from html import escape
from math import sqrt
from typing import NamedTuple

from .checkers import CHECKERS, Violation
from .faults import COORDINATORS, NETWORK, PROCESSES
from .figures import waits
from .history import OK, Fault, History

WIDTH, LEFT, LANE = 1200, 110, 36
# Moments of a lane
STEPS = 300
# So many of one kind are written out; the history has them all.
SHOWN = 50

COLOURS = {"kill": "#c0392b", "power": "#7b241c", "pause": "#e0a030", "restart": "#7f6bb3", "full": "#8d6e4b", "clock": "#3f9d9d",
           "wipe": "#1b1b1b", "corrupt": "#d35400", "slow-syncs": "#6b8e23", **dict.fromkeys(COORDINATORS, "#c2549d"),
           **dict.fromkeys(NETWORK, "#5b6fd6")}

STYLE = """
body { font: 15px/1.5 system-ui, sans-serif; margin: 2em auto; max-width: 1240px; padding: 0 1em; color: #222; background: #fff }
svg { width: 100%; height: auto; font: 12px system-ui, sans-serif } h1 { font-size: 1.5em } h2 { font-size: 1.1em; margin-top: 2em }
.holds { color: #1e7d45 } .broken { color: #b3261e } td { padding: .1em 1em .1em 0; vertical-align: top } code { font-size: .9em }
.lane { fill: #f3f4f6 } .acks { fill: #3d7ea6 } .reads { fill: #7fb69a } .grid { stroke: #ddd } text { fill: #444 } text.label { fill: #fff }
@media (prefers-color-scheme: dark) { body { background: #16181c; color: #ddd } .lane { fill: #23262c } text { fill: #bbb } .grid { stroke: #3a3d44 }
.holds { color: #6fcf97 } .broken { color: #ff8a80 } }
"""


class Appendix(NamedTuple):
    """The results of checks that do not work on the history."""

    guarantees: dict[str, str]
    found: dict[str, list[Violation]]
    summary: list[str]
    html: str


NO_APPENDIX = Appendix({}, {}, [], "")


class Picture:
    """Lanes from top to bottom."""

    def __init__(self, seconds: float) -> None:
        self.seconds, self.lanes = max(seconds, 0.1), dict[str, int]()
        self.back: list[str] = []
        self.front: list[str] = []

    def x(self, at: float) -> float:
        return round(LEFT + (WIDTH - LEFT) * min(max(at / self.seconds, 0), 1), 1)

    def lane(self, name: str) -> int:
        """Its upper edge."""
        if name not in self.lanes:
            top = self.lanes[name] = len(self.lanes) * (LANE + 6)
            self.back.append(f'<rect class="lane" x="{LEFT}" y="{top}" width="{WIDTH - LEFT}" height="{LANE}"/>'
                             f'<text x="0" y="{top + LANE / 2 + 4}">{escape(name)}</text>')
        return self.lanes[name]

    def band(self, name: str, fault: Fault) -> None:
        """What is done to the process above, what is done around it below: both may happen at once."""
        top, left, right = self.lane(name), self.x(fault.began), self.x(fault.ended)
        top += 0 if fault.kind in PROCESSES else LANE // 2
        title = f"{fault.kind}: {fault.began:.1f} to {fault.ended:.1f} s"
        label = f'<text class="label" x="{left + 4}" y="{top + 13}">{escape(fault.kind)}</text>' if right - left > 9 * len(fault.kind) else ""
        self.front.append(f'<g><title>{escape(title)}</title><rect x="{left}" y="{top}" width="{max(2, right - left):.1f}" height="{LANE // 2}" '
                          f'fill="{COLOURS.get(fault.kind, "#888")}"/>{label}</g>')

    def amounts(self, name: str, kind: str, times: list[tuple[float, int]]) -> None:
        """How much was done when, as a row of bars: its root, so that little is seen beside much."""
        top, moments = self.lane(name), Counter[int]()
        for at, count in times:
            moments[min(int(at / self.seconds * STEPS), STEPS - 1)] += count
        most, wide = max([1, *moments.values()]), (WIDTH - LEFT) / STEPS
        bars = "".join(f"M{LEFT + moment * wide:.1f} {top + LANE}v{-max(1.5, LANE * sqrt(count / most)):.1f}h{wide:.1f}V{top + LANE}z"
                       for moment, count in sorted(moments.items()))
        self.front.append(f'<path class="{kind}" d="{bars}"/>')

    def mark(self, name: str, at: float, title: str) -> None:
        top, x = self.lane(name), self.x(at)
        self.front.append(f'<path d="M{x} {top - 3}v{LANE + 6}" stroke="#e00000" stroke-width="3"><title>{escape(title)}</title></path>')

    def grid(self, height: int) -> str:
        step = next(step for step in (1, 2, 5, 10, 30, 60, 300, 600, 3600, 10**9) if self.seconds / step <= 15)
        return "".join(f'<path class="grid" d="M{self.x(at)} 0V{height}"/><text x="{self.x(at) - 4}" y="{height + 14}">{at} s</text>'
                       for at in range(0, int(self.seconds) + 1, step))

    def svg(self) -> str:
        height = len(self.lanes) * (LANE + 6)
        return f'<svg viewBox="0 -4 {WIDTH + 30} {height + 24}" role="img">{"".join(self.back)}{self.grid(height)}{"".join(self.front)}</svg>'


def duration(history: History) -> float:
    return max(max((one.ended for one in kind), default=1.0) for kind in (history.writes, history.reads, history.faults, history.surprises))


def draw(history: History, found: dict[str, list[Violation]]) -> str:
    picture = Picture(duration(history))
    for number in sorted({number for fault in history.faults for number in fault.nodes}):
        picture.lane(f"node-{number}")
    for fault in history.faults:
        for number in fault.nodes:
            picture.band(f"node-{number}", fault)
    for who in sorted({write.who for write in history.writes}):
        picture.amounts(who, "acks", [(write.ended, 1) for write in history.writes if write.who == who and write.outcome == OK])
    for who in sorted({read.who for read in history.reads}, key=lambda who: (who == "final", who)):
        picture.amounts(who, "reads", [(read.ended, len(read.records)) for read in history.reads if read.who == who])
    for name, violations in found.items():
        for violation in violations[:SHOWN]:
            picture.mark(violation.who or "history", violation.at, f"{name}: {violation.text}")
    return picture.svg()


def page(title: str, history: History, found: dict[str, list[Violation]], appendix: Appendix = NO_APPENDIX) -> str:
    timeline = draw(history, found)
    found = found | appendix.found
    guarantees = {name: checker.__doc__ or "" for name, checker in CHECKERS.items()} | appendix.guarantees
    summary = "<br>".join(map(escape, [waits(history), *appendix.summary]))
    count = sum(map(len, found.values()))
    verdict = f'<span class="broken">{count} violations</span>' if count else '<span class="holds">all checks passed</span>'
    kinds = dict.fromkeys(fault.kind for fault in history.faults)
    legend = " ".join(f'<span style="color:{COLOURS.get(kind, "#888")}">■</span> {escape(kind)}' for kind in kinds)
    rows = "".join(f"<tr><td>{'✗' if found[name] else '✓'}</td><td>{escape(name)}</td><td>{escape(guarantee)}</td>"
                   f"<td>{len(found[name]) or ''}</td></tr>" for name, guarantee in guarantees.items() if name in found)
    told = "".join(
        f"<h2>{escape(name)}: {len(violations)}</h2><ul>" + "".join(
            f"<li>{violation.at:.2f} s, {escape(violation.who)}: {escape(violation.text)}</li>" for violation in violations[:SHOWN]
        ) + "</ul>" for name, violations in found.items() if violations)
    return (f'<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">'
            f"<title>{escape(title)}</title><style>{STYLE}</style><h1>{escape(title)}: {verdict}</h1>{timeline}"
            f'<p>{legend} <span style="color:#3d7ea6">■</span> acknowledged <span style="color:#7fb69a">■</span> read</p><p>{summary}</p>'
            f"<table>{rows}</table>{appendix.html}{told}</html>\n")
