"""Sagas: undos, `finish`, and both beside children, timeouts and `def`."""

import asyncio
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    Declined,
    do,
    do_blocking,
)
from conformance.compatibility.histories.script import (
    FOREVER,
    TWICE,
    started,
)
from durable_flow import (
    BlockingRun,
    GiveUp,
    Run,
    Saga,
    Undone,
    workflow,
)

REFUSALS = (Declined,)


@workflow(retry=TWICE)
async def checkout(run: Run) -> str:
    key = run.idempotency_key
    try:
        async with Saga(run) as saga:
            saga.undo("release", do, "release", key("reserve"))
            saga.undo("refund", do, "refund", key("charge"), retry=FOREVER)
            await run.step("reserve", do, "reserve", key("reserve"), failures=REFUSALS)
            await run.step("charge", do, "charge", key("charge"), failures=REFUSALS)
            if not await run.awaiting(
                "approved", bool, timeout=timedelta(seconds=25), default=False
            ):
                raise GiveUp("not approved")
            await saga.finish("ship", do, "ship", key("ship"), failures=REFUSALS)
            await run.step("invoice", do, "invoice")
    except Undone as undone:
        return f"undone by {undone.kind}"
    return "shipped"


@workflow(retry=TWICE)
async def postage(run: Run) -> str:
    async with Saga(run) as saga:
        saga.undo("refund", do, "refund")
        saga.undo("void", do, "void", optional=True, retry=TWICE)
        await run.step("charge", do, "charge")
        try:
            async with asyncio.timeout(15):
                await run.awaiting("signed", bool)
        except TimeoutError:
            raise GiveUp("not signed in time") from None
    return "signed"


@workflow(retry=TWICE)
async def reservation(run: Run, item: str) -> str:
    reserved = await run.step("reserve", do, f"reserve {item}", failures=REFUSALS)
    await run.sleep("confirm", timedelta(seconds=10))
    return reserved


@workflow(retry=TWICE)
async def tour(run: Run) -> list[str]:
    items = ["flight", "hotel"]
    async with Saga(run) as saga:
        for item in items:
            saga.undo(f"release {item}", do, f"release {item}")
        return await run.children("book", reservation, items)


@workflow(retry=TWICE)
def blocking_checkout(run: BlockingRun) -> str:
    try:
        with Saga(run) as saga:
            saga.undo("refund", do_blocking, "refund")
            run.step("charge", do_blocking, "charge")
            return saga.finish("ship", do_blocking, "ship", failures=REFUSALS)
    except Undone:
        return "undone"


APPROVED = started(checkout).signalled("approved", at=12)

SCRIPTS = [
    APPROVED,
    APPROVED.flaky("ship"),
    APPROVED.refusing("ship"),
    APPROVED.down("ship").retried(),
    APPROVED.down("ship").given_up("ship"),
    APPROVED.down("invoice").retried(),
    APPROVED.cancelled("ship"),
    APPROVED.cancelled("ship").refusing("ship"),
    APPROVED.killed("ship"),
    APPROVED.down("charge").retried(),
    started(checkout),
    started(checkout).refusing("charge"),
    started(checkout).refusing("charge").cancelled("refund"),
    started(checkout).refusing("charge").down("refund").repaired(),
    started(checkout).refusing("charge").down("refund").given_up("undo: refund"),
    started(checkout).refusing("charge").down("release").retried(),
    started(checkout).cancelled("charge"),
    started(checkout).cancelled(12),
    started(checkout, deadline=timedelta(seconds=12)),
    started(postage).signalled("signed", at=10),
    started(postage).down("void"),
    started(postage).retried(),
    started(tour, reservation).refusing("reserve hotel"),
    started(tour, reservation).cancelled("reserve hotel"),
    started(blocking_checkout),
    started(blocking_checkout).refusing("ship"),
]
