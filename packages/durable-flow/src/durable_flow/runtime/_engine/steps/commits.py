"""`Commit`: holds back an error of `run.transact` while the commit may still succeed.

    try:
        await run.transact("book", book, int)  # the connection breaks while the server commits
    except Exception:
        await run.step("refund", refund)  # must not be followed by the booking

[RUN-TRANSACT-DECIDED] `transact` raises an exception or a task's cancellation in the workflow only
    once its commit has landed or cannot land any more. That is known if the step has a record, if
    the operation is a function that has not returned, if the error is one that RUN-STORE does not
    retry, or by CKP-TRANSACT-DECIDED. Otherwise the exception is noted, and the pass ends without
    using up an attempt. Under the next claim the call returns the record, or else raises that
    exception once: a `TimeoutError` in place of a cancellation.

Example of RUN-TRANSACT-DECIDED: a proxy cuts the connection, but delivers the commit later.
The worker claims the workflow again immediately, so the store will refuse that commit. "book" then
raises the driver's error, which `except` may catch, and which otherwise counts for `retry`.

Reason for RUN-TRANSACT-DECIDED: A commit may be anywhere between the worker and the disk, so no
read shows that it will not land. Only a new fencing token does.

Tests: `test_commits_in_flight.py`.
"""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from functools import partial, wraps
from typing import cast

from durable_core.engines.failures import log, take_decided
from durable_core.engines.records import bare_form, form_of_exception, rebuild
from durable_core.errors import DurableError, Fenced, NotEncodable
from durable_flow.runtime._engine.lane.lane import context_for_step
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime.history._commits import (
    Unanswered,
    next_unanswered_key,
    pending_unanswered,
)


class CommitUndecided(DurableError):
    """Ends a pass that does not know whether its commit succeeded. The next claim settles it."""


class Commit:
    """Tracks whether the transaction of one `transact` call can still commit."""

    def __init__(self, replay: Replay, key: str) -> None:
        self._replay = replay
        self._records = replay.records
        self._key = key
        # The store may run the function in another thread. That thread sets `_may_be_sent` and then
        # reads `_is_abandoned`, and `decide` does the reverse. So at least one side sees the
        # other's flag.
        self._may_be_sent = True
        self._is_abandoned = False

    def watch[E](self, effect: E) -> E:
        """Wraps a transaction's function, so that it fails once the call has been abandoned.

        Any other operation, such as a script, is the store's own type, and stays as it is.
        """
        if not inspect.isroutine(effect) and not isinstance(effect, partial):
            return effect
        # A routine and a partial are both callable.
        function = cast("Callable[..., object]", effect)
        self._may_be_sent = False

        async def finish(value: Awaitable[object]) -> object:
            return self._let_commit(await value)

        @wraps(function)
        def watched(*args: object, **kwargs: object) -> object:
            self._refuse_if_abandoned()
            value = function(*args, **kwargs)
            return finish(value) if inspect.isawaitable(value) else self._let_commit(value)

        @wraps(function)
        async def watched_async(*args: object, **kwargs: object) -> object:
            # This wrapper is only used for an async function, so the result is awaitable.
            return await cast("Awaitable[object]", watched(*args, **kwargs))

        is_async = inspect.iscoroutinefunction(function)
        # The wrapper has the same signature as `effect`.
        return cast("E", watched_async if is_async else watched)

    def _let_commit(self, value: object) -> object:
        self._may_be_sent = True
        self._refuse_if_abandoned()
        return value

    def _refuse_if_abandoned(self) -> None:
        if self._is_abandoned:
            raise Fenced(self._records.workflow, self._records.claim.holder.token, self._key)

    async def raise_postponed(self) -> None:
        """Raises the error that an earlier pass held back, if its transaction did not commit."""
        records = self._records
        unanswered = pending_unanswered(records, self._key)
        if unanswered is None:
            return
        # If the pass was resumed without a new claim, the old commit could still succeed.
        if unanswered.token == records.claim.holder.token:
            self._end_pass()
            self._replay.calls.state.raise_if_over()
        await records.note(next_unanswered_key(records, self._key), None)
        raise rebuild(records.workflow, self._key, unanswered.form, self._replay.failures.missing)

    async def decide(self, error: Exception | asyncio.CancelledError) -> None:
        """Returns once the records show whether the commit has landed, or else ends the pass."""
        self._is_abandoned = True
        would_recur = isinstance(error, (DurableError, ValueError, TypeError))
        is_decided = take_decided(error) or would_recur or not self._may_be_sent
        state = self._replay.calls.state
        is_left_to_next_claim = state.lost is not None or state.is_cancelled
        if is_decided or is_left_to_next_claim:
            if isinstance(error, Exception):
                await self._records.refresh()
            return
        if (order := self._replay.calls.order) and isinstance(error, asyncio.CancelledError):
            order.interrupt(self._key)
        looking = asyncio.Task(self._look(error), context=context_for_step())
        try:
            # Ignore cancellations here: not even a timeout may reach the workflow before this is
            # known.
            await until_done(looking, lambda: None)
        finally:
            looking.result()
        if isinstance(error, Exception) and self._key not in self._records:
            state.raise_if_over()

    async def _look(self, error: BaseException) -> None:
        """Checks whether the commit has succeeded, and ends the pass if it finds no record.

        Between two checks it records the error. That write waits for a commit that has already
        begun.
        """
        records = self._records
        await records.refresh()
        if self._key in records:
            return
        await self._postpone(error)
        await records.refresh()
        if self._key not in records:
            log.warning(
                "%s: the commit of step %r got no answer (%s), so the workflow is replayed to "
                "find out whether it has happened",
                records.workflow,
                self._key,
                type(error).__name__,
            )
            self._end_pass()

    async def _postpone(self, error: BaseException) -> None:
        records = self._records
        if not isinstance(error, Exception):
            error = TimeoutError(
                f"step {self._key!r} of workflow {records.workflow!r} was cancelled during its "
                "commit, and is rolled back"
            )
        marker = next_unanswered_key(records, self._key)
        token = records.claim.holder.token
        form = form_of_exception(error)
        try:
            await records.note(marker, Unanswered(token, form).as_record())
        # The exception is too large, or the codec refuses an attribute: store less of it.
        except NotEncodable:
            await records.note(marker, Unanswered(token, bare_form(form, "")).as_record())

    def _end_pass(self) -> None:
        self._replay.order.abort(
            CommitUndecided(
                f"the commit of step {self._key!r} of workflow {self._records.workflow!r} got no "
                "answer, and may still happen: claim the workflow again, and resume it"
            )
        )
