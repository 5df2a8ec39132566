"""No task, thread or connection stays when `async with open(url)` is cancelled."""

import asyncio
import threading
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import pytest

import durable_flow.runtime
from conformance.scenarios.interrupts.checks import new_key, trial, until_gone
from conformance.scenarios.interrupts.client_calls import BRIEF
from conformance.scenarios.interrupts.databases import STORES
from conformance.scenarios.interrupts.interrupting import all_cancellations

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("kind", STORES)]


def tasks_and_threads():
    """Returns all but the threads of the event loop's executor, which stay by design."""
    threads = {one for one in threading.enumerate() if not one.name.startswith("asyncio_")}
    return asyncio.all_tasks() | threads


@asynccontextmanager
async def leaving_nothing(database):
    before = tasks_and_threads()
    yield
    await until_gone(lambda: [*(tasks_and_threads() - before), *database.connections()])


async def test_a_cancelled_opening_leaves_nothing(database):
    async with database.open():
        pass  # creates the tables
    for cancellation in all_cancellations():
        async with trial(cancellation), leaving_nothing(database), AsyncExitStack() as exits:
            await cancellation.interrupt(partial(exits.enter_async_context, database.open()))


async def test_a_cancelled_last_call_or_closing_leaves_nothing(database):
    async def use_and_close(store, exits):
        async with exits:
            await durable_flow.runtime.start(store, new_key())

    for cancellation in all_cancellations():
        async with trial(cancellation), leaving_nothing(database):
            exits = AsyncExitStack()
            store = await exits.enter_async_context(database.open())
            await durable_flow.runtime.result(store, new_key(), wait=BRIEF)  # starts its listener
            await cancellation.interrupt(partial(use_and_close, store, exits))
