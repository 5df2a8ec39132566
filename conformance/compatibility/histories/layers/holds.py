"""Holds, and the limits of steps and workflows. Two workflows compete for each."""

import asyncio
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    do,
    do_slowly,
)
from conformance.compatibility.histories.script import (
    TWICE,
    Script,
    call,
    started,
)
from durable_flow import (
    Limit,
    Run,
    workflow,
)

STOCK = Limit("stock", at_once=1)


@workflow(retry=TWICE)
async def booking(run: Run, who: str) -> str:
    async with run.hold("stock", STOCK):
        await run.step("count", do, f"count {who}")
        await run.sleep("think", timedelta(seconds=15))
        await run.step("book", do, f"book {who}")
    return await run.step("mail", do, f"mail {who}")


@workflow(retry=TWICE)
async def hurried(run: Run, who: str) -> str:
    wait = asyncio.timeout(6)
    try:
        async with wait, run.hold("stock", STOCK):
            wait.reschedule(None)
            await run.sleep("think", timedelta(seconds=25))
            return await run.step("book", do, f"book {who}")
    except TimeoutError:
        return "busy"


@workflow(retry=TWICE)
async def scan(run: Run, who: str) -> str:
    return await run.step("read", do_slowly, f"read {who}", 10, limit=Limit("ocr", at_once=1))


@workflow(retry=TWICE)
async def metered(run: Run, who: str) -> str:
    return await run.step("call", do, f"call {who}", limit=Limit("api", per_minute=1))


@workflow(retry=TWICE, limit=Limit("customer", at_once=1))
async def exclusive(run: Run, who: str) -> str:
    await run.sleep("think", timedelta(seconds=15))
    return await run.step("book", do, f"book {who}")


def rivals(function) -> Script:
    """The first workflow has the slot when the second asks for it."""
    return started(function, value="ada").with_moves(
        "a rival", call(function.start, 2, "bob", at=5)
    )


def rival_cancelled(function) -> Script:
    return rivals(function).with_moves("which is cancelled", call(function.cancel, 2, at=9))


SCRIPTS = [
    rivals(booking),
    rivals(booking).flaky("book ada"),
    rivals(booking).down("book ada").retried(),
    rivals(booking).cancelled(10),
    rivals(booking).killed("book ada"),
    rival_cancelled(booking),
    rivals(hurried),
    rivals(scan),
    rivals(scan).down("read ada").retried(),
    rival_cancelled(scan),
    rivals(metered).lasting(100),
    rivals(exclusive),
    rivals(exclusive).down("book ada").retried(),
    rivals(exclusive).cancelled(10),
    rival_cancelled(exclusive),
]
