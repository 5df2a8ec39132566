"""Workflows whose code gains a step while they wait, with and without `run.patched`."""

from datetime import timedelta

from conformance.compatibility.histories.outside import do, is_deployed
from conformance.compatibility.histories.script import TWICE, started
from durable_flow import Run, workflow


async def notify() -> None:
    await do("notify")


async def rent_out(run: Run) -> str:
    try:
        await run.step("rent", do, "rent")
        await run.sleep("term", timedelta(seconds=30))
        return "returned"
    finally:
        await run.step("give back", do, "give back")


@workflow(retry=TWICE)
async def patched(run: Run) -> str:
    if is_deployed() and await run.patched("notify"):
        await run.step("notify", notify)
    return await rent_out(run)


@workflow(retry=TWICE)
async def unpatched(run: Run) -> str:
    if is_deployed():
        await run.step("notify", notify)
    return await rent_out(run)


SCRIPTS = [
    started(patched).deployed(10),
    started(patched).deployed(10).cancelled(20),
    started(unpatched).deployed(10),
    started(unpatched).deployed(10).cancelled(20),
    started(unpatched).deployed(10).down("notify").retried(),
]
