"""Run with the code of a release: leaves parents and children that a failover has parted.

    python -m conformance.compatibility.links COMMAND LAYOUT URL

work      runs the families into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

from typing import Never, cast
from unittest import mock

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_console._service.recovery.parted_children import find_parted
from durable_console._service.recovery.reuniting import reunite
from durable_core import Store, keys
from durable_flow.runtime import Run, Worker, start, status

# These are the parents. No worker has seen a child.
LINKED = "order/linked"
UNLINKED = "order/unlinked"  # only the note of its child's start names it [RUN-CHILD-LINK]
ALSO_UNLINKED = "order/also-unlinked"
REQUESTED = "order/requested"  # its child is lost, and `durable wake` has asked for a new start
USED_UP = "order/used-up"  # has made that start, and the child is lost again

QUEUE = "other"  # of the children


def child_of(parent: str) -> str:
    """Returns the id of a parent's child."""
    return parent.replace("order/", "shipment/")


async def order(run: Run[Never]) -> str:
    """Returns the result of its child."""
    return await run.child("ship", child_of(run.workflow), returns=str, queue=QUEUE)


async def shipment(run: Run[Never]) -> str:
    """Returns its answer."""
    return await run.awaiting("delivered", str)


async def _start_family(store: Store, parent: str) -> None:
    await start(store, parent)
    await Worker(store, name="old worker").settle([order])


async def _start_and_lose_link(store: Store, parent: str) -> None:
    """The store loses the child's first record after the parent has read it back."""
    load = store.checkpointer.load
    child = child_of(parent)

    async def load_and_lose(workflow: str) -> object:
        records = await load(workflow)
        if workflow == child and list(records) == [keys.PARENT]:
            await store.delete(child)
        return records

    with mock.patch.object(store.checkpointer, "load", load_and_lose):
        await _start_family(store, parent)
    assert set(await load(child)) == {keys.INPUT, keys.STARTED}


async def _lose_child_and_wake(store: Store, parent: str) -> None:
    """Then does what `durable wake --start-children` does."""
    await store.delete(child_of(parent))
    listed = await status(store, parent)
    assert listed is not None
    parted = await find_parted(store, [listed])
    await reunite(store, listed, parted.children[parent], starts_unknown=True)
    await store.scheduler.make_due(parent)


async def work(layout: Layout, url: str) -> None:
    """Runs the families into their states, and kills this process."""
    async with layout.open(url) as opened:
        store = cast("Store", opened)  # each layout with a URL has a catalog
        for parent in LINKED, REQUESTED, USED_UP:
            await _start_family(store, parent)
        for parent in UNLINKED, ALSO_UNLINKED:
            await _start_and_lose_link(store, parent)

        await _lose_child_and_wake(store, USED_UP)
        await Worker(store, name="old worker").settle([order])
        assert await store.delete(child_of(USED_UP)) > 0

        await _lose_child_and_wake(store, REQUESTED)
        die()


if __name__ == "__main__":
    run_command(work, None)
