"""`FailedChildren`: a cancelled parent checks whether its failed children are running again.

    try:
        await run.child("deliver", "shipment/1", returns=str)  # was revived, and is shipping
    except Cancelled:
        await run.step("refund", refund)

The parent's history has only the first end of a child, here its failure. Unless the parent asks the
store, it would refund while the child is shipping.
Tests: `test_cancelled_families.py`.

[RUN-CANCEL-FAMILY] A cancelled parent waits while a child that has reported a failure, or a
    descendant of one, is in a turn or is due in the parent's queue. It looks again at intervals
    that double from a second up to a minute. It does not wait for a call that is shielded or given
    up, nor for a child that stays failed up to the cancellation of the parent's only branch. The
    worker warns once after a minute, or if the store has no catalog to ask.

Reason for RUN-CANCEL-FAMILY: Another queue may have no worker, and a cleanup may wait for weeks. So
a parent that waited for each end might never refund.

[RUN-CANCEL-REVIVED] If a revived parent has passed its revival on, and the child finishes before
    the parent gets `Cancelled`, the call returns the result. A parent that is still failed gets
    `Cancelled` although its child has finished, and the worker warns. A revived call in another
    branch waits for its child's end, and raises `Cancelled` unless that is a result.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import datetime, timedelta

from durable_core import keys
from durable_core.contract import Catalog, Durable, Finished, Listed, offers
from durable_core.engines.failures import log
from durable_core.engines.stores import listed_in, thresholds
from durable_core.errors import NotParsed
from durable_flow.runtime import history
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._cancellation import give_up_command
from durable_flow.runtime.history._revived_children import (
    AWAITED_SINCE,
    FIRST_CHOICE,
    HAS_WARNED,
    has_failed_child,
    is_reopened,
    waiting_since,
)
from durable_flow.runtime.history._times import moment_at

_SOONEST_LOOK = timedelta(seconds=1)
_LATEST_LOOK = timedelta(minutes=1)


class FailedChildren:
    """One check of the failed children, before a call is chosen to raise `Cancelled`.

    Attributes:
        awaited: The name of a call whose child, or a descendant, is still active, or `""`.
        has_results: Whether the check has recorded a child's result, for the next pass to return.
    """

    def __init__(
        self, records: Records, open_calls: Collection[str], is_given_up: Callable[[str], bool]
    ) -> None:
        self._records = records
        self._open_calls = set(open_calls)
        self._is_given_up = is_given_up
        self._children: dict[str, str] = {}  # the ids of the failed children, by call name
        self._finished: set[str] = set()
        # The descendants that may still be running, on a store that cannot list workflows.
        self._unknown: set[str] = set()
        self.awaited = ""
        self.has_results = False

    async def look(self, durable: Durable, spared: Collection[str]) -> None:
        """Asks the store whether the failed children are active again.

        Call this before cancelling the children, because a cancelled child is due and looks active.
        """
        self._children = {
            call: str(child)
            for call, child in self._records.children().items()
            if has_failed_child(self._records, call) and call not in spared
        }
        for call in self._children:
            await self._look_at(durable, call)

    async def look_at_woken(self, durable: Durable) -> None:
        """Checks the failed children again after cancelling them, if their calls need them to end.

            await asyncio.gather(run.awaiting("paid", bool), deliver_or_restock(run))

        The second branch cleans up only if its child ends before the function does. A revived call
        may also get a result.
        Test: `test_each_branch_cleans_up_whose_child_had_failed`.
        """
        if self.awaited or AWAITED_SINCE in self._records or not offers(durable, Catalog):
            return
        has_branches = len(self._open_calls) > 1
        for call in self._children:
            if is_reopened(self._records, call) and (has_branches or self._is_revived(call)):
                await self._look_at(durable, call)

    async def _look_at(self, durable: Durable, call: str) -> None:
        """Checks whether the child of a call is active, and records its result if it was revived.

        The state is read before the result, so that a child that ends in between is not missed.
        """
        child = self._children[call]
        has_to_ask = not self.awaited and not self._is_given_up(call)
        if has_to_ask and await self._is_at_work(durable, child, self._records.workflow):
            self.awaited = call
        if self._is_revived(call):
            await self._take_result(durable, call, child)

    def _is_revived(self, call: str) -> bool:
        return call in self._open_calls and waiting_since(self._records, call) is not None

    @property
    def undisturbed(self) -> Collection[str]:
        """The calls whose children an earlier pass has cancelled, and which must be left alone.

        Cancelling them again would wake them. If the queue has a backlog, each check would then
        find a child that is due, and keep waiting.
        Test: `test_a_look_wakes_no_child`.
        """
        return self._children if self.awaited and AWAITED_SINCE in self._records else ()

    def was_first_choice(self, call: str) -> bool:
        """Returns whether a call was about to be chosen when the wait for the children began.

        The same call is chosen after the wait, although a later pass may make its calls in another
        order.
        Test: `test_twin_the_wait_does_not_change_which_call_is_chosen`.
        """
        return self._records.get(FIRST_CHOICE) == call

    async def next_look(self, now: datetime, chosen: str) -> datetime:
        """Returns when to check the children again, and warns once if the wait is long.

        The parent has to poll, because a descendant that suspends does not wake it.
        """
        if AWAITED_SINCE not in self._records:
            await self._records.note(FIRST_CHOICE, chosen)
            await self._records.note(AWAITED_SINCE, now.isoformat())
        waited = now - moment_at(self._records, AWAITED_SINCE)
        if waited >= _LATEST_LOOK and HAS_WARNED not in self._records:
            log.warning(
                "%s: is cancelled, and still waits for %s or a workflow below it. To clean up "
                "now, although that work may still take effect: %s",
                self._records.workflow,
                self._children[self.awaited],
                give_up_command(self._records.workflow, self.awaited),
            )
            await self._records.note(HAS_WARNED, None)
        return now + min(max(waited, _SOONEST_LOOK), _LATEST_LOOK)

    def warn(self, chosen: str) -> None:
        """Warns of work by the children that the parent's cleanup may not account for."""
        if self._children.get(chosen) in self._finished:
            log.warning(
                "%s: gets Cancelled at %r, although its child %s was retried and has finished: "
                "check whether the cleanup undoes the child's work",
                self._records.workflow,
                chosen,
                self._children[chosen],
            )
        if self._unknown:
            log.warning(
                "%s: begins its cleanup although %s may still run a step, because this store "
                "cannot list workflows: check whether that step has taken effect",
                self._records.workflow,
                min(self._unknown),
            )

    async def _is_at_work(self, durable: Durable, child: str, parent: str) -> bool:
        """Returns whether a child or a descendant is running, or is due in the parent's queue."""
        before = await _listed(durable, child)
        try:
            records = await durable.checkpointer.load(child)
        except NotParsed:  # the child's queue may have another codec
            return _is_active(before)
        if history.parent_of(records) != parent:
            return False
        if keys.OUTCOME in records:
            outcome = history.read_outcome(records[keys.OUTCOME])
            if isinstance(outcome, Finished) and keys.CANCELLED not in records:
                self._finished.add(child)
        elif before is None and await durable.result(child) is None:
            self._unknown.add(child)
        if _is_active(before):
            return True
        # Even a child that has ended may have left its own children running.
        below = _open_children(records)
        for grandchild in below:
            if await self._is_at_work(durable, grandchild, child):
                return True
        if before is None or not below:
            return False
        # Check the child again. A grandchild that ended meanwhile may have woken it, and it may
        # have started or revived another grandchild.
        after = await _listed(durable, child)
        return after is not None and (_is_active(after) or after.moved != before.moved)

    async def _take_result(self, durable: Durable, call: str, child: str) -> None:
        with suppress(NotParsed), thresholds.copying():  # the child's queue may have another codec
            ended = await durable.result(child)
            if ended is not None and "value" in (end := history.child_end_record(ended)):
                await self._records.record(call, end["value"])
                self.has_results = True


async def _listed(durable: Durable, workflow: str) -> Listed | None:
    return await listed_in(durable, workflow) if offers(durable, Catalog) else None


def _is_active(listed: Listed | None) -> bool:
    if listed is None:
        return False
    return listed.state == "running" or (listed.state == "due" and not listed.other_queue)


def _open_children(records: history.History) -> list[str]:
    """Returns the children that have reported no end, or a failure."""
    return [
        str(child)
        for call, child in history.children(records).items()
        if f"{keys.ENDED}{child}" not in records or has_failed_child(records, call)
    ]
