"""What the writers of fixtures share. It runs with the code of a release."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import Callable, Coroutine, Sequence
from inspect import signature
from typing import TypeAlias, cast

import durable_flow.runtime
from conformance.compatibility.layouts import LAYOUTS, Layout
from conformance.compatibility.write import observe
from durable_core import Catalog, Durable

Part: TypeAlias = Callable[[Layout, str], Coroutine[object, object, None]]


class Bug(Exception):
    """Fails a workflow permanently, until an operator retries it."""

    durable_final = True


def die() -> None:
    """Ends the process as a crash does."""
    os.kill(os.getpid(), signal.SIGKILL)


async def force_retry(durable: Durable, workflow: str) -> bool:
    """Retries a workflow, with `force` in a release that would otherwise refuse."""
    revive = durable_flow.runtime.revive  # the first releases lack it
    if "force" in signature(revive).parameters:
        return await revive(durable, workflow, force=True)
    return await revive(durable, workflow)


async def until_waiting(durable: Durable, workflow: str) -> None:
    """Returns when a worker has run the workflow as far as it goes."""
    while (await observe(durable, workflow))["state"] in ("due", "running"):  # noqa: ASYNC110
        await asyncio.sleep(0.01)


def run_command(
    work: Part, workflows: Sequence[str] | None, after_kill: Part | None = None
) -> None:
    """Runs the command `work` or `report` of this process's arguments.

    Args:
        work: Runs workflows, and kills the process.
        workflows: What `report` prints, or `None` for all that the store lists.
        after_kill: What `report` writes first, so that no worker has seen it.
    """
    _, command, name, url = sys.argv
    layout = LAYOUTS[name]
    if command == "work":
        asyncio.run(work(layout, url))
        return
    if after_kill is not None:
        asyncio.run(after_kill(layout, url))
    asyncio.run(_report(layout, url, workflows))


async def _report(layout: Layout, url: str, workflows: Sequence[str] | None) -> None:
    async with layout.open(url) as durable:
        if workflows is None:
            workflows = [one.workflow for one in await cast("Catalog", durable).workflows()]
        seen = {workflow: await observe(durable, workflow) for workflow in workflows}
    print(json.dumps({"workflows": seen}))
