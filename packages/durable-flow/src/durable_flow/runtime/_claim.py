"""Tracks how long the claim of a pass surely lasts, by monotonic time, without asking the store."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Callable
from datetime import timedelta
from typing import Protocol

from durable_core.contract import Checkpointer, Pass
from durable_core.engines import claim

_TICK = timedelta(microseconds=1)  # a store refuses a duration that was rounded to zero
_WARNING_PART = 0.2  # the log warns when only this fraction of a step's time is left
# With this many lease durations of budget left, a heartbeat is sure to extend the claim in time.
_SPARE_LEASES = 3
# The seconds that a fenced write waits for its worker to claim the workflow again.
_LATER_CLAIM = 1.0
_LATER_CLAIM_POLL = 0.02


class Shutdown(Protocol):
    """Lets a worker that shuts down stop a pass between two steps. [RUN-WORK-BOUNDARY]"""

    def admits(self, within: timedelta | None) -> bool:
        """Returns whether a step that declares to take `within` may begin now."""
        ...

    async def stop(self) -> None:
        """Makes a step that was not admitted wait until the pass is cancelled."""

    def note(self, began: float) -> None:
        """Notes that a step has ended. `began` is the step's start, by `time.monotonic`."""

    def would_excuse(self, step: str, error: BaseException) -> bool:
        """Returns whether a failed attempt would be left to the next worker, as by `excuse`."""
        ...

    async def excuse(self, step: str, error: BaseException) -> bool:
        """Returns whether a failed attempt is left to the next worker. [RUN-WORK-INTERRUPTED]"""
        ...


