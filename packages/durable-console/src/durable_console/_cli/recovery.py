"""Prints what `_service.recovery` has decided."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict

import click

from durable_console._service.recovery.advice import Recovery
from durable_console._service.recovery.cautions import Caution
from durable_console._service.text.formatting import count, grouped, one_line

_MOST_SHOWN = 10  # cautions, and actions of one kind
_PROGRESS_INTERVAL = 2.0  # seconds


def warn(*texts: str) -> None:
    """Prints each text that is not empty as a line on stderr."""
    for text in filter(None, texts):
        click.echo(one_line(text), err=True)


def caution_lines(cautions: Sequence[Caution]) -> list[str]:
    """Returns the first cautions of each kind, and how many others there are."""
    seen = Counter[str]()
    lines: list[str] = []
    for caution in cautions:
        seen[caution.kind] += 1
        if seen[caution.kind] <= _MOST_SHOWN:
            lines.append(caution.said)
    if others := len(cautions) - len(lines):
        lines.append(f"`durable show --json` has {count(others, 'more caution')}.")
    return lines


def advice_lines(recovery: Recovery) -> list[str]:
    """Returns the cautions, and then what a person can do."""
    lines = caution_lines(recovery.cautions)
    if recovery.futility:
        lines.append(recovery.futility)
    if parent := recovery.parent_to_retry:
        lines.append(f"Its parent {parent} stays failed until you retry it, which covers this one.")
    seen = Counter[str]()
    for action in recovery.actions:
        seen[action.kind] += 1
        if seen[action.kind] <= _MOST_SHOWN:
            lines.append(f"  {action}")
            lines += [f"    {action.effect}"] if action.effect else []
    return lines


def print_advice(recovery: Recovery) -> None:
    """Prints the advice as a paragraph, if there is any."""
    if lines := advice_lines(recovery):
        click.echo("\n".join(["", *map(one_line, lines)]))


def recovery_fields(recovery: Recovery) -> dict[str, object]:
    """Returns the advice as `--json` has it."""
    fields = asdict(recovery)
    del fields["hold_up"]  # the actions have its steps
    return {"recovery": fields}


class SlowProgress:
    """Prints how far some work is, but only if it takes long."""

    def __init__(self, verb: str, total: int) -> None:
        self._verb = verb
        self._total = total
        self._done = 0
        self._printed_at = time.monotonic()

    def __call__(self, done: int) -> None:
        """Counts a part of the work."""
        self._done += done
        if time.monotonic() - self._printed_at >= _PROGRESS_INTERVAL:
            self._printed_at = time.monotonic()
            warn(f"{self._verb} {grouped(self._done)} of {grouped(self._total)}")
