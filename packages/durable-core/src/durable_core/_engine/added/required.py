"""Keeps a replay from going on without the calls that it is required to reach.

`left_handlers` and `kept_positions` say which calls those are. Another branch may yet get to such a
call, so a new step or child is *held* until then. If the pass suspends first, no branch can.

Clauses: [RUN-RETRY-HANDLER] [RUN-ORDER-KEPT]
"""

from collections.abc import Collection
from functools import cached_property
from itertools import chain, filterfalse

from durable_core import keys
from durable_core._engine.added.kept_positions import (
    KeptPosition,
    RetriedTooLate,
    unsettled_positions,
)
from durable_core._engine.added.left_handlers import HandlerLeft, marked_calls
from durable_core._engine.failures.followers import Followers
from durable_core._engine.order.order import Order
from durable_core._engine.records.records import Records
from durable_core._engine.suspension import Call, Calls
from durable_core.contract import Wait
from durable_core.errors import Nondeterministic
from durable_core.history._order import POSITION_FITS
from durable_core.history._refusals import IN_HANDLER

_LEASES = 2  # that a held call waits; the pass itself waits one for a branch outside the run


class RequiredCalls:
    """Marks the calls of handlers in one pass, and holds new work until the replay is complete.

    Attributes:
        held: The calls that wait, by the required call that they wait for.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        order: Order,
        followers: Followers,
        called: Collection[str],
    ) -> None:
        self._calls = calls
        self._records = records
        self._order = order
        self._followers = followers
        self._called = called
        self.held: dict[str, list[Call]] = {}

    # A step or a child begins

    async def mark(self, call: Call) -> None:
        """Records that a call begins in a handler. The marker must not precede the call's order."""
        if IN_HANDLER + call.key not in self._records:
            await self._wait_for_order()
            await self._records.note(IN_HANDLER + call.key, call.made_in is not self._calls.mark)
            self._calls.state.raise_if_over()

    async def admit(self, call: Call) -> None:
        """Returns once a call may begin, or ends the pass.

        A step that is retried at its position does not wait, because the replay waits for it.
        """
        if not (self._marked or self._kept) or call.made_in is not self._calls.mark:
            return
        if self._order.expects_return(self._calls.ordered_as(call.key)):
            return
        await self._wait_for_order()  # which may yet cancel the call
        while (required := self._find_unreached(call.key)) is not None:
            if not await self._hold(call, required):
                self._order.abort(self._refuse(f"begin {call.key!r}", required))
            self._calls.state.raise_if_over()
        await self._settle_positions()

    async def _hold(self, call: Call, required: str) -> bool:
        """Waits for another branch to make a call, and returns whether the replay is getting on.

        A branch that polls keeps the pass from suspending, so the wait has a limit.
        Test: `test_a_branch_that_polls_does_not_put_off_the_refusal`.
        """
        if len(self._calls.lane.paths()) == 1:
            return False
        self._calls.never_keep()
        self.held.setdefault(required, []).append(call)
        claim = self._records.claim
        due = claim.now() + _LEASES * claim.alive
        await self._calls.wait_for(call, Wait("time", keys.AGAIN + call.key, due))
        is_retrying = any(map(self._order.is_next, self._order.parking.by_key))
        return is_retrying or self._is_reached(required)

    def note_call(self) -> None:
        """Wakes the calls that have waited for the one that the workflow has just made.

        A call that the workflow makes only as the suspension passes through does not count.
        Test: `test_a_retried_task_does_not_book_after_the_workflow_has_polled_it`.
        """
        if not self._calls.state.is_over:
            for required in list(filter(self._is_reached, self.held)):
                for call in self.held.pop(required):
                    call.go_on()

    async def _wait_for_order(self) -> None:
        if self._order.delays_steps:
            await self._order.admit()
        self._calls.state.raise_if_over()

    async def _settle_positions(self) -> None:
        """Records that a replay has got past a retry, which then binds no later version of code."""
        settled = [kept for kept in self._kept if all(step in self._records for step in kept.steps)]
        self._kept[:] = filterfalse(settled.__contains__, self._kept)
        for kept in settled:
            await self._records.note(POSITION_FITS + kept.call, None)
            self._calls.state.raise_if_over()

    # The pass ends

    def check_return(self) -> None:
        """Raises if the workflow function has returned without a required call."""
        if (required := self._find_unreached(None)) is not None:
            raise self._refuse("return", required)

    def check_suspension(self) -> None:
        """Raises if a call is still held, unless the replay has only waited for a shared lock."""
        if self.held and not self._calls.has_waited_for_shared:
            required, calls = next(iter(self.held.items()))
            raise self._refuse(f"begin {calls[0].key!r}", required)

    # What is required

    @cached_property
    def _marked(self) -> list[str]:
        return marked_calls(self._records)

    @cached_property
    def _kept(self) -> list[KeptPosition]:
        return unsettled_positions(self._records)

    def _is_reached(self, call: str) -> bool:
        return call in self._called or call in self._calls.each_of

    def unreached_in_handlers(self) -> list[str]:
        """Returns the calls of handlers that the replay has not made so far."""
        self._marked[:] = filterfalse(self._is_reached, self._marked)
        return self._marked

    def _find_unreached(self, new_call: str | None) -> str | None:
        """Returns a call that has to precede a new call, or the return if that is `None`.

        A handler may replace one of its own steps. Test: `test_twin_a_retry_completes_the_handler`.
        """
        marked = [] if new_call in self._followers.of_bugs else self.unreached_in_handlers()
        followers = (call for kept in self._succeeded() for call in kept.followers)
        return next(filterfalse(self._is_reached, chain(marked, followers)), None)

    def _succeeded(self) -> list[KeptPosition]:
        """Returns the kept positions at which the replay no longer gets the same failures."""
        return [kept for kept in self._kept if any(step in self._records for step in kept.steps)]

    def _refuse(self, action: str, left: str) -> Nondeterministic:
        """Returns the error of a pass that has left a required call, and makes that error final."""
        self._followers.left = left
        reason = f"was about to {action} without having reached {left!r}"
        for kept in self._succeeded():
            if left in kept.followers:
                return RetriedTooLate(self._records.workflow, kept.call, reason)
        return HandlerLeft(self._records.workflow, left, reason)
