"""Deletes a key of an entity.

[RUN-ENTITY-DELETE] Deleting a key erases its line and its requests. It first makes the calls of
    `then` that a returned request still owes. A store that cannot list workflows is refused before
    anything is deleted, and an interrupted deletion can be repeated.
"""

from datetime import datetime, timedelta
from typing import Never, cast

from durable_core import keys
from durable_core.contract import Catalog, Durable, offers
from durable_core.engines.stores import copying
from durable_core.errors import DurableError, Misconfigured
from durable_flow.entities._erasing.receipts import requests_of
from durable_flow.entities._erasing.unread_replies import delete_cleanups
from durable_flow.entities._records.forms import Ending, Line, Report
from durable_flow.entities._records.roles import ENDING, role_of
from durable_flow.entities._request.calls import make_call
from durable_flow.entities._request.endings import end_request
from durable_flow.runtime import client
from durable_flow.runtime._interface.clients import refuse_owed


async def delete_key(store: Durable[Never], line: str) -> int:
    """Deletes a key's workflow and its requests, and returns the number of their records.

    The key's workflow is deleted after its requests, so that a repeated call still finds it. The
    `DELETING` marker keeps its later passes from starting more requests. The caller has checked
    whether that drops an undo.
    """
    if not offers(cast("object", store), Catalog):
        raise Misconfigured(
            f"{type(store).__name__} cannot delete the entity {line!r}, because it cannot list "
            "its requests: that needs a store with the protocol durable_core.contract.Catalog"
        )
    count = 0
    # Repeat until nothing is left: a pass that began before the marker was written may still start
    # a request, or restart the key's workflow without the marker.
    while True:
        await store.checkpointer.supply(line, keys.DELETING, None)
        await _settle(store, line)
        if not (deleted := await delete_requests(store, line)):
            break
        count += deleted
    count += max(0, await store.delete(line) - 1)  # the `DELETING` marker is not counted
    deleted_at = await store.scheduler.now() + timedelta.resolution
    async for late in requests_of(store, line, deleted_at):
        await _make_owed_calls(store, line, await _last_report(store, late))
        count += await client.delete(store, late, force=True)
    return count


async def delete_without_requests(store: Durable[Never], workflow: str, *, force: bool) -> int:
    """Deletes a workflow inside a transaction, but leaves the requests of an entity's key.

    The caller has to call `delete_requests` after the commit.
    """
    records = await store.checkpointer.load(workflow)
    if role_of(records) != "line":
        return await client.delete(store, workflow, force=force)
    if not force:
        await refuse_owed(store, workflow, records)
    await _settle(store, workflow)
    return await store.delete(workflow)


async def _settle(store: Durable[Never], line_id: str) -> None:
    """Ends a key's open request, and makes the `then` calls that its last request left unmade."""
    records = await store.checkpointer.load(line_id)
    line = Line(records)
    if line.turn is not None and line.report is None:
        request = await store.checkpointer.load(line.turn["request"])
        if role_of(request) == "request":
            await end_request(store, line.turn["request"], request)
        line = Line(await store.checkpointer.load(line_id))
    await _make_owed_calls(store, line_id, line.report, line.calls_made())


async def _last_report(store: Durable[Never], workflow: str) -> Report | None:
    """Ends a request whose key's workflow is deleted already, and returns its report."""
    if role_of(request := await store.checkpointer.load(workflow)) == "request":
        await end_request(store, workflow, request)
    ending = (await store.checkpointer.load(workflow)).get(ENDING)
    return None if ending is None else cast("Ending", ending)["report"]


async def _make_owed_calls(
    store: Durable[Never], line: str, report: Report | None, made: int = 0
) -> None:
    if report is None:
        return
    for call in report.get("then", [])[made:]:
        try:
            with copying():
                await make_call(store, call, report.get("context", {}))
        except DurableError as refused:
            raise Misconfigured(
                f"the entity {line!r} is not deleted yet, because it owes a call to "
                f"{call['id']!r}. Mend that, and delete it again: {refused}"
            ) from refused


async def delete_requests(store: Durable[Never], line: str, before: datetime | None = None) -> int:
    """Deletes the requests of a key, and returns the number of their records.

    If the key's workflow is gone already, a new message may start it anew. In that case, pass the
    time of its deletion as `before`, so that later requests stay.
    """
    requests = requests_of(store, line, before)
    counts = [await client.delete(store, one, force=True) async for one in requests]
    return sum(counts) + await delete_cleanups(store, line)
