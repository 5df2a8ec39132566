"""*Waited* is the time in the queue, and never that of a wait in the workflow."""

from datetime import timedelta

import pytest
from desk import Desk

from durable_flow import workflow
from durable_flow.runtime import Run, Worker

HOUR = timedelta(hours=1)


async def upload() -> None: ...


@workflow
async def deploy(run: Run, first: str) -> None:
    try:
        if first == "step":
            await run.step("build", upload)
        if first == "message":
            await run.receive("approval", bool, after=None)
        elif first == "look":
            await run.pending("objections", bool, after=None)
        elif first == "timeout":
            await run.awaiting("approved", bool, timeout=9 * HOUR, default=False)
        else:
            await run.awaiting("approved", bool)
    finally:
        await run.step("upload", upload)


async def shown_before_and_after_approval(desk, first):
    await deploy.start(desk.store, 1, first)
    desk.clock.advance(timedelta(seconds=20))
    await Worker(desk.store).settle(deploy)
    desk.clock.advance(HOUR)
    shown = [await desk.cli("show", "deploy/1")]
    if first == "message":
        await deploy.send(desk.store, 1, True)
    elif first == "cancel":
        await deploy.cancel(desk.store, 1)
    elif first != "look":
        await deploy.signal(desk.store, 1, "approved", True)
    shown.append(await desk.cli("show", "deploy/1"))
    await Worker(desk.store).settle(deploy)
    return [*shown, await desk.cli("show", "deploy/1")]


@pytest.mark.parametrize("first", ["signal", "message", "cancel"])
async def test_it_is_unknown_if_the_run_begins_with_a_wait(monkeypatch, first):
    for said in await shown_before_and_after_approval(Desk(monkeypatch), first):
        assert "enqueued" in said
        assert "waited" not in said


@pytest.mark.parametrize("first", ["step", "timeout", "look"])
async def test_twin_it_ends_at_the_first_call_whose_start_is_known(monkeypatch, first):
    for said in await shown_before_and_after_approval(Desk(monkeypatch), first):
        assert "waited 20" in said


async def test_twin_a_queued_run_with_an_early_signal_still_waits(monkeypatch):
    desk = Desk(monkeypatch)
    await deploy.start(desk.store, 1, "signal")
    await deploy.signal(desk.store, 1, "approved", True)
    desk.clock.advance(timedelta(seconds=20))
    assert "waited 20" in await desk.cli("show", "deploy/1")
