"""One call, as a history shows it."""

from datetime import datetime
from typing import Literal, NamedTuple

from durable_core import keys
from durable_core.engines.records import (
    Attempt,
    History,
    RecordedFailure,
    attempt_count,
    attempt_keys,
    failure_key,
    last_attempt,
    next_attempt_due,
    read_attempt,
    read_caught,
    read_failure,
)
from durable_flow.runtime.history._cancellation import has_raised_cancelled, skipped_steps
from durable_flow.runtime.history._children import child_end_key, child_of, read_child_result
from durable_flow.runtime.history._lost_attempts import is_outcome_unknown
from durable_flow.runtime.history._order import names_call
from durable_flow.runtime.history._records import checkpoint_count, checkpoint_key
from durable_flow.runtime.history._results import VALUE_PREFIXES
from durable_flow.runtime.history._revived_children import is_following
from durable_flow.runtime.history._times import background_key, background_retries, moment_at
from durable_flow.runtime.history.reader._events import Kind, kind_of
from durable_flow.runtime.history.waiters import awaited_by

type How = Literal["value", "failed", "gave up", "raised", "cancelled", "skipped", "unknown"]

_OWN_PREFIXES = (
    *VALUE_PREFIXES,
    *(keys.FAILED, keys.START, keys.UNTIL, keys.SLEEP, keys.CHILD, keys.WAITS_FOR),
)


class Ending(NamedTuple):
    """How a call has ended.

    | `how` | Meaning |
    | --- | --- |
    | `"value"` | it has returned |
    | `"failed"` | a step has raised one of its `failures` |
    | `"gave up"` | a step has used up its attempts, or a child has ended without a result |
    | `"raised"` | a step has raised an exception, which the workflow has caught |
    | `"cancelled"` | it has raised `Cancelled` |
    | `"skipped"` | a cancelled workflow has passed over a step that a deploy had added |
    | `"unknown"` | an `at_most_once` step has begun, and has no end. It may still be running |

    A later release may add to these, so let your code accept another word.

    Attributes:
        how: Which of these.
        key: The key of the record that says so.
        value: The result in its stored form, with `"value"`.
        failure: The exception, with `"failed"`, `"gave up"` and `"raised"`.
    """

    how: How
    key: str
    value: object = None
    failure: RecordedFailure | None = None


class RecordedCall:
    """What a history says about one name. Each attribute looks up a few keys when it is read.

    Attributes:
        name: The name that the workflow gave the call.
    """

    __slots__ = ("_records", "name")

    def __init__(self, records: History, name: str) -> None:
        self._records = records
        self.name: str = name

    def __repr__(self) -> str:
        return f"<RecordedCall {self.name!r}>"

    @property
    def kind(self) -> Kind:
        """`"step"`, `"wait"`, `"sleep"`, `"clock"`, `"read"`, `"child"` or `"result_of"`.

        It is `"unknown"` without a record. The answer to a wait without a timeout looks like the
        result of a step.
        """
        return kind_of(self._records, self.name) or ("step" if self.keys else "unknown")

    @property
    def keys(self) -> frozenset[str]:
        """The keys of the records that belong to this call alone, with the end of its child."""
        records, name = self._records, self.name
        attempts = range(1, attempt_count(records, name) + 2)
        checkpoints = range(1, checkpoint_count(records, name) + 1)
        retries = range(1, background_retries(records, name) + 1)
        possible = [
            *(prefix + name for prefix in _OWN_PREFIXES),
            *attempt_keys(records, name),
            *(f"{keys.ATTEMPT}{position}:{name}" for position in attempts),
            *(checkpoint_key(name, position) for position in checkpoints),
            *(background_key(name, retry) for retry in retries),
            child_end_key(records, name),
        ]
        return frozenset(key for key in possible if key is not None and key in records)

    @property
    def is_in_order(self) -> bool:
        """Whether the recorded order of parallel calls names this call, even if it has no record.

        This reads the whole history.
        """
        return names_call(self._records, self.name)

    # How the call has ended

    @property
    def ending(self) -> Ending | None:
        """How it has ended, or `None` if no record says so.

        A sleep may be over without an ending, and so may a call whose task was cancelled.
        """
        records, name = self._records, self.name
        if (key := failure_key(records, name)) is not None:  # a failure overrides a result
            return self._failure_at(key)
        for prefix in VALUE_PREFIXES:
            if prefix + name in records:
                return Ending("value", prefix + name, records[prefix + name])
        if has_raised_cancelled(records, name):
            return Ending("cancelled", keys.CANCELLED)
        if keys.TOLD + name in records:
            return Ending("cancelled", keys.TOLD + name)
        if is_outcome_unknown(records, name):
            return Ending("unknown", keys.START + name)
        if name in skipped_steps(records):
            return Ending("skipped", keys.SKIPPED)
        runs_again = attempt_count(records, name) or is_following(records, name)
        return None if runs_again else self.child_ending

    def _failure_at(self, key: str) -> Ending:
        record = self._records[key]
        if key.startswith(keys.FAILED):
            return Ending("failed", key, failure=read_failure(record))
        is_caught = read_caught(record) is not None
        return Ending("raised" if is_caught else "gave up", key, failure=read_failure(record))

    @property
    def child_ending(self) -> Ending | None:
        """How the call's child ended the first time, even if the call has ended otherwise."""
        records = self._records
        key = child_end_key(records, self.name)
        if key is None or key not in records:
            return None
        if (finished := read_child_result(records[key])) is not None:
            return Ending("value", key, finished.value)
        return Ending("gave up", key, failure=read_failure(records[key]))

    @property
    def has_result(self) -> bool:
        """Whether a step has a result, or a wait an answer. This reads no value."""
        return self.name in self._records

    @property
    def has_failed(self) -> bool:
        """Whether the call has failed permanently. Its child's first failure does not count."""
        return failure_key(self._records, self.name) is not None

    @property
    def is_outcome_unknown(self) -> bool:
        """Whether it is an `at_most_once` step that has begun, and has no result or failure."""
        return is_outcome_unknown(self._records, self.name)

    @property
    def is_cancelled(self) -> bool:
        """Whether it has raised `Cancelled`."""
        records, name = self._records, self.name
        return keys.TOLD + name in records or has_raised_cancelled(records, name)

    # While the call has not ended

    @property
    def attempts(self) -> list[Attempt]:
        """The call's failed attempts, oldest first, including those before a workflow's retry."""
        records = self._records
        found = (read_attempt(records[key]) for key in attempt_keys(records, self.name))
        return [attempt for attempt in found if attempt is not None]

    @property
    def last_attempt(self) -> Attempt | None:
        """The call's last failed attempt, unless its attempts have been reset since."""
        return last_attempt(self._records, self.name)

    @property
    def retry_due(self) -> datetime | None:
        """When the attempt after the `last_attempt` is due, if there is one."""
        return next_attempt_due(self._records, self.name)

    @property
    def deadline(self) -> datetime | None:
        """When a sleep ends, or a wait times out."""
        for prefix in keys.SLEEP, keys.UNTIL:
            if prefix + self.name in self._records:
                return moment_at(self._records, prefix + self.name)
        awaited = awaited_by(self._records, self.name)
        return None if awaited is None else awaited.until

    @property
    def child(self) -> str | None:
        """The id of the workflow that it has started."""
        has_started = keys.CHILD + self.name in self._records
        return child_of(self._records, self.name) if has_started else None
