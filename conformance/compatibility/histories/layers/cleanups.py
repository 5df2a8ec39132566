"""What runs after a cancellation or a failure: `finally`, `except Cancelled` and shields."""

import asyncio
from contextlib import suppress
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    do,
    do_slowly,
)
from conformance.compatibility.histories.script import (
    FOREVER,
    TWICE,
    retry_in_vain,
    started,
)
from durable_flow import (
    Cancelled,
    Run,
    workflow,
)


@workflow(retry=TWICE)
async def rental(run: Run) -> str:
    try:
        await run.step("rent", do, "rent")
        await run.awaiting("done", bool)
        return await run.step("bill", do, "bill")
    finally:
        await run.step("give back", do, "give back", retry=FOREVER)


@workflow(retry=TWICE)
async def trial(run: Run) -> str:
    try:
        await run.step("convert", do_slowly, "convert", cancellable=True)
        await asyncio.gather(run.sleep("trial", timedelta(seconds=30)), run.awaiting("paid", bool))
    except Cancelled:
        await run.sleep("grace", timedelta(seconds=10))
        return await run.step("goodbye", do, "goodbye")
    return "paid"


@workflow(retry=TWICE)
async def maintenance(run: Run) -> str:
    async def restart() -> None:
        await run.step("stop", do, "stop")
        await run.sleep("cool down", timedelta(seconds=10))
        await run.step("start", do, "start", retry=FOREVER)

    await asyncio.shield(restart())
    return await run.step("report", do, "report")


@workflow
async def by_hand(run: Run) -> str:
    await run.step("charge", do, "charge")
    try:
        return await run.step("ship", do, "ship", retry=TWICE)
    except Exception:
        await run.step("refund", do, "refund")
        raise


@workflow(retry=TWICE)
async def swallowing(run: Run) -> str:
    with suppress(Cancelled):
        await run.awaiting("done", bool)
    return await run.step("report", do, "report")


SCRIPTS = [
    started(rental).signalled("done"),
    started(rental).cancelled("rent"),
    started(rental).cancelled(10).flaky("give back"),
    started(rental).cancelled(10).down("give back").given_up("give back"),
    started(rental).signalled("done").cancelled("give back"),
    started(rental).signalled("done").down("bill").retried(revive=retry_in_vain),
    started(trial).cancelled("convert"),
    started(trial).cancelled(20),
    started(trial).cancelled(20).down("goodbye").retried(),
    started(maintenance),
    started(maintenance).cancelled("stop"),
    started(maintenance).cancelled(7).down("start").repaired(),
    started(maintenance).down("start").given_up("start"),
    started(swallowing).cancelled(10),
    started(by_hand).down("ship"),
    started(by_hand).down("ship").retried(revive=retry_in_vain),
    started(by_hand).down("ship").cancelled("refund"),
]
