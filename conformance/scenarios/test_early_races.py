"""A race of signals and messages that came before it, on every store. [RUN-ORDER-READ]"""

from conformance.scenarios.applications.branches import first_of
from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Finished
from durable_flow.runtime import Worker, result, send, signal, start


async def settle(winner: str) -> str:
    return winner


def escrow_of(**kinds):
    """Returns a workflow that races one wait for each name, and acts on the winner."""

    async def wait(run, name):
        if kinds[name] == "message":
            return await run.receive(name, str, after=None)
        return await run.awaiting(name, bool)

    async def escrow(run):
        winner = await first_of(**{name: wait(run, name) for name in kinds})
        return await run.step("settle", settle, winner)

    return escrow


async def deliver(durable, workflow, name, kind):
    if kind == "message":
        await send(durable, workflow, name)
    else:
        await signal(durable, workflow, name, True)


async def after_each_write(durable, body, prepare):
    """Returns how a workflow ends without a crash, and from each prefix of its records."""
    await start(durable, "whole")
    await prepare("whole")
    before = len(await durable.checkpointer.load("whole"))
    await Worker(durable).settle(body)
    written = list((await durable.checkpointer.load("whole")).items())[before:]
    ends = [await result(durable, "whole")]
    for length in range(1, [key for key, _ in written].index("settle") + 1):
        await start(durable, workflow := f"crashed/{length}")
        await prepare(workflow)
        for key, value in written[:length]:
            await durable.checkpointer.supply(workflow, key, value)
        await Worker(durable).settle(body)
        ends.append(await result(durable, workflow))
    return ends


PAIRS = [("signal", "signal"), ("signal", "message"), ("message", "signal")]


@mostly_in_memory(
    "earlier, later, is_earlier_first",
    [(*pair, is_first) for is_first in (False, True) for pair in PAIRS],
)
async def test_the_earlier_one_wins_after_a_crash_at_any_write(
    durable, earlier, later, is_earlier_first
):
    """RUN-ORDER-READ"""
    kinds = {"disputed": earlier, "accepted": later}

    async def prepare(workflow):
        for name, kind in kinds.items():
            await deliver(durable, workflow, name, kind)

    body = escrow_of(**dict(sorted(kinds.items(), reverse=is_earlier_first)))
    assert set(await after_each_write(durable, body, prepare)) == {Finished("disputed")}
