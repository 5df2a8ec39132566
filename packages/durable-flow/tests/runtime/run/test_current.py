"""What a library may ask about the workflow that calls it."""

from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, answer, result, start
from durable_flow.runtime.run.current import is_recorded


async def test_a_library_sees_which_calls_have_a_result_and_takes_no_key():
    passes = []

    async def one() -> int:
        return 1

    async def body(run):
        before = is_recorded(run, "step")
        await run.step("step", one)
        passes.append((before, is_recorded(run, "step"), is_recorded(run, "approval")))
        return await run.awaiting("approval", bool)

    store = MemoryDurable()
    await start(store, "w")
    await Worker(store).settle(body)
    await answer(store, "w", "approval", True)
    await Worker(store).settle(body)
    assert passes == [(False, True, False), (True, True, True)]
    assert await result(store, "w") == Finished(True)
