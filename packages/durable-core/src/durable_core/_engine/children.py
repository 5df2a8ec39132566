"""Workflows that a body starts, and how their end comes back to it. [RUN-CHILD]"""

from collections.abc import Mapping
from typing import cast

from durable_core._engine.records import Records, last_attempt
from durable_core._plain_form import is_list
from durable_core._store_calls import revive_failed, send_to_engine
from durable_core.codec import first_by_value
from durable_core.contract import Durable, E_contra, Failed, Finished
from durable_core.errors import Misconfigured
from durable_core.keys import (
    BEGAN,
    CANCEL,
    CANCELLED,
    ENDED,
    INBOX,
    INPUT,
    ORDER,
    OUTCOME,
    PARENT,
    check_workflow,
)
from durable_core.sealing import Sealer


async def start_child(
    durable: Durable[E_contra] | None, caller: list[object], child: str, value: object
) -> object:
    """Starts a child, and returns how it ended, or `None` while it has not.

    Repeating this does no harm.

    The child's first record says who waits for it, so that each of its passes knows. A mistake in
    the call is returned as `Misconfigured`, not raised, so that it is not confused with an error of
    the store.
    """
    parent, key = caller[:2]
    if durable is None:
        return Misconfigured(
            f"only a worker can start {child!r}, and this pass of {parent!r} was given a "
            "checkpointer alone"
        )
    linked = first_by_value(
        durable, caller, await durable.checkpointer.supply(child, PARENT, caller)
    )
    records = await durable.checkpointer.load(child)
    if not linked.first or next(iter(records), None) != PARENT:
        return Misconfigured(
            f"{key!r} of workflow {parent!r} cannot be the parent of {child!r}, which was started "
            "before: take another id for another workflow, also in each turn of `Again`"
        )
    given = await (durable.checkpointer.supply if OUTCOME in records else durable.arrive)(
        child, INPUT, value
    )
    given = first_by_value(durable, value, given)
    # else it has begun again since
    if not given.first and (await durable.checkpointer.history(child))[INPUT].token is None:
        return Misconfigured(
            f"{key!r} of workflow {parent!r} starts {child!r}, which was started before with "
            "another input: take another id for another workflow"
        )
    ended = None if len(records) == 1 else await durable.result(child)
    return None if ended is None else as_record(Sealer.of(durable).reveal(ended))


def parent_of(records: Mapping[str, object]) -> str | None:
    """Returns the id of the workflow that waits for this one, if there is one."""
    return str(caller[0]) if is_list(caller := records.get(PARENT)) and caller else None


def last_began(records: Mapping[str, object]) -> object:
    """Returns the last `began:` record, or `None` if there is none or a pass has recorded something
    else since.
    """
    # none is progress
    own = (
        key for key in reversed(list(records)) if not key.startswith((INBOX, CANCEL, ENDED, ORDER))
    )
    return records[last] if (last := next(own, "")).startswith(BEGAN) else None


def how_it_ended(record: object) -> str:
    """Returns "Failed", "Cancelled" or "Deleted" where a parent's record says that of its child,
    and else an empty text.
    """
    return (
        str(cast("Mapping[str, object]", record).get("kind", ""))
        if isinstance(record, Mapping)
        else ""
    )


async def cancel_children(
    durable: Durable[E_contra], records: Records[E_contra], reason: str
) -> bool:
    """Cancels the children that have not ended, and returns whether there are any. [RUN-CHILD]

    If this workflow was cancelled, so are its failed children: they may have children of their
    own. [RUN-CANCEL-FAILED]
    """
    are_running = False
    for name, child in records.children().items():
        if records.has_former_names and not await _is_child(
            durable, child, records.claim.holder.workflow
        ):
            continue
        end = f"{ENDED}{child}"
        if end not in records:
            are_running |= await _cancel_child(durable, str(child), reason)
            continue
        last = last_attempt(records, name)[1]
        was_revived = last is not None and last["due"] is not None
        if was_revived or (CANCEL in records and how_it_ended(records[end]) == "Failed"):
            # it tells its end only once, so nobody can wait for a second one
            await _cancel_child(durable, str(child), reason)
    return are_running


async def _is_child(durable: Durable[E_contra], child: object, parent: str) -> bool:
    """Returns whether a record under `child:` names a child, and is not the result of a step with
    that name.

    Clauses: [RUN-OLD-KEYS]
    """
    try:
        check_workflow(cast("str", child))
    except (TypeError, ValueError):
        return False
    return parent_of(await durable.checkpointer.load(str(child))) == parent


async def _cancel_child(durable: Durable[E_contra], child: str, reason: str) -> bool:
    """Cancels a child, and returns whether it exists.

    If it has failed it runs again, unless it failed in its cleanup.
    """
    exists = await send_to_engine(durable, child, CANCEL, reason)
    has_failed = exists and isinstance(await durable.result(child), Failed)
    if has_failed and CANCELLED not in await durable.checkpointer.load(child):
        await revive_failed(durable, child)
    return exists


def as_record(ended: Finished[object] | Failed) -> object:
    """Returns what a parent's record says of the end of its child."""
    if isinstance(ended, Finished):
        ended = ending(ended.value)
    if isinstance(ended, Finished):
        return {"value": ended.value}
    return {"kind": "Cancelled" if ended.cancelled else "Failed", "message": ended.reason}


def ending(value: object) -> Finished[object] | Failed:
    """Turns a stored outcome into `Finished`, or into `Failed` if the workflow was cancelled.

    Clauses: [RUN-CANCEL]
    """
    match value:
        case {"cancelled:": str(reason)}:
            return Failed(reason, cancelled=True)
        case _:
            return Finished(value)
