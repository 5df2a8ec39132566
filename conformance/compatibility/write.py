"""Run with the code of a release: leaves workflows in every state in a store.

    python -m conformance.compatibility.write COMMAND LAYOUT URL

work      runs them, until it is killed inside two steps
report    prints what the release reads from the store
"""

from __future__ import annotations

import asyncio
import json
import sys
from datetime import datetime
from typing import cast

import durable_core
import durable_flow.runtime
from conformance.compatibility.layouts import IS_FIRST_RELEASE, LAYOUTS, Layout
from conformance.compatibility.workflows import CENTURY, SOON, Workflows
from durable_core import Catalog, Durable
from durable_flow.runtime import start, worker

FINISHED = "finished/ü {a}:b%"
INPUT = {"text": "naïve 'quoted' \\ \n ☃", "numbers": [1, 2.5, 2**53], "nothing": None}
CRASHED = ["killed/1", "unknown/1"]
STARTED = [
    *("failed/1", "retrying/1", "sleeping/1", "overdue/1", "waiting/1", "expired/1"),
    *("inbox/1", "caught/1", "parallel/1"),
]
CHILDREN = [] if IS_FIRST_RELEASE else ["plain/ended-child", "plain/open-child"]
if not IS_FIRST_RELEASE:
    STARTED.extend(["parent/1", "each/1", "attempts/1", "cancelled/1"])


async def settle(durable: Durable) -> None:
    """Runs what is due. What fails is tried again in fifty to a hundred years."""
    if IS_FIRST_RELEASE:
        patient = worker.Worker(durable, retry=vars(worker)["Retry"](CENTURY, CENTURY))
    else:
        patient = worker.Worker(
            durable, retry=durable_core.Retry(CENTURY, CENTURY), name="old worker"
        )
    await patient.settle(Workflows(old=True).bodies())


async def work(layout: Layout, url: str) -> None:
    """Brings the workflows into their states. The last two kill this process."""
    async with layout.open(url, lease=SOON) as durable, layout.open(url, "other") as other:
        await start(other, "plain/other-queue")
        await settle(other)
        await other.arrive("plain/other-queue", "go", "yes")

        await start(durable, FINISHED, INPUT)
        for workflow in STARTED:
            await start(durable, workflow)
        await durable.deliver("inbox/1", "one", once="id of one")
        await durable.deliver("inbox/1", "two", once="id of two")
        await settle(durable)

        await durable.deliver("inbox/1", "three", once="id of three")
        if not IS_FIRST_RELEASE:
            await durable.arrive("plain/ended-child", "go", "yes")
            await durable_flow.runtime.cancel(durable, "cancelled/1", "the customer left")
        await settle(durable)

        for workflow in CRASHED:
            await start(durable, workflow)
        await settle(durable)


async def report(layout: Layout, url: str) -> None:
    """Adds a workflow that no worker has seen, and prints the store's state.

    That is the last fencing token, and what the store says of each workflow.
    """
    async with layout.open(url) as durable:
        await start(durable, "plain/due")
        await durable.arrive("plain/due", "go", "yes")

        holder = await durable.checkpointer.claim("waiting/1", SOON, SOON)
        assert holder is not None
        await durable.checkpointer.release(holder)

        workflows = [FINISHED, *CRASHED, *STARTED, *CHILDREN, "plain/due", "plain/other-queue"]
        seen = {workflow: await observe(durable, workflow) for workflow in workflows}
        print(json.dumps({"token": holder.token, "workflows": seen}))


async def observe(durable: Durable, workflow: str) -> dict[str, object]:
    """Returns what the store says of a workflow, in a form that is the same for every release."""
    history = await durable.checkpointer.history(workflow)
    ended = await durable.result(workflow)
    seen: dict[str, object] = {
        "records": [[key, written.value, _text(written.at)] for key, written in history.items()],
        "failed": ended.reason if isinstance(ended, durable_core.Failed) else None,
    }
    if (await durable.describe()).lists:
        found = await cast("Catalog", durable).workflows(prefix=workflow)
        (listed,) = [one for one in found if one.workflow == workflow]
        seen |= {"state": listed.state, "attempt": listed.attempt, "due": _text(listed.due)}
    return seen


def _text(moment: datetime | None) -> str | None:
    return moment.isoformat() if moment else None


if __name__ == "__main__":
    _, part, name, address = sys.argv
    asyncio.run({"work": work, "report": report}[part](LAYOUTS[name], address))
