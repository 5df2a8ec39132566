"""A deploy neither changes which branch gets a lock, nor hides a step from a cleanup in silence."""

import asyncio

import pytest
from services import CANCELLED, HOUR, ID

from durable_core import Cancelled, Finished, Retry, status


async def test_a_patch_does_not_lose_its_branch_a_lock(w):
    is_deployed = False

    async def main(run):
        lock, seated = asyncio.Lock(), []

        async def seat(guest):
            if is_deployed and guest == "ann" and await run.patched("greet"):
                await w.step(run, "greet")
            async with lock:
                await w.step(run, f"seat {guest} at {len(seated)}")
                seated.append(guest)

        await asyncio.gather(seat("ann"), seat("bob"))
        await run.sleep("dinner", 1.5 * HOUR)

    await w.start(main)
    is_deployed = True
    await w.wake()
    assert await w.work(2) == Finished(None)
    assert w.done == ["seat ann at 0", "seat bob at 1"]


def refunding(w, before):
    async def main(run):
        charged = False
        try:
            await before(run)
            charged = await w.step(run, "charge")
            await run.awaiting("shipped", bool)
        except Cancelled:
            if charged:
                await w.step(run, "refund")
            raise

    return main


async def nothing(run):
    pass


@pytest.mark.parametrize("has_waited_there", [False, True])
@pytest.mark.parametrize(
    "added",
    [
        lambda run: run.sleep("pause", HOUR),
        lambda run: run.awaiting("checked", bool, timeout=HOUR, default=False),
    ],
)
async def test_an_added_sleep_does_not_hide_a_step_from_a_cleanup(w, added, has_waited_there):
    await w.start(refunding(w, nothing))
    w.functions["main"] = refunding(w, added)
    if has_waited_there:
        await w.wake()
        await w.work()
    await w.cancel()
    assert await w.work() is None
    assert "would hide 'charge'" in (await status(w.store, ID)).reason
    w.functions["main"] = refunding(w, nothing)
    assert await w.work(1) == CANCELLED
    assert w.done == ["charge", "refund"]


async def test_an_added_wait_without_a_deadline_is_logged(w, caplog):
    await w.start(refunding(w, nothing))
    w.functions["main"] = refunding(w, lambda run: run.awaiting("checked", bool))
    await w.cancel()
    assert await w.work() == CANCELLED
    assert "is cancelled at 'checked', and its replay has not reached 'charge'" in caplog.text


async def test_a_sleep_after_a_removed_step_is_cancelled(w):
    is_old = True

    async def main(run):
        if is_old:
            await w.step(run, "audit")
        await run.sleep("trial", HOUR)

    await w.start(main)
    is_old = False
    await w.cancel()
    assert await w.work() == CANCELLED


async def test_a_timeout_that_waits_for_an_added_step_is_logged(w, caplog):
    await w.start(refunding(w, nothing), audit=1)
    w.functions["main"] = refunding(
        w, lambda run: asyncio.wait_for(w.step(run, "audit", retry=Retry(HOUR, HOUR)), 60)
    )
    await w.wake()
    await w.work()
    assert "the replay waits for the new call 'audit'" in caplog.text
