"""Completes the start of a child that has ended before its parent could record the start.

    quote = asyncio.create_task(run.child("quote", …))  # the worker dies as it starts this
    expired = asyncio.create_task(run.sleep("expired", HOUR))

Without its record the call would count as work to do, and lose to the overdue sleep.
Test: `test_a_race_keeps_its_winner_after_a_crash_at_any_write`.

[RUN-CHILD-UNRECORDED] A child ranks in a race by its end, also if a crash came between the child's
    start and the record of that start. A worker stores the missing record before the pass begins,
    so a fork keeps the child too. No recorded winner changes.
"""

from functools import partial

from durable_core import keys
from durable_core.engines.stores import load_at_least
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.history._children import noted_children, starting_call


async def record_ended_children(records: Records) -> None:
    """Stores the missing `child:` record of each child that has reported its end."""
    if not records.may_have_children:
        return
    # Consider only the children started after `cancelled:`. An earlier call has to replay the
    # cancellation as it first happened.
    candidates = records.after(keys.CANCELLED) if keys.CANCELLED in records else records
    for child in sorted(noted_children(candidates)):
        key = starting_call(records, child)
        is_missing = keys.ENDED + child in records and keys.CHILD + key not in records
        if is_missing and await _is_child_of(records, key, child):
            await records.record(keys.CHILD + key, child)


async def _is_child_of(records: Records, key: str, child: str) -> bool:
    """Returns whether the call `key` started a child. That is assumed if the child was purged.

        await run.child("ship", "shipment/1", returns=str)  # as in the iteration before `Again`

    That call is refused, and must not get the end of the earlier iteration's child.
    Test: `test_a_refused_call_does_not_adopt_the_child_of_an_earlier_iteration`.
    """
    load = partial(load_at_least, records.checkpointer, child, [keys.PARENT])
    of_child = await records.claim.insist(key, load)
    return keys.PARENT not in of_child or of_child[keys.PARENT] == records.parent_record(key)
