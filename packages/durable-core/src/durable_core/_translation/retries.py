"""`Failures`: which failures still stand, and which of them a retry withdraws.

As it failed, the earlier engine gave a new round to the steps and children that nothing had
followed: a *reset*. It noted other calls under `life:revivable:`, for the next pass to decide on.

A step with a reset needs no translation: it has no failure, and runs again.
"""

from durable_core import keys
from durable_core._translation.earlier import Earlier
from durable_core.history._children import child_calls
from durable_core.history._records import count_numbered
from durable_core.history._results import call_at_work
from durable_core.history._retries import (
    NEW_ROUND,
    UNRECORDED_FAILURE,
    attempt_count,
    attempt_key,
    attempt_keys,
    is_reset,
    read_attempt,
    read_caught,
)
from durable_core.history._revivals import noted_steps
from durable_core.history._revived_children import target_key


class Failures:
    """The failed calls of a history.

    Attributes:
        retried_children: The calls whose child was retried, and the position of that decision.
        stopped: The calls whose failures stand until somebody retries the workflow.
        stopped_at: The position at which the workflow has failed with those.
    """

    def __init__(self, earlier: Earlier) -> None:
        self._earlier = earlier
        self.retried_children: dict[str, int] = {}
        self.stopped: list[str] = noted_steps(earlier)
        self.stopped_at = -1
        if self.stopped:
            note = f"{keys.REVIVABLE}{count_numbered(earlier, keys.REVIVABLE)}"
            self.stopped_at = earlier.positions[note]
        self._unused_resets: set[str] = set()
        for call in child_calls(earlier):
            self._read_child(call)

    def _read_child(self, call: str) -> None:
        """A crash between the reset and the workflow's end must not retry the child."""
        earlier = self._earlier
        count = attempt_count(earlier, call)
        if count == 0:
            return
        last = attempt_key(call, count)
        position = earlier.positions[last]
        is_unused = is_reset(earlier[last]) and target_key(earlier, call) not in earlier
        if is_unused and not self._has_gone_on(position):
            self._unused_resets.add(call)
            self.stopped.append(call)
            self.stopped_at = max(self.stopped_at, position)
        else:
            is_attempt = read_attempt(earlier[last]) is not None
            self.retried_children[call] = position - 1 if is_attempt else position

    def _has_gone_on(self, since: int) -> bool:
        earlier = self._earlier
        later = (at for at in earlier.progress.items() if at[1] > since)
        return not all(self._ends_with_reset(call, at) for call, at in later)

    def _ends_with_reset(self, call: str, position: int) -> bool:
        last = attempt_key(call, attempt_count(self._earlier, call))
        return self._earlier.positions.get(last) == position and is_reset(self._earlier[last])

    def record_of(self, call: str) -> str | None:
        """Returns the key of the record from which a call raises `StepFailed`, if there is one."""
        earlier = self._earlier
        if keys.FAILED + call in earlier:
            return keys.FAILED + call
        last = attempt_key(call, attempt_count(earlier, call) - (call in self._unused_resets))
        if last not in earlier or read_caught(earlier[last]) is not None:
            return None
        attempt = read_attempt(earlier[last])
        return last if attempt is not None and attempt.due is None else None

    def was_retried(self, step: str) -> bool:
        """Returns whether an operator has had a step run again, whatever had followed its failure.

        A step that a deploy has added has no record of its failure, and still counts as added.
        """
        records = [self._earlier[key] for key in attempt_keys(self._earlier, step)]
        return NEW_ROUND in records and UNRECORDED_FAILURE not in records

    def first_action_since(self, position: float) -> str | None:
        """Returns a step or a child whose first record follows a position."""
        begun: set[str] = set()
        for key, at in self._earlier.positions.items():
            call = call_at_work(key) if keys.is_reserved(key) else key
            if call is not None and call not in begun and at > position:
                return call
            begun.add(call or "")
        return None
