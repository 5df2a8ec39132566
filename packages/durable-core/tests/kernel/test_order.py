"""Rules 1 to 4: records, their order, the causes of waits, and suspension."""

import asyncio
import random
from contextlib import suppress
from datetime import timedelta

import pytest
from services import HOUR, ID, ONCE, has_failed

from durable_core import (
    Again,
    Blocked,
    Completed,
    Finished,
    Retry,
    Sleeping,
    StepFailed,
    resume,
    send,
)


async def first_of(*calls):
    """Returns the number of the call that ends first, and cancels the others."""
    tasks = [asyncio.ensure_future(call) for call in calls]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    winner = next(number for number, task in enumerate(tasks) if task.done())
    for task in tasks:
        task.cancel()
    return winner


async def test_transact_and_resume_need_no_worker(w):
    async def main(run):
        await run.transact("count", lambda data: w.done.append("count"), object)
        await run.sleep("pause", HOUR)
        return await run.awaiting("go", int)

    async def one_pass():
        holder = await w.store.checkpointer.claim(ID, HOUR, HOUR)
        outcome = await resume(w.store.checkpointer, holder, main)
        await w.store.checkpointer.release(holder)
        return outcome

    assert isinstance(await one_pass(), Sleeping)
    w.clock.advance(2 * HOUR)
    assert isinstance(await one_pass(), Blocked)
    await w.store.checkpointer.supply(ID, "go", 7)
    assert (await one_pass(), w.done) == (Completed(7), ["count"])


async def test_a_retry_loop_may_repeat_the_calls_before_its_failure(w):
    async def main(run):
        for _ in range(3):
            with suppress(ConnectionError):
                await w.step(run, "fetch")
                await w.step(run, "send")
                break
        await run.sleep("pause", HOUR / 2)

    await w.start(main, send=2)
    assert await w.work(1) == Finished(None)
    assert w.tried == ["fetch", "send", "send", "send"]
    assert "send" in await w.keys()


async def test_sets_of_tasks_have_one_order_in_every_replay(w):
    orders = set()
    dice = random.Random(1)

    async def slowly() -> None:
        for _ in range(dice.randrange(20)):
            await asyncio.sleep(0)

    async def main(run):
        async def one(number):
            await run.step(f"step {number}", slowly)
            return number

        tasks = [asyncio.create_task(one(number)) for number in range(30)]
        await run.step("meanwhile", slowly)
        orders.add(tuple([await task for task in asyncio.as_completed(tasks)]))
        for number in range(4):
            await run.sleep(f"pause {number}", HOUR / 2)

    assert await w.start(main) is None
    assert (await w.work(4), len(orders)) == (Finished(None), 1)


async def test_after_an_outage_a_stored_signal_goes_before_a_timer(w):
    async def main(run):
        with suppress(TimeoutError):
            return await asyncio.wait_for(run.awaiting("paid", bool), 3600)

    await w.start(main)
    w.clock.advance(2 * HOUR)
    await w.signal("paid")
    assert await w.work() == Finished(True)


@pytest.mark.parametrize("is_in_time", [True, False])
async def test_a_cancellation_counts_from_its_arrival(w, is_in_time):
    async def main(run):
        await run.sleep("trial", HOUR)
        return "converted"

    await w.start(main)
    w.clock.advance(HOUR / 2 if is_in_time else 2 * HOUR)
    await w.cancel()
    w.clock.advance(2 * HOUR)
    assert (await w.work() == Finished("converted")) is not is_in_time


async def test_no_call_in_finally_is_made_while_the_workflow_waits(w):
    async def main(run):
        try:
            await run.sleep("rent", HOUR / 2)
        except BaseException:
            await w.step(run, "complain")
            raise
        finally:
            await w.step(run, "return")

    assert (await w.start(main), w.done) == (None, [])
    assert (await w.work(1), w.done) == (Finished(None), ["return"])


async def test_again_loses_and_repeats_no_entry(w):
    async def main(run):
        if (number := await run.input(object) or 0) == 2:
            return await run.awaiting("early", str)
        (entry,) = await run.receive("read", str, after=None, limit=1)
        await w.step(run, entry.value)
        return Again(number + 1)

    await w.start(main)
    await w.signal("early", "kept")
    for message in "ab":
        await send(w.store, ID, message)
    assert (await w.work(), w.done) == (Finished("kept"), ["a", "b"])


