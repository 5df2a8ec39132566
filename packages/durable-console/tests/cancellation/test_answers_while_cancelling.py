"""A workflow that is being cancelled takes no answer that it would not read."""

import asyncio
from datetime import timedelta

import pytest
from desk import text_of
from outage import Outage

from asking import ask
from durable_core import Cancelled
from durable_flow import Saga
from durable_flow.runtime import Worker, cancel, start

PAGE = "workflow?id=order/1"


@pytest.fixture
def operator(desk):
    return Outage(desk.store, "--app", "desk_store:opened")


async def order(run):
    await run.awaiting("approved", bool)


async def returnable(run):
    try:
        await run.awaiting("approved", bool)
    except Cancelled:
        await run.awaiting("returned", bool)
        raise


async def cancelled(desk, function):
    await start(desk.store, "order/1")
    await desk.settle({"order": function})
    await cancel(desk.store, "order/1", "sold out")


async def assert_is_refused(desk, operator, state="is being cancelled"):
    refusal = f"order/1 {state} (sold out), so it takes no answer"
    assert refusal in await operator.cli("answer order/1 approved yes", 1)
    form = {"workflow": "order/1", "key": "approved", "value": "true"}
    assert refusal in text_of((await ask(desk.site, "/answer", form)).text).lower()
    assert "approved" not in await desk.store.checkpointer.load("order/1")
    assert 'id="question-approved"' not in await desk.page(PAGE)
    assert "answer order/1 approved" not in await operator.cli("show order/1")


async def test_an_answer_is_refused_from_the_request_on(desk, operator):
    await cancelled(desk, order)
    await assert_is_refused(desk, operator)
    await desk.settle({"order": order})
    await assert_is_refused(desk, operator, "was cancelled")


async def test_it_is_refused_while_the_cleanup_runs(desk, operator):
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def refund() -> None:
        has_begun.set()
        await may_end.wait()

    async def refunding(run):
        try:
            await asyncio.gather(run.awaiting("checked", bool), order(run))
        except Cancelled:
            await run.step("refund", refund)
            raise

    await cancelled(desk, refunding)
    async with Worker(desk.store).running({"order": refunding}):
        await asyncio.wait_for(has_begun.wait(), 30)
        try:
            await assert_is_refused(desk, operator)
        finally:
            may_end.set()


@pytest.mark.parametrize("is_due", [False, True])
async def test_twin_a_cleanup_gets_its_own_answer(desk, operator, is_due):
    await cancelled(desk, returnable)
    await desk.settle({"order": returnable})
    await assert_is_refused(desk, operator)
    if is_due:
        await operator.cli("wake order/1")
    assert 'id="question-returned"' in await desk.page(PAGE)
    await operator.cli("answer order/1 returned yes")
    await desk.settle({"order": returnable})
    assert (await desk.result("order/1")).cancelled


@pytest.mark.parametrize("has_worker", [False, True])
async def test_twin_a_saga_past_its_point_of_no_return_gets_its_answer(desk, operator, has_worker):
    async def shipping(run):
        async with Saga(run) as saga:
            await saga.finish("capture", operator.call, "capture")
            if await run.awaiting("approved", bool, timeout=timedelta(days=1), default=False):
                await run.step("mail", operator.call, "mail")

    await cancelled(desk, shipping)
    if has_worker:
        await desk.settle({"order": shipping})
    assert 'id="question-approved"' in await desk.page(PAGE)
    await operator.cli("answer order/1 approved yes")
    await desk.settle({"order": shipping})
    assert operator.done == ["capture", "mail"]
