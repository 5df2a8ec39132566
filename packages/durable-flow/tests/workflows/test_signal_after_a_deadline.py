"""A signal that follows a late message is for the next run, before any worker has noticed."""

from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_flow import Again, Finished, Run, Worker, workflow

HOUR = timedelta(hours=1)


def releasing(*, waits_first):
    @workflow
    async def release(run: Run, is_approved: bool = False) -> Again[bool] | str:
        if is_approved:
            is_repeated = await run.awaiting("approved", bool, timeout=HOUR, default=False)
            return "twice" if is_repeated else "once"
        if waits_first:
            await run.receive("version", str, after=None)
        is_approved = await run.awaiting("approved", bool)
        await run.receive("notes", str, after=None)
        return Again(is_approved)

    return release


async def result_after_two_approvals(hours_between, waits_first):
    clock, release = ManualClock(), releasing(waits_first=waits_first)
    store = MemoryDurable(clock=clock)
    await release.start(store, 1, deadline=10 * HOUR)
    await release.signal(store, 1, "approved", True)
    await Worker(store).settle([release])
    clock.advance(hours_between * HOUR)
    await release.send(store, 1, "v2", start=None)
    for _ in range(2):
        assert (await release.signal(store, 1, "approved", True)).first
    for _ in range(2):
        await Worker(store).settle([release])
        clock.advance(2 * HOUR)
    return await release.result(store, 1)


@pytest.mark.parametrize("waits_first", [False, True], ids=["read", "unread"])
async def test_an_equal_signal_reaches_the_next_run_once(waits_first):
    """RUN-SEND-LATE"""
    assert await result_after_two_approvals(11, waits_first) == Finished("once")


@pytest.mark.parametrize("waits_first", [False, True], ids=["read", "unread"])
async def test_twin_before_the_deadline_it_is_a_repeat(waits_first):
    assert await result_after_two_approvals(1, waits_first) == Finished("once")
