"""A cancelled client function harms no other call."""

from functools import partial

import pytest

import durable_flow.runtime
from conformance.scenarios.interrupts.checks import check_later_writes, new_key, trial, until_gone
from conformance.scenarios.interrupts.client_calls import CALLS
from conformance.scenarios.interrupts.interrupting import all_cancellations

IN_EVERY_RUN = [("workflows", "sqlite"), ("send-start", "sqlite")]
ON_SQLITE = [(name, "sqlite") for name in CALLS]
# Each path through the drivers meets both servers. The other functions are made of such calls.
ON_SERVERS = [
    ("start", "postgres"),
    ("send-start", "postgres_serializable"),
    ("signal", "postgres_shared_pool"),
    ("result", "postgres"),
    ("workflows", "postgres"),
    *((name, "redis") for name in ("start", "send-start", "signal", "result", "workflows")),
]
CASES = [
    pytest.param(*case, marks=() if case in IN_EVERY_RUN else pytest.mark.slow)
    for case in ON_SQLITE + ON_SERVERS
]


@pytest.mark.parametrize(("name", "kind"), CASES)
async def test_later_writes_are_stored(name, database, store, observer):
    call = CALLS[name]
    key = await call.prepare(observer)
    for cancellation in all_cancellations():
        async with trial(cancellation):
            await cancellation.interrupt(partial(call.make, store, key))
            await check_later_writes(store, observer)
            if not call.only_reads:
                key = await call.prepare(observer)
    await until_gone(database.transactions)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind"), [("start", "sqlite"), ("start", "postgres"), ("result", "redis")]
)
async def test_concurrent_calls_return_and_are_stored(name, store, observer):
    async def send():
        workflow = f"order/{new_key()}"
        await durable_flow.runtime.send(store, workflow, "hello", start="book")
        assert await observer.checkpointer.load(workflow)

    call = CALLS[name]
    for cancellation in all_cancellations():
        async with trial(cancellation):
            other_key, key = await call.prepare(observer), await call.prepare(observer)
            calls = [partial(call.make, store, other_key), partial(call.make, store, key), send]
            await cancellation.interrupt_among(calls, 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "kind"), [("start", "sqlite"), ("result", "postgres"), ("start", "redis")]
)
async def test_the_first_call_of_a_store_may_be_cancelled(name, database, observer):
    call = CALLS[name]
    for cancellation in all_cancellations():
        async with trial(cancellation), database.open() as store:
            await cancellation.interrupt(partial(call.make, store, await call.prepare(observer)))
            await check_later_writes(store, observer)
