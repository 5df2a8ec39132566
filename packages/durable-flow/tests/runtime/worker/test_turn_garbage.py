"""A pass that fails or waits for children is freed immediately, without the garbage collector."""

import asyncio
import gc
import weakref

import pytest

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Run, Worker, start


async def child(run: Run) -> int:
    return 1


async def raising(run: Run) -> None:
    raise ValueError


async def gathering(run: Run) -> None:
    await asyncio.gather(*(run.child(name, f"child/{name}", returns=int) for name in "ab"))


async def fanning_out(run: Run) -> None:
    await run.children("all", "child", [1, 2], returns=int)


@pytest.mark.parametrize("function", [raising, gathering, fanning_out])
async def test_a_turn_leaves_its_pass_in_no_reference_cycle(function, caplog):
    caplog.set_level("CRITICAL", "durable_core")  # a record of the log would keep the traceback
    runs = []

    async def parent(run: Run) -> None:
        runs.append(weakref.ref(run))
        await function(run)

    store = MemoryDurable()
    await start(store, "parent/1", None)
    gc.disable()
    try:
        await Worker(store, cache=None).settle({"parent": parent, "child": child})
        assert runs
        assert [run() for run in runs] == [None] * len(runs)
    finally:
        gc.enable()
