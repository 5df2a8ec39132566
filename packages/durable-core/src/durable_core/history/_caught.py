"""The records of exceptions that a workflow has caught, and acted on. [RUN-CAUGHT]

Each exception is an `again:` record of the step, like the last attempt of a step with `retry=`, and
has one more field, `raised`. So tools show the record as a failed attempt, and a fork copies the
record. Unlike a last attempt the exception is raised only once in a pass: a workflow that repeats
the name gets the next such record, and then runs the step.
"""

from collections import deque
from dataclasses import replace

from durable_core.history import _retries
from durable_core.history._exception_form import bare_form
from durable_core.history._formats import History
from durable_core.history._retries import Caught, read_caught

_SHORT_MESSAGE = 200


def shorten(caught: Caught) -> Caught:
    """Returns a copy without the attributes, and with the beginning of the message."""
    message = caught.message[:_SHORT_MESSAGE]
    return replace(caught, message=message, form=bare_form(caught.form, message), trace="")


class CaughtRecords:
    """Tracks which recorded exceptions of each step the replay has yet to raise.

        for _ in range(3):
            with suppress(ConnectionError):
                return await run.step("ship", ship)  # raises each time
        await run.step("refund", refund)

    A replay has to raise three times at "ship" to get to "refund", and must not run `ship` again.
    Test: `test_all_attempts_of_a_loop_are_replayed_before_its_fallback`.
    """

    def __init__(self) -> None:
        self._upcoming: dict[str, deque[str]] = {}

    def failure_key(self, records: History, step: str) -> str | None:
        """Returns the key of the record whose failure the next call of a step raises, if any."""
        if upcoming := self.upcoming(records, step):
            return upcoming[0]
        key = _retries.failure_key(records, step)
        return None if key is None or read_caught(records[key]) is not None else key

    def upcoming(self, records: History, step: str) -> deque[str]:
        """Returns the keys of a step's current round that are left. The caller removes them.

            try:
                await run.step("ship", ship)
            except ConnectionError:
                await run.step("refund", refund)
                raise  # the workflow fails, and an operator revives it

        The revival begins a new round, in which "ship" runs again. So the exceptions before the
        revival's record no longer count.
        Test: `test_reviving_a_parent_runs_the_step_of_its_child_again`.
        """
        if step in self._upcoming:
            return self._upcoming[step]
        found: deque[str] = deque()
        for key in _retries.attempt_keys(records, step):
            self._upcoming[step] = found
            record = records[key]
            if read_caught(record) is not None:
                found.append(key)
            elif found and _retries.read_attempt(record) is None:
                found.clear()
        return found

    def skip_own(self, step: str) -> None:
        """Keeps the pass from replaying the exceptions of a step that it is about to record."""
        self._upcoming.setdefault(step, deque())
