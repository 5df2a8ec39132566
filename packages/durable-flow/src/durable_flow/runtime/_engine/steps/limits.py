"""`Limits`: gets slots for steps with `limit=`, and leaves wait lists that are abandoned.

A limit implements `Limiting`, of the gate hook. Its *entrance* asks for slots on behalf of one
pass.

[RUN-STEP-WITHDRAW] A workflow leaves the wait list of a limit when no step of the workflow waits
    there any more: within a second while another step runs, and else at the end of the pass. A step
    asks for no slot once the pass is over, nor while a replay is about to cancel the step.
[RUN-STEP-WITHDRAW-UNREACHED] The workflow also leaves the list if the pass does not reach the step,
    because the pass fails earlier or a deploy has removed the step. A marker therefore names the
    lists in which the workflow has waited. Under a worker the workflow leaves as soon as another
    step runs, so the waiters of a removed limit do not wait for each other's steps. The workflow
    stays in a list used by any of its holds.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import cached_property
from typing import Protocol, cast, runtime_checkable

from durable_core import keys
from durable_core.contract import Recorded, Wait, Withdrawals, offers
from durable_core.errors import Fenced
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._holds.records import open_holds
from durable_flow.runtime.hooks.gate import Entrance, Limiting


@runtime_checkable
class _Leavable(Protocol):
    """A limit's `Entrance` that keeps the workflow in a wait list after the pass has ended.

    An entrance with several lists has the other lists' names in `further_lists`.
    """

    @property
    def wait_list(self) -> str:
        """The name of the list. Limits that are not equal may share a list."""
        ...

    async def withdraw(self) -> None:
        """Gives up the workflow's position in the list, if any."""


def _lists_of(entrances: Iterable[Entrance]) -> set[str]:
    names: set[str] = set()
    for one in entrances:
        if isinstance(one, _Leavable):
            names.update([one.wait_list], getattr(one, "further_lists", ()))
    return names


