"""A step signals, sends to and starts other workflows with its worker's store, on every store."""

import asyncio

from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Finished
from durable_flow.runtime import Worker, result, send, signal, start
from durable_flow.store import current_store


async def with_store(once: str) -> None:
    store = current_store()
    await start(store, "listener/1")
    await signal(store, "listener/1", "paid", 7, once=once)
    await send(store, "listener/1", "hello", once=once)


def with_client(once: str) -> None:
    client = current_store()
    client.start("listener/1")
    client.signal("listener/1", "paid", 7, once=once)
    client.send("listener/1", "hello", once=once)


def in_own_loop(once: str) -> None:
    asyncio.run(with_store(once))


async def in_own_thread(once: str) -> None:
    await asyncio.to_thread(with_client, once)


async def listener(run):
    paid = await run.awaiting("paid", int)
    await run.awaiting("closed", bool)
    return [paid, [entry.value for entry in await run.pending("inbox", str, after=None)]]


@mostly_in_memory("notify", [with_store, with_client, in_own_loop, in_own_thread])
async def test_what_a_repeated_step_sends_comes_once_and_outlives_it(durable, notify):
    async def caller(run):
        once = run.idempotency_key("notify")
        await run.step("notify", notify, once)
        await run.step("as after a crash", notify, once)

    workflows = {"caller": caller, "listener": listener}
    await start(durable, "caller/1")
    await Worker(durable).settle(workflows)
    assert await result(durable, "caller/1") == Finished(None)
    await signal(durable, "listener/1", "closed", True)
    await Worker(durable).settle(workflows)
    assert await result(durable, "listener/1") == Finished([7, ["hello"]])
