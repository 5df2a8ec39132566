"""The worker tells the store which pass writes to another workflow, and obeys a refusal."""

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, keys
from durable_core.backend.crossings import Senders
from durable_core.errors import Fenced
from durable_flow.runtime import Run, Worker, result, signal, start
from durable_flow.runtime.execution.ends import wait_for_end


class GuardedStore(MemoryDurable):
    """Calls `meanwhile` before a crossing, which it refuses if that returns true."""

    def __init__(self):
        super().__init__()
        self.checkpointer.senders = Senders()
        self.crossings = []

    async def meanwhile(self, sender):
        return False

    async def arrive(self, workflow, key, value, /, **options):
        if (sender := self.checkpointer.senders.current()) is not None:
            if await self.meanwhile(sender):
                raise Fenced(sender.holder.workflow, sender.holder.token)
            self.crossings.append((sender.holder.workflow, workflow, key.partition(":")[0]))
        return await super().arrive(workflow, key, value, **options)


@pytest.fixture
def store():
    return GuardedStore()


async def test_a_childs_start_and_its_report_name_their_senders(store):
    """RUN-CROSSING"""

    async def order(run: Run):
        return await run.child("ship", "shipment/1", returns=str)

    async def shipment(run: Run):
        return "shipped"

    await start(store, "order/1")
    await Worker(store).settle({"order": order, "shipment": shipment})
    assert await result(store, "order/1") == Finished("shipped")
    assert store.crossings == [
        ("order/1", "shipment/1", keys.INPUT),
        ("shipment/1", "order/1", "ended"),
    ]


async def stock(run: Run):
    return await run.awaiting("counted", int)


async def order(run: Run):
    return (await wait_for_end(run, "stock", "stock/1", None)).value


async def is_notified(store):
    functions = {"stock": stock, "order": order}
    for workflow in "stock/1", "order/1":
        await start(store, workflow)
    await Worker(store).settle(functions)
    await signal(store, "stock/1", "counted", 7)
    await Worker(store).settle(functions)
    return await result(store, "order/1") == Finished(7)


async def test_a_waiter_gets_no_end_that_the_store_has_lost(store):
    """RUN-CROSSING-NOTICE"""
    history = store.checkpointer.history

    async def without_outcome(workflow):
        return {key: one for key, one in (await history(workflow)).items() if key != keys.OUTCOME}

    async def lose_the_end(sender):
        store.checkpointer.history = without_outcome
        return sender.has_ended

    store.meanwhile = lose_the_end
    assert not await is_notified(store)


@pytest.mark.parametrize("is_started_again", [False, True])
async def test_a_waiter_gets_the_end_of_a_run_that_was_removed_just_then(store, is_started_again):
    """RUN-CROSSING-NOTICE"""

    async def remove(sender):
        await store.delete("stock/1")
        if is_started_again:
            await store.checkpointer.supply("stock/1", keys.INPUT, None)
        return True

    store.meanwhile = remove
    assert await is_notified(store)
