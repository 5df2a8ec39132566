"""Describes one run."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from functools import partial

import durable_flow.runtime
from durable_core import Failed, Finished, Store, keys
from durable_core.contract import Listed, Tags, ValueSearch, offers
from durable_core.engines.stores import agrees_with_load, can_schedule, load_at_least
from durable_core.errors import Misconfigured
from durable_core.parsing import parsed
from durable_flow._timeline.status import ended_at, has_record, read_status
from durable_flow.runs._cursor import write_cursor
from durable_flow.runs._info import AnyRun, RunInfo, RunStatus, Values
from durable_flow.runtime._interface.clients import unparsed
from durable_flow.runtime._interface.histories import Inspection, is_group
from durable_flow.runtime._interface.records import CANCELLED_MENTION
from durable_flow.runtime.history import parent_of


@dataclass(frozen=True, slots=True)
class Parsers:
    """How to read the values of a run. Each function takes the run's id and the stored value."""

    input: Callable[[str, object], object]
    result: Callable[[str, object], object]


AS_STORED = Parsers(
    lambda workflow, stored: parsed(workflow, keys.INPUT, object, stored),
    lambda workflow, stored: parsed(workflow, keys.OUTCOME, object, stored),
)


def check_store(store: object, call: str) -> None:
    """Raises `Misconfigured` for a client that is no open store, such as a joined one."""
    if not can_schedule(store):
        raise Misconfigured(
            f"{call}() needs an open store, and was given a {type(store).__name__}: in blocking "
            f"code, write client.{call}(workflow, ...)"
        )


async def describe(
    store: Store, workflow: str, parsers: Parsers | None, started: datetime | None = None
) -> AnyRun | None:
    """Returns a run, or `None` if the run is unknown. Without parsers the values are not read.

    `started` is the start time by which a list has sorted the run. It is used in place of the
    stored one, which `Again` may have changed since.
    """
    listed = await read_status(store, workflow)
    if listed is None or listed.first is None or not await _was_started(store, listed):
        return None
    wanted = [keys.PARENT, keys.STARTED, keys.CANCEL]
    if parsers is not None:
        wanted.append(keys.INPUT)
    records = await load_at_least(store.checkpointer, workflow, wanted)
    end = await _read_end(store, listed, needs_value=parsers is not None or keys.CANCEL in records)
    # A finished run without an outcome has just been deleted, or has begun again.
    is_gone = end is None and listed.state == "finished"
    if is_gone and not await has_record(store, workflow, keys.INPUT):
        return None
    key = workflow.partition("/")[2]
    started = started or listed.first
    run: AnyRun = RunInfo(
        id=workflow,
        key=key,
        status=_status_of(end, records),
        started=started,
        ended=None if end is None else ended_at(listed),
        reason=None if isinstance(end, Finished) else (end or listed).reason,
        tags=dict(await store.tags_of(workflow)) if offers(store, Tags) else {},
        parent=await _find_parent(store, records),
        cursor=write_cursor(started, key),
    )
    if parsers is not None:
        values = Values(
            partial(parsers.input, workflow, records.get(keys.INPUT)),
            lambda: parsers.result(workflow, end.value) if isinstance(end, Finished) else None,
        )
        values.attach_to(run)
    return run


async def _was_started(store: Store, listed: Listed) -> bool:
    """Returns whether a listed id has been started.

    A catalog also lists an id that only has a signal or a message from before its start.
    """
    if listed.state in ("finished", "failed"):
        return True
    if listed.moved is not None and all(wait.key != keys.INPUT for wait in listed.waiting):
        return True
    return await has_record(store, listed.workflow, keys.INPUT)


async def _read_end(
    store: Store, listed: Listed, *, needs_value: bool
) -> Finished[object] | Failed | None:
    if listed.state == "failed":
        return Failed(listed.reason or "")
    if listed.state != "finished":
        return None
    if not needs_value and await _has_surely_succeeded(store, listed.workflow):
        return Finished(None)
    return await durable_flow.runtime.result(store, listed.workflow, unparsed)


async def _has_surely_succeeded(store: Store, workflow: str) -> bool:
    """Returns whether a finished run is known not to be cancelled, without loading its result.

    This searches the outcome. A missing request to cancel proves nothing, since a function may
    raise `Cancelled` itself.
    """
    search = store.checkpointer
    if not agrees_with_load(search, "mentioning", ValueSearch):
        return False
    if await search.mentioning(keys.OUTCOME, CANCELLED_MENTION, [workflow]):
        return False
    return await has_record(store, workflow, keys.OUTCOME)


def _status_of(end: Finished[object] | Failed | None, records: Mapping[str, object]) -> RunStatus:
    if end is None:
        return "open"
    if isinstance(end, Finished):
        return "succeeded"
    if not end.cancelled:
        return "failed"
    return "timed_out" if Inspection(records).cancellation.is_by_deadline else "cancelled"


async def _find_parent(store: Store, records: Mapping[str, object]) -> str | None:
    """Returns a run's parent, skipping the internal workflows that group `run.children`."""
    parent = parent_of(records)
    while parent is not None and is_group(parent):
        parent = parent_of(await load_at_least(store.checkpointer, parent, [keys.PARENT]))
    return parent
