"""What only flow and the console ask about a call: its attempts in detail, and its retry."""

from collections.abc import Iterator
from typing import NamedTuple

from durable_core import keys
from durable_core.engines.failures import Details
from durable_core.engines.records import (
    Attempt,
    attempt_count,
    attempt_key,
    attempt_keys,
    details_in,
    failure_key,
    next_attempt_key,
    read_attempt,
    read_caught,
)
from durable_flow.runtime.history._children import (
    child_end_key,
    child_failure_kind,
    start_request_key,
)
from durable_flow.runtime.history._lost_attempts import is_lost, noted_result_type
from durable_flow.runtime.history._records import checkpoint_key
from durable_flow.runtime.history._revivals import ends_with_reset
from durable_flow.runtime.history._revived_children import (
    awaits_revived_child,
    has_failed_child,
    is_following,
    is_reopened,
)
from durable_flow.runtime.history.reader._call import RecordedCall


class Try(NamedTuple):
    """One numbered entry in the series of a call's attempts and resets.

    Attributes:
        begun: The key of the record which says that an attempt with `count_lost` has begun.
        ended: The key of the attempt's failure, or of the reset that has taken its number.
        failure: That failure.
        is_lost: Whether the failure is the loss of a worker.
    """

    position: int
    begun: str | None
    ended: str | None
    failure: Attempt | None
    is_lost: bool


def first_attempt_key(call: str) -> str:
    """Returns the key of a call's first failed attempt or reset, for a store to search for."""
    return attempt_key(call, 1)


class InspectedCall(RecordedCall):
    """A call with the details that the timeline and the console's advice need."""

    __slots__ = ()

    def _recorded(self, key: str | None) -> str | None:
        return key if key is not None and key in self._records else None

    # The keys of the call's records

    @property
    def start_key(self) -> str | None:
        """The key of the record which says that an `at_most_once` step has begun, if it has."""
        return self._recorded(keys.START + self.name)

    @property
    def timeout_key(self) -> str | None:
        """The key of the deadline of a wait or a read."""
        return self._recorded(keys.UNTIL + self.name)

    @property
    def result_key(self) -> str | None:
        """The key of a step's result or a wait's signal, if that is recorded."""
        return self._recorded(self.name)

    @property
    def declared_failure_key(self) -> str | None:
        """The key of the failure of a step that has raised one of its `failures`."""
        return self._recorded(keys.FAILED + self.name)

    def has_checkpoint(self, position: int) -> bool:
        """Returns whether the step has saved its progress at least `position` times."""
        return checkpoint_key(self.name, position) in self._records

    # Attempts

    def tries(self) -> Iterator[Try]:
        """Yields each failed attempt and each reset, oldest first, and then the current attempt."""
        for position in range(1, self.ended_tries + 2):
            begun = self._recorded(f"{keys.ATTEMPT}{position}:{self.name}")
            ended = self._recorded(attempt_key(self.name, position))
            record = None if ended is None else self._records[ended]
            yield Try(position, begun, ended, read_attempt(record), is_lost(record))

    @property
    def ended_tries(self) -> int:
        """How many attempts have failed, plus how often the call's attempts were reset."""
        return attempt_count(self._records, self.name)

    @property
    def was_tried(self) -> bool:
        """Whether an attempt has failed, or the call's attempts were reset."""
        return first_attempt_key(self.name) in self._records

    @property
    def reopenings(self) -> int:
        """How often the call's attempts were reset, so that it could run again."""
        return self.ended_tries - len(self.attempts)

    @property
    def attempt_number(self) -> int:
        """The number of the current attempt, or of the last one if that has failed the workflow."""
        ended = [one.failure for one in self.tries() if one.ended]
        if len(ended) > 1 and ended[-1] is None:
            # The failing pass ends with a reset for a later `revive`, which is not an attempt.
            ended.pop()
        last = ended[-1] if ended else None
        if last is None:
            return 1
        return last.number if last.due is None else last.number + 1

    @property
    def last_details(self) -> Details:
        """The details of the last attempt's failure, in their stored form, or `None`."""
        count = self.ended_tries
        last = self._records[attempt_key(self.name, count)] if count else None
        caught = read_caught(last)
        return details_in(last if caught is None else caught.form)

    @property
    def noted_result_type(self) -> str:
        """The call's result type as in `Wait.type`, if an attempt's marker names it, or else ""."""
        return noted_result_type(self._records, self.name)

    def ending_of_backoff(self) -> dict[str, object]:
        """Returns the records with which an operator lets a step retry now, if it has to wait."""
        if self.has_result or self.retry_due is None:
            return {}
        return {next_attempt_key(self._records, self.name): None}

    # Failures, and how a retry of the workflow treats them

    @property
    def first_failure_key(self) -> str | None:
        """The key of the first failure that the workflow's code could see."""
        records = self._records
        if self.child is not None:
            return self.child_end_key if self.child_failure else None
        for key in attempt_keys(records, self.name):
            attempt = read_attempt(records[key])
            if attempt is None or attempt.due is None:
                return key
        return failure_key(records, self.name)

    @property
    def was_caught(self) -> bool:
        """Whether the workflow has ever acted on an exception of the step."""
        records = self._records
        return any(read_caught(records[key]) for key in attempt_keys(records, self.name))

    @property
    def is_prepared_for_retry(self) -> bool:
        """Whether a failing pass has reset the call's attempts, and none has failed since."""
        return ends_with_reset(self._records, self.name)

    # The call's child

    @property
    def child_end_key(self) -> str | None:
        """The key under which the call's child has reported its first end, if it has."""
        return self._recorded(child_end_key(self._records, self.name))

    @property
    def start_request_key(self) -> str:
        """The key of the record that asks for its lost child to be started again."""
        return start_request_key(self._records, self.name)

    @property
    def child_failure(self) -> str:
        """How the call's child first ended: "Failed", "Cancelled" or "Deleted", and else ""."""
        key = self.child_end_key
        return "" if key is None else child_failure_kind(self._records[key])

    @property
    def has_failed_child(self) -> bool:
        """Whether its child has failed, and the call has got no result since."""
        return has_failed_child(self._records, self.name)

    @property
    def has_reopened_child(self) -> bool:
        """Whether the call's child has failed, and the call has since got new attempts."""
        return is_reopened(self._records, self.name)

    @property
    def awaits_revived_child(self) -> bool:
        """Whether the call has got new attempts, and its child has not ended since."""
        return awaits_revived_child(self._records, self.name)

    @property
    def follows_child(self) -> bool:
        """Whether the call waits for a child that somebody else has retried."""
        return is_following(self._records, self.name)
