"""Rules 5 and 7: a cancellation, and the end of a workflow."""

import asyncio
from contextlib import suppress

import pytest
from services import CANCELLED, HOUR, ONCE, has_failed

from durable_core import Again, Cancelled, Finished, GiveUp, Retry


@pytest.mark.parametrize("where", [None, "rent", "use", "wipe", "give back"])
async def test_finally_runs_whole_and_once_wherever_the_cancellation_comes(w, where):
    async def main(run):
        try:
            await w.step(run, "rent")
            await w.step(run, "use")
        finally:
            await w.step(run, "wipe")
            await run.sleep("cool", HOUR / 2)
            await asyncio.gather(w.step(run, "give back"))

    w.during[where] = w.cancel_noticeably
    await w.start(main)
    assert await w.work(2) == (CANCELLED if where == "rent" else Finished(None))
    assert w.done == ["rent", *["use"] * (where != "rent"), "wipe", "give back"]


async def test_each_task_of_a_group_ends_its_cleanup(w):
    async def main(run):
        async def branch(name, hours):
            try:
                await run.awaiting(name, bool)
            finally:
                await run.sleep(f"drain {name}", hours * HOUR)
                await w.step(run, f"free {name}")

        async with asyncio.TaskGroup() as group:
            group.create_task(branch("a", 0.5))
            group.create_task(branch("b", 2.5))

    await w.start(main)
    await w.cancel()
    assert (await w.work(5), w.done) == (CANCELLED, ["free a", "free b"])


@pytest.mark.parametrize("is_last", [False, True])
async def test_gather_cannot_swallow_a_cancellation(w, is_last):
    async def main(run):
        await asyncio.gather(run.awaiting("a", bool), run.sleep("b", HOUR), return_exceptions=True)
        return is_last or await w.step(run, "confirm")

    await w.start(main)
    await w.cancel()
    ended = await w.work()
    assert not w.tried
    assert ended == CANCELLED if is_last else has_failed(ended, "as a value")


async def test_gather_cannot_swallow_a_cancellation_that_no_call_has_raised(w):
    async def main(run):
        await w.step(run, "open")
        await asyncio.gather(asyncio.sleep(HOUR.total_seconds()), return_exceptions=True)

    await w.start(main)
    await w.cancel()
    assert await w.work() == CANCELLED


async def test_a_workflow_that_catches_cancelled_goes_on(w):
    async def main(run):
        with suppress(Cancelled):
            await asyncio.gather(run.awaiting("a", bool), run.awaiting("b", bool))
        return await w.step(run, "close")

    await w.start(main)
    await w.cancel()
    assert await w.work() == Finished("close")


@pytest.mark.parametrize("where", ["warn", "stop"])
async def test_a_shield_is_whole_or_absent(w, where):
    async def main(run):
        async def restart():
            await w.step(run, "stop")
            await run.sleep("pause", HOUR / 2)
            await w.step(run, "start")

        await w.step(run, "warn")
        await run.sleep("a moment", HOUR * 0)
        await asyncio.gather(asyncio.shield(restart()), run.awaiting("never", bool))

    w.during[where] = w.cancel_noticeably
    await w.start(main)
    assert await w.work(2) == CANCELLED
    assert w.done == (["warn"] if where == "warn" else ["warn", "stop", "start"])


async def test_a_parent_cleans_up_only_after_all_its_children(w):
    async def booking(run):
        hours = await run.input(float)
        try:
            await run.awaiting("never", bool)
        finally:
            await run.sleep("drain", hours * HOUR)
            await w.step(run, f"unbook {hours}")

    async def main(run):
        try:
            await run.children("book", "booking", [0.0, 1.5], returns=object)
        except Cancelled:
            await w.step(run, "refund")
            raise

    w.functions["booking"] = booking
    await w.start(main)
    await w.cancel()
    assert (await w.work(3), w.done) == (CANCELLED, ["unbook 0.0", "unbook 1.5", "refund"])


async def test_a_wait_that_had_ended_is_not_cancelled_in_a_replay(w):
    async def main(run):
        await run.sleep("trial", HOUR / 2)
        try:
            await run.awaiting("renewed", bool)
        except Cancelled:
            await w.step(run, "refund", retry=Retry())
            raise

    await w.start(main, refund=1)
    await w.work(1)
    await w.cancel()
    assert (await w.work(1), w.done) == (CANCELLED, ["refund"])


async def test_a_cancellation_that_no_call_can_raise_is_loud(w):
    async def main(run):
        await w.step(run, "charge")
        raise GiveUp("no stock")

    await w.start(main)
    await w.cancel()
    assert has_failed(await w.work(), "no call is left to raise Cancelled")


async def test_a_failed_workflow_that_has_done_nothing_ends_as_cancelled(w):
    async def main(run):
        raise GiveUp("no stock")

    await w.start(main)
    await w.cancel()
    assert await w.work() == CANCELLED


async def test_again_does_not_drop_a_cancellation_that_only_a_forgotten_task_has_got(w):
    async def main(run):
        if await run.input(object):
            return await w.step(run, "next month")
        asyncio.create_task(run.awaiting("never", bool))  # noqa: RUF006
        try:
            await w.step(run, "bill")
        finally:
            await run.sleep("pause", HOUR / 2)
        return Again(True)

    await w.start(main)
    await w.cancel()
    assert (await w.work(1), w.done) == (CANCELLED, ["bill"])


# The end


async def test_the_end_waits_for_an_open_step_and_cancels_a_wait(w):
    async def main(run):
        async def remind():
            try:
                await run.sleep("remind", HOUR)
            finally:
                await w.step(run, "clean up")

        tasks = [asyncio.create_task(remind()), asyncio.create_task(w.step(run, "mail"))]
        await asyncio.sleep(0)
        return len(tasks)

    assert (await w.start(main), sorted(w.done)) == (Finished(2), ["clean up", "mail"])


async def test_a_task_that_begins_a_step_after_the_return_is_refused(w):
    async def main(run):
        async def buy():
            await w.step(run, "quote")
            await w.step(run, "buy")

        asyncio.create_task(buy())  # noqa: RUF006
        await asyncio.sleep(0)

    assert has_failed(await w.start(main), "goes on to 'buy'")
    assert w.tried == ["quote"]


@pytest.mark.parametrize("options", [{}, {"cancellable": False}, {"cancellable": True}])
async def test_a_step_beside_an_abandoned_child_needs_cancellable(w, options):
    async def main(run):
        with suppress(TimeoutError):
            await asyncio.wait_for(run.child("quick", "slow/1", returns=object, **options), 1800)
        await w.step(run, "book elsewhere", retry=ONCE)

    w.functions["slow"] = lambda run: run.awaiting("never", bool)
    await w.start(main)
    ended = await w.work(1)
    assert ended == Finished(None) if options else has_failed(ended, "cancellable=")
