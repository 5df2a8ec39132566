"""`EarlyAttempt`: a job's first attempt, which begins without a pass. [RUN-HEAD-START]"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial

from durable_core.contract import Recorded
from durable_core.engines.values import is_plain
from durable_core.errors import Fenced, TooLarge
from durable_core.parsing import as_declared
from durable_flow.runtime._engine.steps.attempt import AttemptOwner, StepAttempt
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._steps.transactions import WriteLock

type FinishWith = Callable[[str, object, timedelta], Awaitable[bool]]
"""Records a step's result and the job's outcome together, or returns false. [DUR-WITH]"""


class EarlyAttempt(StepAttempt):
    """An attempt that records its own result, but leaves a failure to a pass that adopts it.

    A failure is recorded only after the adoption. A pass that began with that record would replay
    it, and log it without the exception.

    Attributes:
        is_adopted: Whether a pass has taken over.
        has_news: Whether the store may have a cancellation, for which the pass has to poll.
        held: A result that waits for `write`. `adopt` and `end` have it recorded too.
    """

    is_adopted = False
    has_news = False
    held: Recorded | None = None
    _may_hold = False
    _finish_with: FinishWith | None = None
    _is_released = False  # whether `adopt`, `end` or `write` has let the attempt go on
    _released: asyncio.Future[None] | None = None
    _alert: asyncio.Future[None]

    def start_early(self, write_lock: WriteLock | None, *, may_hold: bool) -> asyncio.Future[None]:
        """Starts the attempt. The future is done when it ends, holds a result or needs a pass."""
        self._may_hold = may_hold
        self._alert = self._call.task.get_loop().create_future()
        self._start(write_lock).add_done_callback(self._raise_alert)
        return self._alert

    def write(self, finish_with: FinishWith | None) -> asyncio.Future[None]:
        """Lets the attempt record its `held` result. The future is done when it has ended."""
        self._finish_with = finish_with
        self._alert = self._call.task.get_loop().create_future()
        self._release()
        return self._alert

    def _raise_alert(self, _task: object = None) -> None:
        if not self._alert.done():
            self._alert.set_result(None)

    def request_pass(self) -> None:
        """Asks for a pass, unless it is too late to cancel the function."""
        if not self._has_returned:
            self.has_news = True
            self._raise_alert()

    @property
    def has_begun(self) -> bool:
        """Whether the step function has been called."""
        return self._call.effect

    @property
    def has_result(self) -> bool:
        """Whether the attempt has ended, and its result is recorded."""
        task = self._task
        if task is None or not task.done() or task.cancelled():
            return False
        return task.exception() is None and self._key in self._records

    def adopt(self, calls: AttemptOwner, call: Call) -> None:
        """Makes this the attempt of a call in a pass, which has to `run` it next."""
        call.effect = self._call.effect
        self._calls, self._call = calls, call
        self.is_adopted = True
        self._release()

    async def end(self) -> None:
        """Cancels an attempt that no pass will adopt, and waits as a cancelled pass would.

        Raises: `Fenced` if a write has found the claim lost.
        """
        if self._task is None:
            return
        self._cancel(self._task)
        self._release()
        # Ignore the attempt's error: the turn is already ending for another reason.
        with suppress(Exception, asyncio.CancelledError):
            await self.run(None)

    def _release(self) -> None:
        self._is_released = True
        if self._released is not None and not self._released.done():
            self._released.set_result(None)

    async def _wait_for_release(self) -> None:
        """Waits for `adopt`, `end` or `write`, and keeps cancellations from the task meanwhile."""
        if self._is_released:
            return
        self._released = self._call.task.get_loop().create_future()
        self._raise_alert()
        has_returned, self._has_returned = self._has_returned, True
        await self._released
        self._has_returned = has_returned

    async def _snooze_or_fail(self, raised: BaseException, began: float) -> Recorded:
        try:
            # A coroutine that is being closed cannot await.
            if not isinstance(raised, GeneratorExit):
                await self._wait_for_release()
            return await super()._snooze_or_fail(raised, began)
        finally:
            del raised  # avoids a reference cycle through its traceback

    async def _record(self, result: object, took: timedelta) -> Recorded:
        # Hold the result back only if the store would return the same value, so that the job can go
        # on with it before the write.
        if self._may_hold and is_plain(result) and as_declared(self._parse, result) is result:
            held = self.held = Recorded(result, True)
            await self._wait_for_release()
            if await self._finish(held, took):
                return held
        try:
            return await super()._record(result, took)
        except TooLarge:
            await self._wait_for_release()
            raise

    async def _finish(self, held: Recorded, took: timedelta) -> bool:
        """Returns whether the store has taken the result together with the outcome."""
        # Cleared, because it refers to the `HeadStart`.
        finish_with, self._finish_with = self._finish_with, None
        if finish_with is None:
            return False
        claim = self._records.claim
        holder, sent = claim.holder, claim.monotonic()
        write = partial(finish_with, self._key, held.value, took)
        try:
            is_finished = await claim.insist(self._key, write)
        except Fenced:  # as in `Records.record`, a later claim may still take the result
            if not await claim._is_replaced(holder):  # pyright: ignore[reportPrivateUsage]
                raise
            return False
        if is_finished:
            self._records.wrote(sent, self._key, held)
        return is_finished
