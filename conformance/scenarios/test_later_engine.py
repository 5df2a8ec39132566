"""Nobody hears of a workflow that a later engine has marked. [RUN-WORK-MARKED]"""

from datetime import timedelta

import pytest

from conformance.scenarios.rotation import in_memory_and_on
from durable_core import Retry
from durable_flow import BlockingClient, Run, entity, workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, result, start, status

DAY = timedelta(days=1)
GPU = Limit("gpu", at_once=1)


async def settle(store, functions):
    """Without the mark's protection, the one attempt would end the workflow."""
    await Worker(store, retry=Retry(attempts=1)).settle(functions)


async def histories(store):
    listed = await store.workflows()
    return {one.workflow: await store.checkpointer.load(one.workflow) for one in listed}


async def assert_left_alone(store, marked, functions, *, is_cancelled):
    """Marks a workflow, and lets a worker take it twice. No history changes, and none appears."""
    records = await store.checkpointer.load(marked)
    assert records
    assert not await store.workflows(state="failed")
    number = sum(key.startswith("life:order:") for key in records) + 1
    mark = {"order": [{"engine": 2, "after": len(records)}]}
    await store.checkpointer.supply(marked, f"life:order:{number}", mark)
    if is_cancelled:
        await cancel(store, marked)
    before = await histories(store)
    for _ in range(2):
        await store.scheduler.make_due(marked)
        await settle(store, functions)
    assert await histories(store) == before
    assert await result(store, marked) is None
    assert (await status(store, marked)).reason.startswith("it needs a worker of a later release")


@pytest.fixture(params=[False, True], ids=["running", "cancelled"])
def is_cancelled(request):
    return request.param


@workflow
async def shipment(run: Run) -> None:
    await run.sleep("transit", DAY)


@workflow
async def order(run: Run) -> None:
    await run.child("shipment", shipment, 1)


@pytest.mark.parametrize("is_child", [False, True], ids=["parent", "child"])
@in_memory_and_on("sqlite")
async def test_neither_parent_nor_child_is_told(durable, is_child, is_cancelled):
    await start(durable, "order/1")
    await settle(durable, [order, shipment])
    (child,) = set(await histories(durable)) - {"order/1"}
    marked = child if is_child else "order/1"
    await assert_left_alone(durable, marked, [order, shipment], is_cancelled=is_cancelled)


async def test_no_failure_handler_is_started(durable, is_cancelled):
    async def alert(failure):
        pass

    @BlockingClient("sqlite:///never-opened.db").job(name="mail", on_failure=alert)
    async def mail() -> None:
        pass

    await start(durable, "mail/1", {})
    await assert_left_alone(durable, "mail/1", [mail], is_cancelled=is_cancelled)


async def test_no_slot_is_freed(durable, is_cancelled):
    @workflow
    async def train(run: Run) -> None:
        async with run.hold("gpu", GPU):
            await run.sleep("epoch", DAY)

    await start(durable, "train/1")
    await settle(durable, [train])
    await assert_left_alone(durable, "train/1", [train], is_cancelled=is_cancelled)
    assert len(await durable.kept("gpu, at once", "train/1")) == 1


async def test_the_line_of_a_request_gets_no_report(durable, is_cancelled):
    @entity
    async def account(run: Run, amount: int, amounts: list[int]) -> None:
        await run.sleep("review", DAY)
        amounts.append(amount)

    await account.send(durable, "7", 5, once="deposit")
    await settle(durable, [account])
    (request,) = set(await histories(durable)) - {"account/7"}
    await assert_left_alone(durable, request, [account], is_cancelled=is_cancelled)