class Limits:
    """Runs one pass's steps under their limits, and leaves the wait lists it no longer needs.

        trying = asyncio.create_task(run.step("try", render, limit=GPU))  # joins the wait list
        await run.awaiting("give up", bool)
        trying.cancel()
        await run.step("cpu", render_slowly)  # meanwhile nobody may have to wait behind "try"

    A workflow keeps its position from pass to pass. So a step that ends without a result may have
    left a position behind, also in an earlier pass: the step's limit is *abandoned*, until
    `withdraw` leaves the list.
    Test: `test_a_workflow_that_goes_on_with_a_long_step_leaves_the_list`.
    """

    def __init__(self, calls: Calls, records: Records) -> None:
        self._calls = calls
        self._records = records
        self._entrances: dict[Limiting, Entrance] = {}
        self._asking: dict[str, Entrance] = {}  # by the keys of the steps that want a slot
        # The steps that were still waiting when the end of the pass cancelled them.
        self._cut_off: dict[str, Entrance] = {}
        self._abandoned: list[Limiting] = []
        # The number of the latest record that names the workflow's wait lists.
        self._marker_count = 0
        self._left: set[str] = set()  # the lists in which the workflow surely has no position

    @cached_property
    def _withdrawing(self) -> asyncio.Lock:
        return asyncio.Lock()

    def entrance(self, limit: Limiting) -> Entrance:
        """Returns the object through which this pass asks a limit for slots."""
        if limit not in self._entrances:
            self._entrances[limit] = limit.entrance(self._records.claim, self._records.checkpointer)
        return self._entrances[limit]

    async def run(
        self, entrance: Entrance, call: Call, attempt: Callable[[], Awaitable[Recorded]]
    ) -> Recorded | Wait:
        """Asks for a slot and makes the attempt, unless the step could not begin anyway.

            await asyncio.gather(*(run.step(page, render, limit=RATE) for page in pages))

        If the pass has suspended by the time a step gets here, a slot would use up the rate for
        nothing. Test: `test_a_suspended_pass_asks_for_no_slot`.
        """
        try:
            self._calls.state.raise_if_over()
            self._asking[call.key] = entrance
            await self._wait_until_settled()
        except BaseException:
            entrance.stop_waiting(call)
            raise
        ended = await entrance.run(call, attempt)
        if isinstance(ended, Wait):
            self._left.clear()
        else:
            del self._asking[call.key]
            if self._recorded_lists():
                self._left |= _lists_of([entrance])
        return ended

    async def _wait_until_settled(self) -> None:
        """Delays a request for a slot until parked calls are released, and withdrawals are done.

            async def try_when_told():
                await run.awaiting("go", bool)
                await run.step("try", render, limit=RATE)

            trying = asyncio.create_task(try_when_told())
            await run.awaiting("give up", bool)  # both answers have arrived between two passes
            trying.cancel()

        The workflow comes to "try" while "give up" is parked. A slot for "try" would use up the
        rate, although the step never begins. The waste can still happen if the cause of the
        cancellation comes during the request.
        Test: `test_a_step_that_a_parked_answer_will_cancel_takes_no_slot`.

        In the example of `Limits`, a step after "cpu" may ask for `GPU` while the withdrawal of
        "try" is in flight to the store. That withdrawal would take the new step off the wait list.
        Test: `test_a_step_that_asks_during_a_withdrawal_stays_in_the_wait_list`.
        """
        order = self._calls.order
        if order is not None and order.delays_steps:
            await order.admit()
        async with self._withdrawing:
            self._calls.state.raise_if_over()

    def end_step(self, key: str, limit: Limiting) -> None:
        """Ends the wait of a step that has returned or raised. A suspended step still waits."""
        if self._calls.state.suspended:
            return
        entrance = self._asking.pop(key, None)
        if entrance is not None and self._calls.state.is_closed:
            self._cut_off[key] = entrance
        if self._records.result_of(key) is None and limit not in self._abandoned:
            self._abandoned.append(limit)

    @property
    def is_used(self) -> bool:
        """Whether the workflow may be in a limit's wait list, from this pass or an earlier one."""
        return bool(self._entrances or self._abandoned or self._recorded_lists())

    @property
    def has_abandoned(self) -> bool:
        """Whether there may be a wait list to leave, and `withdraw` is not already running."""
        return bool(self._abandoned or self.unreached_lists()) and not self._withdrawing.locked()

    def unreached_lists(self) -> set[str]:
        """Returns the wait lists that an earlier pass joined, and this one has not reached.

            await run.step("render", render)  # a deploy has removed `limit=GPU`

        The workflow is still in the list of `GPU`. If the workflow left only at the end of the
        pass, the waiters behind would wait for the running step.
        Test: `test_all_begin_while_the_first_still_runs`.
        """
        noted = self._recorded_lists()
        if not noted or not offers(self._records.claim.store, Withdrawals):
            return set()
        return noted - _lists_of(self._entrances.values()) - self._lists_of_holds() - self._left

    def _lists_of_holds(self) -> set[str]:
        """Returns the wait lists that a `run.hold` may be in, which steps must not leave.

            await run.step("render", render, limit=GPU)  # has waited, so a marker names the list
            async with run.hold("film", GPU): ...  # waits there now

        Test: `test_a_hold_stays_in_a_list_in_which_a_step_has_waited`.
        """
        return {held.limit for held in open_holds(self._records, self._records.hold_markers)}

    async def withdraw(self) -> None:
        """Leaves the wait lists in which no step waits any more. Call this when the replay is over.

            trying.cancel()  # as in `Limits`
            await run.step("again", render, limit=GPU)

        Each replay abandons the limit anew. To leave the list at that moment would cost "again" its
        position. Test: `test_a_replay_of_the_step_that_gave_up_costs_a_later_one_no_position`.

        This method raises nothing: a waiter that stays is passed over after a while.
        """
        async with self._withdrawing:
            while self._abandoned and self._calls.state.lost is None:
                with suppress(Exception):
                    entrance = self.entrance(self._abandoned[0])
                    in_use = self._lists() | self._lists_of_holds()
                    own = _lists_of([entrance])
                    if isinstance(entrance, _Leavable) and in_use.isdisjoint(own):
                        await entrance.withdraw()
                        self._left |= own
                del self._abandoned[0]
            if self._calls.state.lost is None:
                with suppress(Exception, Fenced):
                    await self._update_noted_lists()

    def waits_in(self, wait_list: str) -> bool:
        """Returns whether a step waits in a list, so that no hold may give up the position."""
        return wait_list in self._lists()

    def _lists(self) -> set[str]:
        """Returns the wait lists in which a step waits.

        If `Cancelled` leaves a `gather`, the pass ends first, and then waits for the cleanups of
        the branches. Test: `test_the_cleanup_of_a_branch_keeps_its_position_after_a_cancel`.
        """
        running = set(self._calls.executing_keys)
        entrances = {entrance for key, entrance in self._asking.items() if key not in running}
        if self._cut_off:
            awaited = {wait.key for wait in self._calls.state.suspended}
            entrances.update(self._cut_off[key] for key in awaited & self._cut_off.keys())
        return _lists_of(entrances)

    async def _update_noted_lists(self) -> None:
        """Leaves the recorded wait lists in which no step waits, and records the current ones.

            scene = settings["scene"]  # after a deploy this raises `KeyError`
            await run.step("render", render, scene, limit=GPU)  # an earlier pass has waited here

        This pass never learns of `GPU`, so only the marker of the earlier pass names the list.
        Test: `test_waiters_that_never_get_to_their_step_again_leave`.
        """
        claim = self._records.claim
        noted = self._recorded_lists()
        current = self._lists()
        stale = noted - current - self._lists_of_holds() - self._left
        if offers(claim.store, Withdrawals):
            for name in sorted(stale):
                await claim.store.withdraw(claim.holder.workflow, name)
                self._left.add(name)
        # The rule [RUN-HOLD-CHILDREN] depends on this record too.
        if current - noted and claim.store is not None:
            await self._records.note(f"{keys.WAIT_LISTS}{self._marker_count + 1}", sorted(current))

    def _recorded_lists(self) -> set[str]:
        """Returns the lists in which the workflow may have a position from an earlier pass."""
        while f"{keys.WAIT_LISTS}{self._marker_count + 1}" in self._records:
            self._marker_count += 1
        if not self._marker_count:
            return set()
        names = self._records[f"{keys.WAIT_LISTS}{self._marker_count}"]
        return set(cast("list[str]", names))  # as `_update_noted_lists` wrote it
