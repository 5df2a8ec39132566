"""Finds out whether the open request of a key may be waiting for a job that waits for the key.

    await run.step("hand over", wait_for_label)  # the job that prints the label reads the state

Nothing tells such a step from one that is only slow, so a time decides. A withdrawal usually comes
after its job was enqueued, and for such messages the job waits much longer.

[RUN-ENTITY-STATE-DEADLOCK] A job does not wait for a request that waits for a signal, a message or
    the job's end, also through children and `result_of`. Nor does it wait for one that is known to
    have run without a pause for five minutes, or for 15 seconds if nothing newer than the job is
    unhandled. The request of a dead worker does not count as running, nor does one with
    `steps=False`.
"""

from datetime import datetime, timedelta
from typing import NamedTuple, Never, cast

from durable_core import keys
from durable_core.contract import Catalog, Durable, Listed, offers
from durable_flow.runtime import client
from durable_flow.runtime._interface.records import child_of
from durable_flow.runtime.history.waiters import awaited_by
lazy from durable_flow.entities._records.forms import has_code_with_steps

_SHORT_RUN, _LONG_RUN = timedelta(seconds=15), timedelta(minutes=5)
_MOST_LOOKS = 20  # the most workflows to check, since a request may have thousands of children

running_requests: set[str] = set()
"""The requests whose functions run in this process, and so need no heartbeat to count as alive."""


class Suspect(NamedTuple):
    """An open request that may be waiting for the job. After `left`, it is assumed to be."""

    request: str
    left: timedelta


async def find_suspect(
    store: Durable[Never], job: str, line: str, newest: datetime
) -> Suspect | None:
    """Returns the open request of an entity's key, if that may be waiting for the job.

    `newest` is the time of the last message or timer that the job waits for.
    """
    catalog = cast("object", store)
    if not offers(catalog, Catalog) or (request := await _open_request(catalog, line)) is None:
        return None
    run_times: list[timedelta] = []
    workflows = [request]
    for workflow in workflows:  # the loop appends to this list
        if workflow == job:
            return Suspect(request, timedelta(0))
        if (listed := await client.status(catalog, workflow)) is None:
            continue
        if listed.state == "running":
            run_times.append(await _known_run_time(store, listed))
        elif listed.state in ("waiting", "sleeping"):
            if any(wait.kind in ("value", "message") for wait in listed.waiting):
                return Suspect(request, timedelta(0))
            awaited = [one for one in await _awaited_by(store, listed) if one not in workflows]
            workflows += awaited[: _MOST_LOOKS - len(workflows)]
    if not run_times or not has_code_with_steps(await store.checkpointer.load(request)):
        return None  # a request without steps cannot wait for a job, however long it runs
    patience = _SHORT_RUN if await _is_before(catalog, newest, job) else _LONG_RUN
    return Suspect(request, max(patience - max(run_times), timedelta(0)))


async def _open_request(catalog: Catalog, line: str) -> str | None:
    listed = await client.status(catalog, line)
    waits = () if listed is None else listed.waiting
    return next((wait.key for wait in waits if wait.kind == "child"), None)


async def _known_run_time(store: Durable[Never], listed: Listed) -> timedelta:
    """Returns how long a workflow is known to have been running.

    The workflow of a dead worker is `running` too, so this counts only up to the last heartbeat.
    """
    if listed.moved is None or listed.held_until is None:
        return timedelta(0)
    until = await store.scheduler.now()
    if listed.workflow not in running_requests:
        # This estimates the last heartbeat. It can lie in the future if that worker's lease is
        # longer.
        until = min(until, listed.held_until - store.scheduler.lease)
    return until - listed.moved


async def _is_before(catalog: Catalog, moment: datetime, job: str) -> bool:
    listed = await client.status(catalog, job)
    return listed is not None and listed.first is not None and moment < listed.first


async def _awaited_by(store: Durable[Never], listed: Listed) -> list[str]:
    """Returns the ids of the children and of the other workflows that a workflow waits for."""
    records = await store.checkpointer.load(listed.workflow)
    awaited: list[str] = []
    for wait in listed.waiting:
        if keys.CHILD + wait.key in records:
            awaited.append(child_of(records, wait.key))
        elif (other := awaited_by(records, wait.key)) is not None:
            awaited.append(other.workflow)
    return awaited