class Claim(claim.Claim):
    """The last confirmed heartbeat and the granted budget of one pass.

    Clauses: [RUN-STEP-BUDGET] [RUN-STEP-FRESH] [RUN-CLOCK]

    Both count from when a call was *sent*: the store granted no later than the reply and no earlier
    than the request. `arrived` is when the claim's reply came, so that `now()` is never ahead of
    the store.

    Members that the reference does not show are private.

    Attributes:
        holder: The pass, with which a limit calls the store.
    """

    def __init__(
        self,
        holder: Pass,
        budget: timedelta,
        alive: timedelta,
        monotonic: Callable[[], float],
        sent: float,
        arrived: float,
    ) -> None:
        super().__init__(holder, budget, alive, monotonic, sent, arrived)
        # The end of the budget that the store has granted. It may lag behind `_end` until a
        # heartbeat has asked for the rest.
        self._granted = self._end
        self._promised = self._end  # when the step that began last will have had its whole budget
        self._step_began: float = sent  # when the most recent step began
        # When the timeout of each running step expires, if that timeout is at least the budget.
        self._long_timeouts: dict[str, float] = {}
        # Whether the worker's turn has ended. A store may still accept writes until the next claim.
        self._is_given_back = False
        self.shutdown: Shutdown | None = None
        """Stops the pass between two steps if its worker shuts down. `None` without a worker."""
        self.store: object = None  # the whole store, unless the pass has only a checkpointer

    def continue_as(self, later: Claim) -> None:
        """Takes over the state of a later claim, so that references to this object stay valid."""
        vars(self).update(vars(later), store=self.store)

    def _give_back(self) -> None:
        """Notes that the worker's turn has ended."""
        self.shutdown = None
        self._is_given_back = True

    def _write_under(self, later: Claim) -> None:
        """Lets the steps that still run record under a later claim. The budget is unchanged."""
        self.holder: Pass = later.holder
        self._arrived = later._arrived
        self._last = later._last

    async def _is_replaced(self, refused: Pass) -> bool:
        """Returns whether a fenced write may be repeated, because the worker has a newer claim.

            await run.step("export", export)  # outlasts its claim

        The same worker may have taken the workflow again, and not have the store's reply yet. So
        the write waits a moment for `_write_under`, or `export` would run again.
        Test: `test_it_is_kept_if_it_comes_before_the_reply_with_the_later_turn`. [RUN-WORK-OVERRUN]
        """
        loop = asyncio.get_running_loop()
        may_follow = self.shutdown is not None and (self.spent or self.window_left <= 0)
        until = loop.time() + _LATER_CLAIM
        if may_follow:
            while self.holder is refused and loop.time() < until:
                await sleep(_LATER_CLAIM_POLL)
        return self.holder is not refused

    @property
    def _budget_left(self) -> float:
        """Seconds until the budget ends, including what `top_up` has yet to ask for."""
        return max(self._end, self._promised) - self.monotonic()

    @property
    def _is_nearly_spent(self) -> bool:
        """Whether the step that began last has used most of its time."""
        allowed = max(self._end, self._promised) - self._step_began
        notice = max(allowed * _WARNING_PART, self._window / 3)
        return self._budget_left <= min(notice, allowed / 2)

    @property
    def spent(self) -> bool:
        """Whether the granted budget is over."""
        return self.monotonic() >= self._end

    async def ready(
        self, checkpointer: Checkpointer, key: str | None, within: timedelta | None
    ) -> None:
        """Extends the claim if needed, to cover the step that is about to run."""
        if within is not None and self.shutdown is not None:
            self._leave_to_heartbeat(within)
        if self._is_short(within):
            await super().ready(checkpointer, key, within)
        self._step_began = self.monotonic()
        if within is None:
            self._promised = self._step_began + self.budget.total_seconds()

    def _cover_timeout(self, key: str, timeout: timedelta) -> None:
        """Has the heartbeats keep the claim for a step that begins now, until the step's timeout.

            await run.step("export", export, timeout=DAY)  # ends after a minute
            await run.step("notify", notify)  # hangs

        A store never shortens a claim, so one claim of a day would let `notify` hang for that day.
        Test: `test_a_later_step_keeps_its_budget`.

        [RUN-STEP-LONG-TIMEOUT] A step without `within`, whose `timeout` is at least the budget,
            runs until its timeout. While the step runs, a worker extends the claim by one budget at
            a time. A function that its timeout cannot stop has at most one more budget to end.
        """
        if timeout >= self.budget:
            self._long_timeouts[key] = self.monotonic() + timeout.total_seconds()

    def _forget_timeout(self, key: str) -> None:
        """Notes that the function of a step has ended."""
        self._long_timeouts.pop(key, None)

    def _leave_to_heartbeat(self, within: timedelta) -> None:
        """Has the worker's next heartbeat extend the claim, if the budget surely lasts until then.

        Every job has a `within` of a day, and most have ended by then. A heartbeat counts only
        after the extension, so the claim lasts exactly as long as if extended now. See
        `test_worker_long_steps.py`.
        """
        now = self.monotonic()
        needed_end = now + within.total_seconds()
        if self._end < needed_end and now + _SPARE_LEASES * self._window <= self._granted:
            self._end = needed_end + self._window

    def _note_grant(self, end: float) -> None:
        self._granted = max(self._granted, end)
        self._end = max(self._end, end)

    async def top_up(self, checkpointer: Checkpointer) -> None:
        """Extends a claim that would end before a step has had its `within`, or the budget.

        Clauses: [RUN-STEP-BUDGET] [RUN-STEP-LONG-TIMEOUT]

        The heartbeat calls this, so that only slow steps cost a store call, and no step waits for
        the call.
        """
        sent = self.monotonic()
        if any(sent < expiry for expiry in self._long_timeouts.values()):
            # Restart the budget, and with it the time until the warning about a slow step.
            self._step_began = sent
            self._promised = sent + self.budget.total_seconds()
        promised = self._promised
        is_ending_early = self._end - self._window < sent < promised and self._end < promised
        end = promised if is_ending_early else self._end
        if end <= max(self._granted, sent):
            return
        missing = timedelta(seconds=end - sent) + _TICK
        if await checkpointer.extend(self.holder, missing, self.alive):
            self._note_grant(end)
