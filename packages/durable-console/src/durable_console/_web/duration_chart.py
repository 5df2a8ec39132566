"""The chart of a name's runs: a bar for each, whose height is its duration."""

from collections.abc import Sequence
from datetime import timedelta
from itertools import count
from typing import NamedTuple

from durable_console._service.run_history.run_details import Run
from durable_console._service.text.formatting import length

_LEAST_PLACES = 30  # so that few runs do not make wide bars
_LEAST_HEIGHT = 2.0  # percent
_ROUND_SECONDS = (
    *(0.002, 0.004, 0.01, 0.02, 0.04, 0.08, 0.2, 0.4, 1, 2, 4, 10, 20, 40),
    *(60 * minutes for minutes in (1, 2, 4, 10, 20, 40)),
    *(3_600 * hours for hours in (1, 2, 4, 8, 12, 24)),
)
_DAY = 86_400


class RunBar(NamedTuple):
    """The bar of a run, in percent of the chart."""

    run: Run
    x: float
    width: float
    height: float

    @property
    def y(self) -> float:
        """Its upper edge."""
        return round(100 - self.height, 1)

    @property
    def label(self) -> str:
        """How its run ended, and how long it took."""
        took = self.run.took
        return self.run.state if took is None else f"{self.run.state}, {length(took)}"


class DurationChart(NamedTuple):
    """The bars from the first run to the last, and the duration at the top of the scale."""

    bars: Sequence[RunBar]
    top: timedelta

    @property
    def middle(self) -> timedelta:
        """The duration at half the height."""
        return self.top / 2


def duration_chart(latest_first: Sequence[Run]) -> DurationChart:
    """Draws some ended runs."""
    seconds = [(run.took or timedelta(0)).total_seconds() for run in latest_first]
    top = _round_up(max(seconds, default=0))
    place = 100 / max(len(seconds), _LEAST_PLACES)
    step = 100 if len(seconds) < 2 else (100 - place) / (len(seconds) - 1)
    bars: list[RunBar] = []
    for rank, (run, took) in enumerate(zip(latest_first, seconds, strict=True)):
        x = 100 - place - rank * step
        height = max(_LEAST_HEIGHT, took / top * 100)
        bars.append(RunBar(run, round(x, 2), round(place * 0.7, 2), round(height, 1)))
    return DurationChart(bars[::-1], timedelta(seconds=top))


def _round_up(seconds: float) -> float:
    """Returns a round duration whose half is round too."""
    if seconds <= _DAY:
        return next(top for top in _ROUND_SECONDS if seconds <= top)
    return next(top for top in count(2 * _DAY, 2 * _DAY) if seconds <= top)
