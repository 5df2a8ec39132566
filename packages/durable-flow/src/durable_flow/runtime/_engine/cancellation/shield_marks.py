"""Records that a step or a child in a shield begins, whether or not the workflow is cancelled.

    await run.step("pack", pack)  # `cancel` comes meanwhile, and the pass does not notice it
    await asyncio.shield(run.step("ship", ship))  # the worker dies before the reply

Without a record the next pass would raise `Cancelled` at "ship", and refund a shipped order.
Tests: `test_cancel_shield_marks.py`.

[RUN-CANCEL-SHIELD-BEGUN] Before a shield of the application runs its first step, the pass records a
    marker. A shield with such a step has begun. Any other shield outside a cleanup does not begin
    after `cancel`, unless a step has failed since, or the last pass was cut off or is being
    retried: a stored history may lack the marker.
[RUN-CANCEL-UNREACHED-CHILD] A cancelled workflow that fails before its cleanup cancels its
    children, also if the failure is `CancellationRefused`. It spares a child whose call it has not
    reached, if that child was started in a shield or past a saga's point of no return. A workflow
    that has not reached the call of a child, shielded or not, stays failed.
"""

from asyncio.tasks import sleep

from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._engine.cancellation.strays import own_shielded_scopes
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._engine.suspension.state import PassState
from durable_flow.runtime._introspection.cleanup_blocks import is_only_framework, waiting_frames
from durable_flow.runtime._introspection.futures import has_shield
from durable_flow.runtime._introspection.tasks import Task, awaited_futures
from durable_flow.runtime.history._cancellation import IN_SHIELD


async def mark_shield(step: Call, records: Records, state: PassState) -> None:
    """Records that a shield has begun, if the running task's step is its first in this pass.

    This runs for every step, so it cannot use `Strays`, which tracks tasks only after a
    cancellation.
    """
    shielded = _shielded_place(await _own_place(state))
    is_due = own_shielded_scopes(step.task) if shielded is None else not shielded.is_marked
    if is_due and IN_SHIELD + step.key not in records:
        state.raise_if_over()
        await records.note(IN_SHIELD + step.key, None)
    if shielded is not None:
        shielded.is_marked = True


async def mark_child(child: Call, records: Records, calls: Calls) -> None:
    """Records that the running task's child is shielded, if it is, before the child starts.

        address = order["adress"]  # a deploy adds the bug, and `cancel` comes
        await asyncio.shield(run.child("ship", ...))  # is running

    A pass that fails at the bug never reaches the shield, and would otherwise cancel the child.
    Tests: `test_cancel_unreached_children.py`.
    """
    is_shielded = is_in_shield(child.task, await _own_place(calls.state), calls)
    if is_shielded and IN_SHIELD + child.key not in records:
        calls.state.raise_if_over()
        await records.note(IN_SHIELD + child.key, None)


def is_in_shield(task: Task, place: Branch | None, calls: Calls) -> bool:
    """Returns whether the application has shielded a task, or its saga can no longer be undone."""
    if _shielded_place(place) is not None or own_shielded_scopes(task):
        return True
    return calls.sagas is not None and calls.sagas.shields(task)


async def _own_place(state: PassState) -> Branch | None:
    place = branch.get(None)
    if place is not None and place.is_starting:
        await sleep(0)  # an eager task is wrapped in its shield only after it has paused
        state.raise_if_over()
    return place


def _shielded_place(place: Branch | None) -> Branch | None:
    """Returns this branch or its nearest ancestor whose task the application has shielded."""
    while place is not None and (creator := place.living_creator()) is not None:
        task = place.living_task
        if task and has_shield(task) and not _is_awaited_by_framework(task, creator.living_task):
            return place
        place = creator
    return None


def _is_awaited_by_framework(task: Task, creator: Task | None) -> bool:
    if creator is None or task not in awaited_futures(creator):
        return False
    return is_only_framework(waiting_frames(creator)[:1])
