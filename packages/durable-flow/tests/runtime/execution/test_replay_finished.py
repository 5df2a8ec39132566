"""`replay` with the history of a workflow that has finished, or whose wait has expired."""

import asyncio
from contextlib import suppress

import pytest
from shop import HOUR, SECOND, Shop

from durable_core import Retry
from durable_core.errors import Misconfigured
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import send, start, status
from durable_flow.runtime.execution.replay_check import replay


@pytest.fixture
async def shop():
    shop = Shop()
    await start(shop.store, "order/1")
    await shop.settle({"order": lambda run: run.step("pack", shop.note, "pack")})
    return shop


async def test_it_needs_a_function(shop):
    with pytest.raises(Misconfigured, match="function of workflow 'order/1' as its third argument"):
        await replay(shop.store, "order/1", "order")


async def test_a_function_that_would_go_on_does_not_fit(shop):
    """RUN-REPLAY"""

    async def longer(run):
        await run.step("pack", shop.note, "pack")
        await run.step("ship", shop.note, "ship")

    replayed = await replay(shop.store, "order/1", longer)
    assert replayed.problems == (
        "the workflow has finished, and this function continues to 'ship'",
    )


def mail(*_: object) -> None:
    raise ConnectionError


async def in_try(run):
    try:
        await run.step("mail", mail)
    except ConnectionError:
        return "not mailed"


async def in_with(run):
    with suppress(ConnectionError):
        await run.step("mail", mail)


async def in_a_task(run):
    await asyncio.gather(run.step("mail", mail), return_exceptions=True)


async def in_each(run):
    with suppress(ConnectionError, ExceptionGroup):
        await run.each("mail", mail, [1, 2])


@workflow
def in_a_thread(run: BlockingRun) -> None:
    with suppress(ConnectionError):
        run.step("mail", mail)


@pytest.mark.parametrize("function", [in_try, in_with, in_a_task, in_each, in_a_thread])
async def test_a_last_step_whose_exception_was_caught_fits(shop, function):
    """RUN-REPLAY-UNCHANGED"""
    workflow_id = f"{function.__name__}/1"
    await start(shop.store, workflow_id)
    await shop.settle([function])
    assert (await status(shop.store, workflow_id)).state == "finished"
    assert (await replay(shop.store, workflow_id, function)).problems == ()


@pytest.mark.parametrize(
    "added",
    [
        lambda run: run.step("mail", mail, retry=Retry(attempts=2)),
        lambda run: run.sleep("rest", HOUR),
        lambda run: run.child("mail", "mail/1", returns=object),
        lambda run: asyncio.gather(run.step("mail", mail), run.step("call", mail)),
    ],
    ids=["a retry", "a sleep", "a child", "two steps"],
)
async def test_twin_a_last_call_that_would_have_left_a_record_does_not_fit(shop, added):
    """RUN-REPLAY"""

    async def longer(run):
        await run.step("pack", shop.note, "pack")
        with suppress(ConnectionError):
            await added(run)

    assert "this function continues to" in str(await replay(shop.store, "order/1", longer))


async def test_twin_a_caught_step_above_a_recorded_call_does_not_fit(shop):
    """RUN-REPLAY"""

    async def longer(run):
        await in_with(run)
        await run.step("pack", shop.note, "pack")

    assert not await replay(shop.store, "order/1", longer, removed="pack")


async def test_a_wait_whose_deadline_has_passed_finds_no_late_answer(shop):
    """RUN-REPLAY"""

    async def invoice(run):
        return await run.awaiting("paid", bool, timeout=SECOND, default=False)

    await start(shop.store, "invoice/1")
    await shop.settle([invoice])
    shop.clock.advance(HOUR)
    await send(shop.store, "invoice/1", "a record from after the deadline")
    assert (await replay(shop.store, "invoice/1", invoice)).problems == ()
