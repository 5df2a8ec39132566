"""The figures of several rounds in a Markdown table."""

from collections.abc import Sequence
from statistics import median


def format_number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def format_rounds(rounds: Sequence[float]) -> str:
    """Returns the median, with the lowest and the highest round."""
    if not rounds:
        return ""
    middle, lowest, highest = map(format_number, (median(rounds), min(rounds), max(rounds)))
    return middle if len(rounds) == 1 else f"{middle} ({lowest} to {highest})"


def format_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [header, ["---"] * len(header), *rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
