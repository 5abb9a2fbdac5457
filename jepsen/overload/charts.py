"""Plots throughput, latency and memory as inline SVG, on the time axis of the run's page."""

from collections.abc import Callable, Mapping, Sequence
from html import escape
from math import ceil

from ..history import Fault
from ..page import COLOURS, LEFT, STEPS, WIDTH, Picture
from .monitor import Sample
from .results import Traffic
from .topics import MIB

HEIGHT = 160
LINE_COLOURS = ("#3d7ea6", "#d9822b", "#4c9f70", "#c0392b")

Line = list[tuple[float, float]]


def charts(traffic: Mapping[str, Traffic], memory: Mapping[str, list[Sample]], faults: list[Fault], seconds: float) -> str:
    step = ceil(seconds / STEPS)
    windows = [range(start, start + step) for start in range(0, int(seconds) - step + 1, step)]

    def by_topic(value: Callable[[Traffic, range], float | None]) -> dict[str, Line]:
        return {name: [(window.start, y) for window in windows if (y := value(topic, window)) is not None] for name, topic in traffic.items()}

    def by_node(value: Callable[[Sample], float]) -> dict[str, Line]:
        return {name: [(it.at, value(it) / MIB) for it in samples] for name, samples in memory.items()}

    plots = {
        "Acknowledged, MiB/s": by_topic(lambda it, window: sum(it.acknowledged_bytes[at] for at in window) / step / MIB),
        "Consumed and verified, MiB/s": by_topic(lambda it, window: sum(it.verified_bytes[at] for at in window) / step / MIB),
        "Produce latency, 99th percentile, seconds": by_topic(
            lambda it, window: percentile([took for at in window for took in it.latency_seconds.get(at, ())], 0.99)),
        "Anonymous resident memory, MiB": {
            **by_node(lambda it: it.resident_bytes), "bound": max(by_node(lambda it: it.bound_bytes).values(), key=len)},
        "Memory in pools, MiB": by_node(lambda it: it.pooled_bytes),
    }
    return "".join(chart(title, lines, faults, Picture(seconds)) for title, lines in plots.items())


def percentile(values: Sequence[float], fraction: float) -> float | None:
    return sorted(values)[int(len(values) * fraction)] if values else None


def chart(title: str, lines: Mapping[str, Line], faults: list[Fault], axis: Picture) -> str:
    top = max((y for line in lines.values() for _, y in line), default=0) or 1
    parts = [f'<rect x="{axis.x(it.began)}" width="{axis.x(it.ended) - axis.x(it.began):.1f}" height="{HEIGHT}" opacity=".15" '
             f'fill="{COLOURS[it.kind]}"><title>{escape(it.kind)}: node {it.nodes[0]}</title></rect>' for it in faults]
    parts.append(axis.grid(HEIGHT))
    for fraction in (0, 0.5, 1):
        y = HEIGHT * (1 - fraction)
        parts.append(f'<path class="grid" d="M{LEFT} {y}H{WIDTH}"/><text x="{LEFT - 8}" y="{y + 4}" text-anchor="end">{top * fraction:.1f}</text>')
    legend = []
    for (name, line), colour in zip(lines.items(), LINE_COLOURS):
        points = " ".join(f"{axis.x(at)},{HEIGHT * (1 - y / top):.1f}" for at, y in line)
        parts.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="1.5"/>')
        legend.append(f'<span style="color:{colour}">■</span> {escape(name)}')
    return (f'<h2>{escape(title)}</h2><p>{" ".join(legend)}</p>'
            f'<svg viewBox="0 -8 {WIDTH + 30} {HEIGHT + 28}" role="img" aria-label="{escape(title)}">{"".join(parts)}</svg>')
