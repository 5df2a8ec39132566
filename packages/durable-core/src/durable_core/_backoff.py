"""Every waiting time of the engine: how long until what failed is tried again."""

import random
from dataclasses import dataclass
from datetime import timedelta

from durable_core._failure_report import is_marked_final, leaves
from durable_core.keys import check_duration, check_limit

_SECOND = timedelta(seconds=1)

SOON = _SECOND
"""How soon a workflow is due again after this worker lost it, or could not run it."""


@dataclass(frozen=True, slots=True)
class Retry:
    """When a failed attempt is tried again: after `first`, then after twice as long each time, up
    to `most`.

    Each wait is shortened at random by up to half, so that what failed together is not tried again
    together. If the exception has an attribute `retry_after`, the wait lasts at least that many
    seconds, but never longer than `most`. An exception whose attribute `durable_final` is `True` is
    not retried.

    After `attempts` failures in a row a step has failed for good, and a worker gives the workflow
    up. The worker begins its count again after a pass that recorded anything new.

    Raises: `ValueError` for durations of zero or less, for `first` above `most`, and for fewer
    attempts than one.
    """

    first: timedelta = _SECOND
    most: timedelta = timedelta(minutes=10)
    attempts: int = 20

    def __post_init__(self) -> None:
        check_duration(self.first, "the first delay")
        check_duration(self.most, "the longest delay")
        if self.first > self.most:
            raise ValueError(f"the first delay is {self.first}, and the longest one {self.most}")
        check_limit(self.attempts, "attempts")

    def again_in(self, failures: int, error: BaseException | None = None) -> timedelta | None:
        """Returns when to try again after so many failures in a row, or `None`: not any more."""
        if failures >= self.attempts or (error is not None and is_marked_final(error)):
            return None
        asked = 0 if error is None else _retry_after(error)
        if not asked:
            return self.delay(failures)
        return max(
            self.delay(failures),
            timedelta(seconds=min(asked * random.uniform(1, 1.5), self.most.total_seconds())),
        )

    def delay(self, failures: int) -> timedelta:
        """Returns how long to wait after so many failures in a row."""
        doubled = 2 ** min(failures - 1, 64)
        longest = self.first * doubled if self.first < self.most / doubled else self.most
        return max(longest * random.uniform(0.5, 1), timedelta.resolution)


def _retry_after(error: BaseException) -> float:
    """Returns the longest wait in seconds that an exception asks for, or one in its group; 0 if
    none does.
    """
    asked = [getattr(one, "retry_after", None) for one in (error, *leaves(error))]
    return max(
        (seconds for seconds in asked if isinstance(seconds, int | float) and seconds > 0),
        default=0,
    )


def while_function_is_missing(met_for: float) -> timedelta:
    """Returns how long to postpone a workflow that has no body here.

    This worker first saw it `met_for` seconds ago.

    The delay is short at first, so that a worker that has the body gets the workflow within a few
    tries. It does not grow with the number of workflows: a deploy that takes seconds delays each of
    them by seconds only.
    """
    return min(max(met_for, 0.25), 60.0) * random.uniform(0.5, 1) * _SECOND


def while_store_is_away(lease: timedelta) -> Retry:
    """Returns how often to ask a store that does not answer: several times a lease, so that a short
    outage costs no workflow.
    """
    most = min(2 * _SECOND, lease / 6)
    return Retry(first=min(_SECOND / 10, most), most=most)
