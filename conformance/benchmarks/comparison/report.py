"""The figures of all rounds as a Markdown table, and as a chart."""

from collections.abc import Mapping, Sequence
from html import escape
from statistics import median

from conformance.benchmarks.comparison.workloads import WORKLOADS, Workload
from conformance.benchmarks.tables import format_number, format_rounds, format_table

# by system and by the title of a workload, one figure for each round
type Figures = Mapping[str, Mapping[str, Sequence[float]]]

_CHARTED = (WORKLOADS[4], WORKLOADS[0])
_WIDTH, _LABELS, _BARS, _ROW = 720, 220, 410, 24  # pixels
_STYLE = "text{font:13px sans-serif;fill:#1f2328} .title{font-weight:bold}"


def _unit(workload: Workload) -> str:
    return "per second" if workload.is_rate else "ms"


def table(figures: Figures) -> str:
    """Returns the median of each figure, with the lowest and the highest round."""
    header = ["", *(f"{workload.title}, {_unit(workload)}" for workload in WORKLOADS)]
    rows = [
        [system, *(format_rounds(by_workload[workload.title]) for workload in WORKLOADS)]
        for system, by_workload in figures.items()
    ]
    return format_table(header, rows)


def chart(figures: Figures) -> str:
    """Returns an SVG image with one bar for each system, for throughput and for latency."""
    parts = list[str]()
    y = 0
    for workload in _CHARTED:
        y += _ROW + 6
        better = "more" if workload.is_rate else "less"
        title = f"{workload.title.capitalize()}, {_unit(workload)} ({better} is better)"
        parts.append(f'<text class="title" x="10" y="{y}">{escape(title)}</text>')
        medians = {system: median(rounds[workload.title]) for system, rounds in figures.items()}
        for system in sorted(medians, key=medians.__getitem__, reverse=workload.is_rate):
            y += _ROW
            parts += _bar(system, medians[system], max(medians.values()), y)
        y += 8
    size = f'viewBox="0 0 {_WIDTH} {y + 8}" width="{_WIDTH}"'
    background = '<rect width="100%" height="100%" fill="#fff"/>'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size}><style>{_STYLE}</style>{background}'
    return "\n".join([head, *parts, "</svg>\n"])


def _bar(system: str, value: float, longest: float, y: int) -> list[str]:
    width = max(round(_BARS * value / longest), 1)
    colour = "#0969da" if system.startswith("durable") else "#8c959f"
    return [
        f'<text x="{_LABELS - 8}" y="{y}" text-anchor="end">{escape(system)}</text>',
        f'<rect x="{_LABELS}" y="{y - 13}" width="{width}" height="17" fill="{colour}"/>',
        f'<text x="{_LABELS + width + 6}" y="{y}">{format_number(value)}</text>',
    ]
