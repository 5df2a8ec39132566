"""Frees slots when a pass or a workflow has ended, for the worker and for `resume`.

[RUN-HOLD-UNREACHED] A workflow whose replay no longer reaches a hold's block, as after a deploy,
    leaves the hold's wait list. The workflow frees the slot too, unless other recorded calls lie
    ahead. If a block under a new key waits for the same limit, the slot is freed in any case, with
    a warning.
[RUN-HOLD-ADDED] If the workflow keeps such a slot while another block waits, the worker warns of a
    deadlock, once for each workflow function.
"""

from collections.abc import Collection
from typing import Protocol

from durable_core import keys
from durable_core.backend.sizes import warn_once
from durable_core.engines.failures import log
from durable_core.errors import Fenced
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.ahead import calls_in
from durable_flow.runtime._engine.passes import ActivePass
from durable_flow.runtime._holds import slots
from durable_flow.runtime._holds.records import Held, open_holds
from durable_flow.runtime.hooks.note import Notes


class HoldersNotes(Notes, Protocol):
    """The records of a workflow that may use `run.hold`."""

    @property
    def hold_markers(self) -> Collection[str]:
        """The keys of the markers of `run.hold`, which are known without a search."""
        ...


async def free_all(store: object, records: HoldersNotes, kept: Collection[Held] = ()) -> None:
    """Frees the slots of a workflow that ends, except the `kept` slots. [RUN-HOLD-ENDS]

    Raises:
        Fenced: Another pass has the workflow, and may be using the slots.
    """
    unfreed = open_holds(records, records.hold_markers)
    if not unfreed:
        return
    claim = records.claim
    if not await records.checkpointer.extend(claim.holder, claim.alive, claim.alive):
        raise Fenced(claim.holder.workflow, claim.holder.token)
    # Free the innermost slot first. Otherwise a replay after a crash could keep it while waiting
    # for an outer one. Test: `test_a_worker_that_dies_between_two_slots_leaves_no_deadlock`.
    for held in reversed(unfreed):
        if held in kept:
            await slots.leave_line(store, claim.holder.workflow, held)
        else:
            await slots.free(store, claim.holder, held, stays_in_line=False)


async def free_ended(active: ActivePass, *, has_failed: bool = False) -> None:
    """Frees the slots that a workflow does not need during a pause, or until a retry."""
    records = active.records
    if (pass_holds := active.replay.admission.holds) is not None:
        now = records.claim.now()
        is_due = any(
            wait.due is not None and wait.due <= now for wait in active.calls.state.suspended
        )
        is_cancelled = history.is_cancellation_pending(records)
        await pass_holds.settle(is_repeated=has_failed or is_due or is_cancelled)
    await _free_unreached(active, has_failed=has_failed)


async def _free_unreached(active: ActivePass, *, has_failed: bool) -> None:
    records = active.records
    claim = records.claim
    pass_holds = active.replay.admission.holds
    unfreed = open_holds(records, records.hold_markers)
    unreached = [
        held for held in unfreed if pass_holds is None or not pass_holds.has_reached(held.key)
    ]
    if not unreached:
        return
    blocks = {held.key for held in unreached}
    lies_ahead = set(calls_in(records.loaded).values()) - {*active.replay.names.reached, *blocks}
    reached = [held for held in unfreed if held.key not in blocks]
    in_use = {held.limit for held in reached}
    awaited = {held.limit for held in reached if held.key not in records}
    for held in unreached:
        # A block whose key was renamed would wait for its own workflow.
        # Test: `test_a_block_whose_key_is_renamed_does_not_wait_for_itself`.
        is_in_the_way = held.limit in awaited
        stays_in_line = held.limit in in_use or active.steps.limits.waits_in(held.limit)
        if has_failed or (lies_ahead and not is_in_the_way):
            if awaited and not has_failed and held.key in records:
                warn_once(
                    claim.holder.workflow,
                    "added hold",
                    f"keeps the slot of {held.key!r} while an added block waits for "
                    f"{min(awaited)!r}, which may be a deadlock",
                    "Put the new block behind `run.patched`, and then wake the workflow",
                )
            if not stays_in_line:
                await slots.leave_line(claim.store, claim.holder.workflow, held)
            continue
        if lies_ahead and held.key in records:
            log.warning(
                "%s: run.hold(%r) is no longer in the code, and another hold needs the limit %r: "
                "its slot is freed, so other workflows may come between its steps",
                claim.holder.workflow,
                held.key,
                held.limit,
            )
        await slots.free(claim.store, claim.holder, held, stays_in_line=stays_in_line)
        await records.note(keys.LEFT + held.name, None)
