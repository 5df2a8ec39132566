"""What only flow and the console ask about a whole history."""

from collections.abc import Container, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cached_property

from durable_core import keys
from durable_core.engines.records import History, read_caught
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.runtime.history._cancellation import (
    HoldUp,
    failed_cleanup_steps,
    last_hold_up,
    open_hold_up,
)
from durable_flow.runtime.history._children import has_left_child, started_by
from durable_flow.runtime.history._context import begins_by_message, context_of
from durable_flow.runtime.history._deadlines import current_deadline
from durable_flow.runtime.history._interruptions import Interrupted, read_interruptions
from durable_flow.runtime.history._lost_attempts import counted_steps, unsettled_starts
from durable_flow.runtime.history._order import StoredOrder
from durable_flow.runtime.history._records import (
    FOR_ENGINE,
    most_lapses,
    noted_losses,
    unnoted_losses,
)
from durable_flow.runtime.history._refusals import Refusal, standing_refusal
from durable_flow.runtime.history._results import call_at_work, calls_announced_by
from durable_flow.runtime.history._revivals import (
    HAS_WAITED,
    NEEDS_REVIVE,
    noted_steps,
    tried_since_revival,
)
from durable_flow.runtime.history._versions import version_by_records
from durable_flow.runtime.history.reader._inspected_call import InspectedCall
from durable_flow.runtime.history.reader._inspected_cancellation import InspectedCancellation
from durable_flow.runtime.history.reader._reader import Reader
from durable_flow.runtime.history.signals import Signal, signals_in
from durable_flow.runtime.history.signals import _untaken_signals as untaken_signals  # pyright: ignore[reportPrivateUsage]


class Inspection(Reader):
    """A reader with the details that the timeline and the console's advice need."""

    def call(self, name: str) -> InspectedCall:
        """Returns what is recorded about a call, with more details than `Reader.call` has."""
        return InspectedCall(self._records, name)

    @property
    def cancellation(self) -> InspectedCancellation:
        """The workflow's cancellation, with more details than `Reader.cancellation` has."""
        return InspectedCancellation(self._records)

    def refuse_later_release(self, workflow: str, action: str) -> None:
        """Raises `Misconfigured` if the history `is_of_later_release`. `action` is a verb."""
        if self.is_of_later_release:
            raise Misconfigured(
                f"workflow {workflow!r} was written by a later release of durable: upgrade this "
                f"installation to {action} it"
            )

    # The start

    @property
    def version(self) -> int | None:
        """The version of the workflow function, or `None` if no record shows one."""
        return version_by_records(self._records)

    @property
    def delayed_by_message(self) -> datetime | None:
        """When the run begins, if the message that has started it decides that."""
        return begins_by_message(self._records, signals_in(self._records))

    def deadline(self, started: datetime) -> datetime | None:
        """Returns when the workflow is cancelled, given the time of its start."""
        return current_deadline(self._records, started)

    def context(self, workflow: str) -> Mapping[str, object]:
        """Returns the context that the run was started with."""
        return context_of(workflow, self._records, signals_in(self._records))

    # Signals

    @property
    def signals(self) -> list[Signal]:
        """The signals for the workflow's waits, oldest first."""
        return [signal for signal in signals_in(self._records) if signal.key not in FOR_ENGINE]

    @property
    def late_signals(self) -> list[Signal]:
        """The signals that arrived after their wait had ended, and that no later wait has taken."""
        _, late = untaken_signals(self._records, self._records)
        return late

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
            yield from (attempt.step for attempt in self.interruptions_in(key))
        elif key.startswith(keys.STARTING):
            yield from self.calls_announced_by(key)
        elif (name := call_at_work(key)) is not None:
            yield name

    def interruptions_in(self, key: str) -> Sequence[Interrupted]:
        """Returns the interrupted attempts in a record, or an empty list for any other record."""
        return read_interruptions(key, self._records[key])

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
    def started_children(self) -> dict[str, str]:
        """The id of each child by its call, also if a crash has interrupted the start."""
        return started_by(self._records)

    def has_left_child(self, child: History) -> bool:
        """Returns whether the run that started a child has finished, or has continued as new."""
        return has_left_child(self._records, child)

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
        """The parallel calls that had neither returned nor raised when the workflow last ran."""
        if self._order is None:
            return set()
        return self._order.known - {entry.event.key for entry in self._order.entries}

    @cached_property
    def _order(self) -> StoredOrder | None:
        try:
            return StoredOrder("", self._records)
        except NotParsed:  # a worker cannot replay such an order either
            return None

    # Lost workers

    @property
    def most_lapses(self) -> int:
        """The longest series of lease expiries that a crash count has noted."""
        return most_lapses(self._records)

    @property
    def noted_losses(self) -> dict[str, int]:
        """How many lost workers each marker was the first to note, by the marker's key."""
        return noted_losses(self._records)

    def unnoted_losses(self, lapses: int) -> int:
        """Returns how many of a delivery's lease expiries no marker has noted yet."""
        return unnoted_losses(self._records, lapses)

    # The workflow's failure

    @property
    def refusal(self) -> Refusal | None:
        """Why a plain retry must not repeat the last permanent failure, if that is so."""
        return standing_refusal(self._records)

    @property
    def needs_revive(self) -> bool:
        """Whether the workflow has ever failed with a call that only `revive` runs again."""
        return NEEDS_REVIVE in self._records

    @property
    def reopened_by_retry(self) -> list[str]:
        """The calls that a retry runs again although their failures are recorded."""
        return noted_steps(self._records)

    @property
    def failed_since_retry(self) -> list[str]:
        """The calls in `reopened_by_retry` that ran since the last retry, and so need another."""
        tried = tried_since_revival(self._records)
        return [call for call in self.reopened_by_retry if call in tried]

    @property
    def has_failure_waited(self) -> bool:
        """Whether a call's failure has ever waited for the workflow's other branches."""
        return HAS_WAITED in self._records

    # Cleanups

    @property
    def hold_up(self) -> HoldUp | None:
        """The steps that keep a cancelled workflow from ending, if there are any."""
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
    """Returns whether a key is the request to cancel, or names the call that raises `Cancelled`."""
    return key.startswith((keys.CANCEL, keys.CANCELLED))
