"""Time on a line of 100 percent, with the long waits folded: 0.2 s of work and three days of
waiting fit one picture.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from durable_console._service.timeline import Story

_NONE = timedelta(0)
_SHORTEST = timedelta(milliseconds=500)  # a shorter pause is not worth a fold
_FOLD, _ALL_FOLDS = 11.0, 55.0  # percent of the width: of one fold, and of all of them together
_LABEL = 5.0  # percent that half a label needs
_STEPS = [
    timedelta(seconds=seconds)
    for seconds in (
        0.001,
        0.002,
        0.005,
        0.01,
        0.02,
        0.05,
        0.1,
        0.2,
        0.5,
        1,
        2,
        5,
        10,
        15,
        30,
        60,
        120,
        300,
        600,
        900,
        1_800,
    )
] + [timedelta(hours=hours) for hours in (1, 2, 4, 12, 24)]


@dataclass(frozen=True, slots=True)
class Piece:
    """A stretch of time, and where it lies on the line."""

    began: datetime
    ended: datetime
    left: float
    right: float
    folded: bool

    @property
    def duration(self) -> timedelta:
        """How much time it stands for."""
        return self.ended - self.began


class Axis:
    """Places moments on a line.

    `now` is the moment marked as the present, or `None` if the workflow has ended.
    """

    def __init__(self, told: Story, now: datetime, *, has_ended: bool) -> None:
        self.now: datetime | None = None if has_ended else now
        spans = sorted(_spans(told, now, has_ended=has_ended)) or [(now, now)]
        stretches = _stretches(spans, max(_busy(spans) * 0.9, _SHORTEST))
        dues = [
            row.due
            for row in told.rows
            if row.ended is None and row.due is not None and row.due > now
        ]
        if dues and not has_ended:
            stretches.append((now, max(dues), True))
        self.pieces: tuple[Piece, ...] = tuple(_placed(stretches))

    def __repr__(self) -> str:
        return f"<Axis of {len(self.pieces)} pieces>"

    def at(self, moment: datetime) -> float:
        """Returns the place of a moment, in percent."""
        for piece in self.pieces:
            if moment <= piece.ended or piece is self.pieces[-1]:
                if not piece.duration:
                    return piece.left
                share = min(max((moment - piece.began) / piece.duration, 0.0), 1.0)
                return round(piece.left + (piece.right - piece.left) * share, 2)
        raise AssertionError("a line has at least one piece")

    def ticks(self) -> Iterator[tuple[float, timedelta]]:
        """Yields places at round distances from the beginning of each piece."""
        for piece in self.pieces:
            if piece.folded or not piece.duration:
                continue
            most = max(1, int((piece.right - piece.left) / 11))
            step = next(
                (step for step in _STEPS if step >= piece.duration / most),
                timedelta(days=piece.duration // timedelta(days=1) + 1),
            )
            for number in range(1, int(piece.duration / step) + 1):
                place = self.at(piece.began + number * step)
                if piece.left + _LABEL < place < piece.right - _LABEL:
                    yield place, number * step


def _spans(told: Story, now: datetime, *, has_ended: bool) -> Iterator[tuple[datetime, datetime]]:
    """Yields when something happened: waiting is what lies in between."""
    for seen in told.passes:
        yield seen.began, seen.ended
    for row in told.rows:
        for attempt in row.attempts:
            yield attempt.began, attempt.ended
        if row.kind == "work" and row.began is not None:
            yield row.began, now
        elif row.ended is not None and row.ended <= now:
            yield (row.began if row.kind == "step" and row.began else row.ended), row.ended
    if told.input is not None:
        yield told.input.at, told.input.at
    if not has_ended:
        yield now, now


def _busy(spans: Sequence[tuple[datetime, datetime]]) -> timedelta:
    """Returns how much time the spans cover, counting nothing twice."""
    total, last = _NONE, spans[0][0]
    for began, ended in spans:
        total += max(_NONE, ended - max(began, last))
        last = max(last, ended)
    return total


def _stretches(
    spans: Sequence[tuple[datetime, datetime]], longest: timedelta
) -> list[tuple[datetime, datetime, bool]]:
    """Joins spans that lie close together, and puts a fold where a pause is longer."""
    found: list[tuple[datetime, datetime, bool]] = []
    began, ended = spans[0]
    for start, end in spans[1:]:
        if start - ended > longest:
            found += [(began, ended, False), (ended, start, True)]
            began, ended = start, end
        ended = max(ended, end)
    return [*found, (began, ended, False)]


def _placed(stretches: Sequence[tuple[datetime, datetime, bool]]) -> Iterator[Piece]:
    folds = sum(folded for *_, folded in stretches)
    fold = min(_FOLD, _ALL_FOLDS / folds) if folds else 0.0
    lengths = [(ended - began).total_seconds() for began, ended, folded in stretches if not folded]
    least = max(sum(lengths) * 0.03, 1e-6)  # so that a lone instant has room as well
    whole = sum(max(length, least) for length in lengths)
    left = 0.0
    for began, ended, folded in stretches:
        width = (
            fold
            if folded
            else max((ended - began).total_seconds(), least) / whole * (100 - fold * folds)
        )
        yield Piece(began, ended, round(left, 4), round(left + width, 4), folded)
        left += width
