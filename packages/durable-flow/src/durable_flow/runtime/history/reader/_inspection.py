"""What only flow and the console ask about a whole history."""

from collections.abc import Container, Iterator
from functools import cached_property

from durable_core import keys
from durable_core.engines.records import read_caught
from durable_core.errors import NotParsed
from durable_flow.runtime.history._cancellation import (
    HoldUp,
    failed_cleanup_steps,
    last_hold_up,
    open_hold_up,
)
from durable_flow.runtime.history._interruptions import read_interruptions
from durable_flow.runtime.history._lost_attempts import counted_steps, unsettled_starts
from durable_flow.runtime.history._order import StoredOrder
from durable_flow.runtime.history._results import call_at_work, calls_announced_by
from durable_flow.runtime.history._revivals import HAS_WAITED, noted_steps, tried_since_revival
from durable_flow.runtime.history.reader._inspected_call import InspectedCall
from durable_flow.runtime.history.reader._reader import Reader


class Inspection(Reader):
    """A reader with the details that the timeline and the console's advice need."""

    def call(self, name: str) -> InspectedCall:
        """See `Reader`."""
        return InspectedCall(self._records, name)

    # Data format 1

    @property
    def began_in_format_1(self) -> bool:
        """Whether any record was migrated from data format 1."""
        return bool(self._of_format_1)

    @property
    def ended_in_format_1(self) -> bool:
        """Whether the outcome was migrated from data format 1, which had no cancellations."""
        return keys.OUTCOME in self._of_format_1

    # What single records show

    def calls_announced_by(self, key: str) -> list[str]:
        """Returns the calls that a marker shows as made, perhaps before they have any record."""
        return calls_announced_by(self._records, key)

    def work_shown_by(self, key: str) -> Iterator[str]:
        """Yields the steps and children that a record shows to have begun."""
        if not keys.is_reserved(key):
            if key != keys.INPUT:
                yield key
        elif key.startswith(keys.BEGAN):
            yield from (attempt.step for attempt in read_interruptions(key, self._records[key]))
        elif key.startswith(keys.STARTING):
            yield from self.calls_announced_by(key)
        elif (name := call_at_work(key)) is not None:
            yield name

    def is_caught(self, key: str) -> bool:
        """Returns whether a record is an exception on which the workflow has acted."""
        return read_caught(self._records[key]) is not None

    # Steps and children

    def first_work(self, answers: Container[str]) -> dict[str, str]:
        """Returns the key of the first record of each step and child, in order.

        `answers` are the keys that clients have written.
        """
        first: dict[str, str] = {}
        for key in self._records:
            if (call := call_at_work(key)) is not None:
                first.setdefault(call, key)
            elif key not in answers and not keys.is_reserved(key):
                first.setdefault(key, key)
        first.pop(keys.INPUT, None)
        return first

    @property
    def has_begun_work(self) -> bool:
        """Whether any step or child has a record, or is about to start."""
        return any(
            call_at_work(key) is not None or key.startswith(keys.STARTING)
            if keys.is_reserved(key)
            else key != keys.INPUT
            for key in self._records
        )

    @property
    def counted_steps(self) -> set[str]:
        """The steps of which an attempt with `count_lost` has begun."""
        return counted_steps(self._records)

    @property
    def unknown_outcomes(self) -> dict[str, str]:
        """The key of the start of each `at_most_once` step whose outcome is unknown."""
        return unsettled_starts(self._records)

    @property
    def last_timeout(self) -> InspectedCall | None:
        """The call whose deadline is the last record of any call. It may be an empty read."""
        newest_first = reversed(list(self._records))
        last = next((key for key in newest_first if not keys.is_reserved(keys.call_of(key))), "")
        if not last.startswith(keys.UNTIL) or last in self._of_format_1:
            return None
        return self.call(keys.call_of(last))

    # Parallel calls

    @property
    def parallel_calls(self) -> set[str]:
        """The calls that were made beside others, whether or not they have a record."""
        return set() if self._order is None else self._order.known

    @property
    def open_parallel_calls(self) -> set[str]:
        """Those that had neither returned nor raised when the workflow last ran."""
        if self._order is None:
            return set()
        return self._order.known - {entry.event.key for entry in self._order.entries}

    @cached_property
    def _order(self) -> StoredOrder | None:
        try:
            return StoredOrder("", self._records)
        except NotParsed:  # no worker replays it either
            return None

    # The workflow's failure

    @property
    def reopened_by_retry(self) -> list[str]:
        """The calls that a retry runs again although their failures are recorded."""
        return noted_steps(self._records)

    @property
    def failed_since_retry(self) -> list[str]:
        """Those of them that have run since the last retry, so that only another runs them."""
        tried = tried_since_revival(self._records)
        return [call for call in self.reopened_by_retry if call in tried]

    @property
    def has_failure_waited(self) -> bool:
        """Whether a failure has waited for other branches."""
        return HAS_WAITED in self._records

    # Cleanups

    @property
    def hold_up(self) -> HoldUp | None:
        """What keeps a cancellation from ending."""
        return open_hold_up(self._records)

    @property
    def retried_cleanup(self) -> frozenset[str]:
        """The steps that last held up a cancellation, if a retry runs them again."""
        last = last_hold_up(self._records)
        return frozenset(last.steps if last.cause == "retried" else ())

    @property
    def failed_cleanup(self) -> list[str]:
        """The steps of cleanups that have failed the workflow, and still have no result."""
        return failed_cleanup_steps(self._records)


def is_of_cancellation(key: str) -> bool:
    """Returns whether a record is the request to cancel, or says where that has landed."""
    return key.startswith((keys.CANCEL, keys.CANCELLED))