async def test_a_step_of_each_that_backs_off_makes_room_for_the_next(w):
    async def main(run):
        return await run.each("item", w.do, "abc", at_once=1, retry=Retry())

    assert (await w.start(main, a=1), w.done) == (None, ["b", "c"])
    assert await w.work(1) == Finished(list("abc"))


# Deploys


async def test_an_added_step_does_not_change_the_winner_of_a_race(w):
    is_deployed = False

    async def main(run):
        async def approval():
            if is_deployed:
                await w.step(run, "audit")
            return await run.awaiting("approved", bool)

        winner = await first_of(approval(), run.sleep("due", HOUR / 2))
        await w.step(run, ["pay", "reject"][winner])
        await run.sleep("archive", 3.5 * HOUR)

    await w.start(main)
    await w.signal("approved")
    await w.work(1)
    is_deployed = True
    await w.wake()
    assert (await w.work(4), w.done) == (Finished(None), ["pay", "audit"])


@pytest.mark.parametrize("retry", [None, ONCE])
async def test_an_added_step_that_fails_does_not_refund_a_shipped_order(w, retry):
    is_deployed = False

    async def main(run):
        try:
            if is_deployed:
                await w.step(run, "audit", retry=retry)
            await w.step(run, "ship")
        except (ConnectionError, StepFailed):
            await w.step(run, "refund")
        await run.sleep("pause", HOUR / 2)

    await w.start(main, audit=1)
    is_deployed = True
    ended = await w.work(6)
    assert "refund" not in w.tried
    assert has_failed(ended, "run.patched") if retry else ended == Finished(None)


async def test_a_rival_added_beside_a_wait_that_has_ended_does_not_win(w):
    is_deployed = False

    async def main(run):
        calls = [run.sleep("trial", HOUR / 2)]
        if is_deployed:
            calls.append(run.awaiting("quit", bool))
        await w.step(run, ["charge", "close"][await first_of(*calls)])
        await run.sleep("year", 2.5 * HOUR)

    await w.start(main)
    await w.work(1)
    is_deployed = True
    await w.signal("quit")
    assert (await w.work(3), w.done) == (Finished(None), ["charge"])


async def test_old_code_does_not_repeat_what_a_patch_has_replaced(w):
    is_deployed = True

    async def main(run):
        is_new = is_deployed and await run.patched("credit")
        await w.step(run, "credit" if is_new else "refund")
        await run.sleep("pause", HOUR / 2)

    await w.start(main)
    is_deployed = False
    assert has_failed(await w.work(4), "'credit'")
    assert w.done == ["credit"]


@pytest.mark.parametrize(
    ("change", "is_added"),
    [("timeout above", True), ("timeout above", False), ("step", True), ("patch", True)],
)
async def test_a_timeout_keeps_its_deadline_across_a_deploy(w, change, is_added):
    is_deployed = False

    async def main(run):
        has = change if is_deployed == is_added else ""
        if has == "timeout above":
            await asyncio.wait_for(w.step(run, "audit"), 30)
        with suppress(TimeoutError):
            async with asyncio.timeout(timedelta(hours=2.5).total_seconds()):
                if has == "step" or (has == "patch" and await run.patched("audit")):
                    await w.step(run, "audit")
                return await run.awaiting("approved", bool)

    await w.start(main)
    is_deployed = True
    w.clock.advance(HOUR)
    await w.wake()
    assert await w.work(1) is None
    assert await w.work(1) == Finished(None)


async def test_a_signal_that_comes_while_the_default_is_written_is_first_only_if_it_counts(w):
    async def main(run):
        is_paid = await run.awaiting("paid", bool, timeout=HOUR, default=False)
        await run.sleep("pause", HOUR)
        return is_paid

    await w.start(main)
    record, sent = w.store.checkpointer.record, []

    async def after_a_signal(*arguments, **options):
        w.store.checkpointer.record = record
        sent.append(await w.signal("paid"))
        return await record(*arguments, **options)

    w.store.checkpointer.record = after_a_signal
    assert await w.work(3) == Finished(True)
    assert sent[0].first
