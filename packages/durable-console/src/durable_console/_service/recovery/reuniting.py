"""How `durable wake` repairs a parent that waits for a child in vain, because a write was lost."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import assert_never

from durable_console._service.reading.encoded import check_codec
from durable_console._service.recovery.parted_children import Loss, PartedChild
from durable_console._service.text.formatting import count
from durable_core import Store, keys
from durable_core.contract import Listed
from durable_core.engines.records import command_line
from durable_flow.runtime import history
from durable_flow.runtime._interface.histories import Inspection
from durable_flow.runtime._interface.operators import repeat_report

START_CHILDREN = "--start-children"
MAY_RUN_AGAIN = "A child that has finished and passed its retention would then run again."

# Assume that finished workflows are kept at least this long. Only workers know the real retention.
_SHORTEST_RETENTION = timedelta(hours=1)


def describe(parent: str, parted: Sequence[PartedChild]) -> str:
    """Returns why a parent is stuck, and what `durable wake` will do."""
    unknown = [one for one in parted if one.loss is Loss.CHILD]
    first = (unknown or parted)[0]
    problem, cure = _problem_and_cure(first.loss)
    wake = command_line("wake", parent, options=[START_CHILDREN] if unknown else [])
    said = f"{parent} is stuck: it waits for its child {first.child}, {problem}. `{wake}` {cure}"
    if len(parted) == 1:
        return said
    others = count(len(parted) - 1, "other child", "other children")
    return f"{said} The command also covers {others}."


def _problem_and_cure(loss: Loss) -> tuple[str, str]:
    match loss:
        case Loss.REPORT:
            return "which has ended, but whose report was lost", "passes that end on."
        case Loss.CHILD:
            return "which the store does not have", f"starts it. {MAY_RUN_AGAIN}"
        case Loss.INPUT:
            return "whose input was lost", "starts it."
        case Loss.LINK:
            return "which does not know its parent", "links them."
        case Loss.WAKEUP:
            return "whose start was lost", "lets the cancellation go on without it."
        case _:
            assert_never(loss)


async def reunite(
    store: Store, parent: Listed, parted: Sequence[PartedChild], *, starts_unknown: bool
) -> list[str]:
    """Repeats the lost writes, and returns a line for each child. The caller wakes the parent.

    Raises: `ValueError` if the store was opened with another codec than the application's.
    """
    await check_codec(store, parent.workflow)
    records = await store.checkpointer.load(parent.workflow)
    now = await store.scheduler.now()
    said: list[str] = []
    for one in parted:
        if one.loss is Loss.CHILD and not (starts_unknown or _is_start_meant(parent, one, now)):
            wake = command_line("wake", parent.workflow, options=[START_CHILDREN])
            said.append(
                f"the store does not have its child {one.child}, so it will keep waiting. "
                f"`{wake}` starts that child. {MAY_RUN_AGAIN}"
            )
        else:
            said.append(await _repeat_write(store, parent.workflow, records, one))
    return said


def _is_start_meant(parent: Listed, one: PartedChild, now: datetime) -> bool:
    """Returns whether a plain `wake` asks for the start of an unknown child.

    It can have no other purpose if the parent waits only for children. But it may come from a
    script that wakes every workflow, so the child also has to be too young to have been purged.
    """
    has_other_purpose = any(wait.kind != "child" for wait in parent.waiting)
    return not has_other_purpose and now - one.started_at < _SHORTEST_RETENTION


async def _repeat_write(
    store: Store, parent: str, records: history.History, one: PartedChild
) -> str:
    match one.loss:
        case Loss.REPORT:
            if await repeat_report(store, parent, one.child):
                return f"it now has the end of its child {one.child}, whose report was lost"
            return f"its child {one.child} was retried or deleted just now: check again later"
        case Loss.CHILD | Loss.INPUT:
            request = Inspection(records).call(one.call).start_request_key
            await store.checkpointer.supply(parent, request, None)
            said = f"a worker will start its child {one.child}"
            if one.loss is Loss.INPUT:
                return f"{said}, whose start was lost"
            return f"{said}, which the store does not have. {MAY_RUN_AGAIN}"
        case Loss.LINK:
            life = records[keys.LIFE] if keys.LIFE in records else None
            link = history.parent_record(parent, one.call, life)
            await store.checkpointer.supply(one.child, keys.PARENT, link)
            return (
                f"its child {one.child} now knows its parent. If that child is running and ends "
                "before it next waits, wake the parent again"
            )
        case Loss.WAKEUP:
            return f"its cancellation goes on without {one.child}, whose start was lost"
        case _:
            assert_never(one.loss)
