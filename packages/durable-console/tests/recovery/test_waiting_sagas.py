"""An open saga is shown as one, and a deletion mentions its undos."""

from contextlib import suppress
from datetime import timedelta

import pytest
from desk import text_of

from asking import ask
from durable_core import Finished, GiveUp, Retry, SizeLimits, StepFailed, set_limits
from durable_flow import Saga, Undone
from durable_flow.runtime import Worker, signal, start

HOUR = timedelta(hours=1)
SAID = "It has begun a saga, with undos such as 'undo: refund'"


async def call(is_down: bool = False) -> None:
    if is_down:
        raise ConnectionError


async def fail_once(run):
    with suppress(StepFailed):
        await run.step("coupon", call, True, failures=(ConnectionError,))


async def views(desk):
    page = text_of((await ask(desk.site, "/delete", {"workflow": "order/1"})).text)
    return await desk.cli("show", "order/1"), page, await desk.cli("delete", "order/1", "--dry-run")


@pytest.mark.parametrize("options", [{}, {"cache": None}], ids=["cache", "replay"])
async def test_each_view_names_the_saga(desk, options):
    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", call)
            await run.step("charge", call, True, retry=Retry.forever())
            await saga.finish("ship", call)

    await start(desk.store, "order/1")
    await desk.settle([order], **options)
    shown, page, question = await views(desk)
    assert SAID in shown
    for said in page, question:
        assert f"{SAID}. Deleting runs no undo, unlike" in said


@pytest.mark.parametrize("end", ["complete", "finish", "undone"])
async def test_twin_a_block_that_has_ended_is_not_named(desk, end):
    async def order(run):
        await fail_once(run)
        with suppress(Undone):
            async with Saga(run) as saga:
                for name in "refund", "release":
                    saga.undo(name, call)
                    await run.sleep(f"before {name}", HOUR)
                if end == "undone":
                    raise GiveUp("sold out")
                if end == "finish":
                    await saga.finish("ship", call)
        await run.awaiting("reviewed", bool)

    await start(desk.store, "order/1")
    worker = Worker(desk.store)
    for _ in range(3):
        await worker.settle([order])
        desk.clock.advance(HOUR)
    assert not any("has begun a saga" in said for said in await views(desk))


async def test_twin_a_saga_that_just_fits_a_limit_on_records_finishes(desk):
    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", call)
            await fail_once(run)
            await run.sleep("grace", HOUR)
            await run.step("charge", call)

    set_limits(desk.store, SizeLimits(records=4))
    await start(desk.store, "order/1")
    await desk.settle_rounds([order], 2, HOUR)
    assert await desk.result("order/1") == Finished(None)


@pytest.mark.parametrize("is_broken", [False, True])
async def test_a_saga_is_named_although_no_pass_has_failed_in_it(desk, is_broken):
    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", call)
            await run.awaiting("approved", bool)

    async def broken(run):
        raise GiveUp("closed")

    await start(desk.store, "order/1")
    assert "undo" not in await desk.cli("delete", "order/1", "--dry-run")
    await desk.settle([order])
    if is_broken:
        await signal(desk.store, "order/1", "approved", True)
        await desk.settle({"order": broken})
    shown, _, question = await views(desk)
    assert SAID in shown
    assert f"{SAID}. Deleting runs no undo, unlike `durable cancel order/1`" in question


async def test_a_stored_marker_of_a_wait_names_the_saga_too(desk):
    await start(desk.store, "order/1")
    [turn] = await desk.store.begin(HOUR, HOUR)
    await desk.store.checkpointer.record(turn.holder, "life:saga-waits:undo: refund", None)
    assert SAID in await desk.cli("show", "order/1")
