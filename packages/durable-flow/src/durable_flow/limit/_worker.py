"""The worker's side of limits: frees the slots of `run.hold`, and retries at a `Limit` of 0.

The slots are freed before the store gets the turn's decision. Afterwards a crash would leave them
behind, and a revived workflow could be relying on them. [RUN-HOLD-ENDS] [RUN-HOLD-LEAVE]

[RUN-WORK-CLOSED-LIMIT] A workflow that raises the error of a `Limit` of 0 is tried again after
    20 to 40 seconds, without end and without using up an attempt, because the number may change.
    That does not hold for a `Limit` that a step function makes, or for a job that is cancelled.
"""

import asyncio
from contextlib import suppress
from datetime import timedelta

from durable_core import Retry
from durable_core.contract import Durable
from durable_core.errors import DurableError, Fenced, Unread
from durable_core.keys import PARENT, STARTED, WAIT_LISTS
from durable_flow.runtime._interface.holds import (
    Held,
    bequeath,
    free_above,
    free_all,
    free_if_ended,
    holds_kept_by_children,
    is_of_closed_limit,
    open_holds,
)
from durable_flow.runtime._interface.turns import (
    Chore,
    Decision,
    Fail,
    Feature,
    Finish,
    HandBack,
    Registration,
    TurnNotes,
    TurnView,
)
from durable_flow.runtime.run import Again

_AT_CLOSED_LIMIT = Retry(first=timedelta(seconds=40))


class Holds(Feature):
    """Frees a workflow's slots at the end of a turn, and those that its parent keeps for it."""

    def __init__(self, turn: TurnView) -> None:
        self._turn = turn

    async def release(self, decision: Decision) -> None:
        """Frees the slots that the workflow does not need after a decision.

        Raises:
            Unread: A message came that the workflow has to see before finishing.
        """
        turn, records = self._turn, self._turn.notes
        if isinstance(decision, HandBack) or (records is not None and not records.hold_markers):
            return
        if not (isinstance(decision, Finish) or _is_final_failure(decision)):
            await turn.free_unneeded_holds(has_failed=isinstance(decision, Fail))
            return
        if records is None:
            try:
                records = await turn.load_notes()
            # If the history cannot be read, the next waiter for the limit frees the slots.
            except DurableError:
                return
        if isinstance(decision, Finish) and turn.depends_on_empty_inbox:
            await _refuse_if_unread(decision, records)
        kept = await _kept_for_children(turn, records) if _is_bad_end(decision) else []
        if isinstance(decision, Finish):
            await bequeath(turn.store, turn.workflow, kept, records)
        await free_all(turn.store, records, kept)

    async def follow_up(self, accepted: Decision | None) -> None:
        """Frees more slots once the store has accepted or refused the turn's decision."""
        if (records := self._turn.notes) is not None:
            await _free_after(accepted, self._turn.store, records)


async def _free_while_running(turn: TurnView) -> None:
    """Frees the slots of the blocks that a running pass has left."""
    if turn.has_ended_holds:
        with suppress(Exception, Fenced):  # after an error, the next call or pause frees them
            await turn.free_ended_holds()


def _is_final_failure(decision: Decision | None) -> bool:
    return isinstance(decision, Fail) and decision.is_permanent


def _is_bad_end(decision: Decision | None) -> bool:
    """Returns whether a workflow ends as cancelled or failed, so its children may still run.

    Even a cancellation may end a failed workflow before the cleanups of its children.
    """
    is_cancelled = isinstance(decision, Finish) and decision.ending == "cancelled"
    return is_cancelled or _is_final_failure(decision)


async def _kept_for_children(turn: TurnView, records: TurnNotes) -> list[Held]:
    """Returns the holds that a failed or cancelled workflow keeps for its running children.

    Clauses: [RUN-HOLD-CHILDREN]
    """
    if not records.hold_markers:
        return []
    holds = open_holds(records, records.hold_markers)
    entered = (held for held in holds if not turn.has_left(held))
    return await holds_kept_by_children(turn.store, records.workflow, records, entered)


async def _refuse_if_unread(finish: Finish, records: TurnNotes) -> None:
    """Keeps the slots of a workflow whose finish the store would refuse. [RUN-RECEIVE-NONE]

        if await run.pending("notes", str, after=None):  # is empty, and a message comes just after
            await run.step("note", note)

    The next pass runs the step, and needs the slot of the workflow's `limit=` for the step. Test:
    `test_a_finish_that_a_message_delays_keeps_the_slot`.
    """
    is_restart = isinstance(finish.value, Again)
    if finish.seen is not None and not is_restart:
        await records.refresh()
        if records.entries(finish.seen or None):
            raise Unread(records.workflow)


async def _free_after(accepted: Decision | None, store: Durable, records: TurnNotes) -> None:
    """Frees the slots of a lost or badly ended workflow, and those that were kept for it.

    A pass may have taken a slot while `delete` was at work, and `delete` has not seen the slot. The
    last child may have ended while the parent was failing. And this workflow may be such a child.
    Tests: `test_a_slot_that_is_taken_during_a_deletion_is_freed`,
    `test_a_child_that_ends_while_its_parent_fails_frees_the_slot`.
    """
    is_lost = accepted is None or accepted.ending == "lost"
    has_holds = bool(records.hold_markers)
    may_hold = has_holds and (is_lost or (_is_bad_end(accepted) and records.may_have_children))
    has_finished = isinstance(accepted, Finish) and not isinstance(accepted.value, Again)
    has_ended = has_finished or _is_final_failure(accepted)
    may_wait = has_holds or f"{WAIT_LISTS}1" in records
    may_free_above = (has_ended or may_wait) and STARTED in records and PARENT in records
    if not (may_hold or may_free_above):
        return
    workflow = records.workflow
    with suppress(Exception):  # after an error, the next waiter for the limit frees them
        async with asyncio.timeout(records.claim.alive.total_seconds() / 10):
            if may_hold:
                await free_if_ended(store, workflow, open_holds(records, records.hold_markers))
            await free_above(store, workflow, records, has_ended=has_ended)


def _pick(turn: TurnView, _ending: str) -> Holds | None:
    notes = turn.notes
    may_hold = notes is None or bool(notes.hold_markers) or PARENT in notes
    return Holds(turn) if may_hold else None


def _chore_of(turn: TurnView) -> Chore | None:
    return _free_while_running(turn) if turn.has_ended_holds else None


def _backoff_at_closed_limit(
    _settings: object, _failures: int, error: BaseException | None, _workflow: str
) -> timedelta | None:
    return _AT_CLOSED_LIMIT.delay(1) if is_of_closed_limit(error) else None


REGISTRATION = Registration(chore=_chore_of, backoff=_backoff_at_closed_limit, pick_at_end=_pick)
