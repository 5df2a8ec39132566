"""`EarlyAttempt`: an attempt that begins before its pass. [RUN-HEAD-START]"""

import asyncio
from contextlib import suppress
from datetime import timedelta

from durable_core.contract import Recorded
from durable_core.errors import TooLarge
from durable_flow.runtime._engine.steps.attempt import AttemptOwner, StepAttempt
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._steps.transactions import WriteLock


class EarlyAttempt(StepAttempt):
    """Records a result by itself, and leaves any other end to the pass that adopts it.

    A failure is recorded only after the adoption. A pass that began with that record would replay
    it, and log it without the exception.

    Attributes:
        is_adopted: Whether a pass has taken over.
        has_news: Whether the store may have a cancellation, for which the pass has to poll.
    """

    is_adopted = False
    has_news = False
    _is_released = False  # it waits for no pass any more
    _released: asyncio.Future[None] | None = None
    _alert: asyncio.Future[None]

    def start_early(self, write_lock: WriteLock | None) -> asyncio.Future[None]:
        """Starts the attempt. The future is done when it has ended, or needs a pass."""
        self._alert = self._call.task.get_loop().create_future()
        self._start(write_lock).add_done_callback(self._raise_alert)
        return self._alert

    def _raise_alert(self, _task: object = None) -> None:
        if not self._alert.done():
            self._alert.set_result(None)

    def note_news(self) -> None:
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
        with suppress(Exception, asyncio.CancelledError):  # the turn has its own reason to end
            await self.run(None)

    def _release(self) -> None:
        self._is_released = True
        if self._released is not None and not self._released.done():
            self._released.set_result(None)

    async def _wait_for_pass(self) -> None:
        """Waits until `adopt` or `end`. A cancellation must not replace the exception meanwhile."""
        if self._is_released:
            return
        self._released = self._call.task.get_loop().create_future()
        self._raise_alert()
        has_returned, self._has_returned = self._has_returned, True
        await self._released
        self._has_returned = has_returned

    async def _snooze_or_fail(self, raised: BaseException, began: float) -> Recorded:
        try:
            if not isinstance(raised, GeneratorExit):  # the coroutine may be thrown away
                await self._wait_for_pass()
            return await super()._snooze_or_fail(raised, began)
        finally:
            del raised  # avoids a reference cycle through its traceback

    async def _record(self, result: object, took: timedelta) -> Recorded:
        try:
            return await super()._record(result, took)
        except TooLarge:
            await self._wait_for_pass()
            raise
