"""Rule 5: what protects a call from a cancellation, for how long, and who can lift that."""

import asyncio
from contextlib import asynccontextmanager, suppress
from itertools import count

import anyio
import pytest
from services import CANCELLED, HOUR, ID, ONCE, has_failed

from durable_core import Cancelled, Finished, Retry, StepFailed, cancel, history


async def around_a_coroutine(work):
    await asyncio.shield(work)


async def around_a_plain_task(work):
    await asyncio.shield(asyncio.Task(work))


async def around_a_gather(work):
    await asyncio.shield(asyncio.gather(asyncio.gather(work)))


async def in_a_scope(work):
    with anyio.CancelScope(shield=True):
        await work


async def in_a_task_of_a_scope(work):
    with anyio.move_on_after(86400, shield=True):
        await asyncio.create_task(work)


SHIELDS = pytest.mark.parametrize(
    "shield",
    [around_a_coroutine, around_a_plain_task, around_a_gather, in_a_scope, in_a_task_of_a_scope],
)


async def restart(w, run):
    await w.step(run, "stop")
    await run.sleep("pause", HOUR / 2)
    await w.step(run, "start")


@SHIELDS
@pytest.mark.parametrize("where", ["warn", "stop"])
async def test_a_shield_runs_whole_unless_the_cancellation_came_in_the_step_before(
    w, shield, where
):
    async def main(run):
        await w.step(run, "warn")
        await shield(restart(w, run))
        await w.step(run, "never")

    w.during[where] = w.cancel_noticeably
    await w.start(main)
    assert await w.work(2) == CANCELLED
    assert w.done == (["warn"] if where == "warn" else ["warn", "stop", "start"])


async def test_a_replay_knows_that_a_shield_has_opened_too_late(w):
    async def main(run):
        try:
            await w.step(run, "pack")
            await asyncio.shield(w.step(run, "ship"))
        except Cancelled:
            await run.sleep("grace", HOUR / 2)
            await w.step(run, "refund")
            raise

    w.during["pack"] = w.cancel_noticeably
    await w.start(main)
    assert (await w.work(1), w.tried) == (CANCELLED, ["pack", "refund"])


async def test_a_scope_of_anyio_protects_no_earlier_task_and_nothing_without_its_shield(w):
    async def main(run):
        async def buy():
            await run.sleep("think", HOUR / 4)
            await w.step(run, "buy")

        with anyio.CancelScope():
            buying = asyncio.create_task(buy())
            await in_a_scope(run.sleep("pause", HOUR / 2))
            await asyncio.gather(w.step(run, "mail"), buying)

    await w.start(main)
    await w.cancel()
    assert (await w.work(1), w.tried) == (CANCELLED, [])


async def test_a_shielded_step_that_a_shutdown_has_cut_off_runs_again_and_is_not_refunded(w):
    has_begun = asyncio.Event()

    async def main(run):
        try:
            await w.step(run, "pack")
            await asyncio.shield(w.step(run, "ship"))
        except Cancelled:
            await w.step(run, "refund")
            raise

    async def hang():
        has_begun.set()
        await asyncio.Event().wait()

    w.during |= {"pack": w.cancel, "ship": hang}
    working = asyncio.create_task(w.start(main))
    await has_begun.wait()
    working.cancel()
    await asyncio.wait([working])
    assert (await w.work(1), w.done) == (Finished(None), ["pack", "ship"])


@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_timeout_around_a_shield_leaves_no_branch_half_done(w, is_caught, caplog):
    async def main(run):
        with suppress(*[TimeoutError] * is_caught):
            async with asyncio.timeout(60):
                await asyncio.shield(restart(w, run))
        await w.step(run, "never")

    w.during["stop"] = w.cancel_noticeably
    await w.start(main)
    assert "waits for the shielded call 'pause'" in caplog.text
    assert (await w.work(1), w.done) == (CANCELLED, ["stop", "start"])


async def test_a_timeout_inside_a_shield_limits_the_wait_for_a_child(w):
    async def main(run):
        async def book():
            with suppress(TimeoutError):
                await asyncio.wait_for(run.child("hotel", "hotel/1", returns=object), 1800)

        await asyncio.shield(book())
        await w.step(run, "never")

    w.functions["hotel"] = lambda run: run.awaiting("never", bool)
    await w.start(main)
    await w.cancel()
    assert await w.work() is None
    assert (await w.work(1), w.tried) == (CANCELLED, [])


async def test_no_timeout_fires_while_a_cancellation_waits_for_a_child(w):
    async def hotel(run):
        try:
            await run.awaiting("never", bool)
        finally:
            await run.sleep("drain", 2.5 * HOUR)

    async def main(run):
        async def pay():
            try:
                await asyncio.wait_for(run.awaiting("paid", bool), 3600)
            except TimeoutError:
                await w.step(run, "remind")

        await asyncio.gather(pay(), run.child("hotel", "hotel/1", returns=object))

    w.functions["hotel"] = hotel
    await w.start(main)
    await w.cancel()
    assert (await w.work(3), w.tried) == (CANCELLED, [])


async def test_a_refund_waits_for_a_fallback_that_backs_off_in_another_branch(w):
    async def main(run):
        async def ship():
            try:
                await w.step(run, "ship", retry=ONCE)
            except StepFailed:
                await w.step(run, "courier", retry=Retry())

        try:
            await asyncio.gather(ship(), run.awaiting("paid", bool))
        except Cancelled:
            await w.step(run, "refund")
            raise

    await w.start(main, ship=1, courier=1)
    await w.cancel()
    assert (await w.work(1), w.done) == (CANCELLED, ["courier", "refund"])


@pytest.mark.parametrize("raises", [False, True])
async def test_a_context_manager_cleans_up_in_its_except_and_commits_nothing(w, raises):
    @asynccontextmanager
    async def payment(run):
        try:
            yield
            await w.step(run, "capture")
        except (Cancelled, StepFailed):
            await w.step(run, "void", retry=Retry())
            await w.step(run, "mail")
            raise

    async def main(run):
        with suppress(StepFailed):
            async with payment(run):
                await w.step(run, "ship", retry=ONCE)
        await w.step(run, "never")

    w.during["ship"] = w.cancel_noticeably
    await w.start(main, ship=int(raises), void=1)
    assert await w.work(1) == CANCELLED
    assert w.done == ["ship"] * (not raises) + ["void", "mail"]


@pytest.mark.parametrize("limit", [5, 50])
async def test_an_endless_shield_ends_after_so_many_calls(w, tune, limit):
    async def main(run):
        async def renew():
            for number in count():
                await w.step(run, f"renew {number}")

        await asyncio.shield(renew())

    tune(shielded_calls=limit)
    w.during["renew 0"] = w.cancel_noticeably
    assert (await w.start(main), len(w.done)) == (CANCELLED, limit + 1)


# Giving up


WAITS = {
    "sleep": lambda run: run.sleep("drain", 99 * HOUR),
    "signal": lambda run: run.awaiting("drain", bool),
    "message": lambda run: run.receive("drain", int, after=None),
    "child": lambda run: run.child("drain", "drain/1", returns=object),
}


@pytest.mark.parametrize("wait", WAITS)
async def test_a_wait_in_finally_is_logged_once_and_can_be_given_up(w, wait, caplog):
    async def main(run):
        try:
            try:
                await w.step(run, "use")
            finally:
                await WAITS[wait](run)
        except Cancelled:
            await run.sleep("grace", HOUR / 2)
            await w.step(run, "refund")
            raise

    w.functions["drain"] = lambda run: run.awaiting("never", bool)
    await w.start(main)
    for _ in range(2):
        await w.cancel()
        assert await w.work(1) is None
    assert caplog.messages == [
        f"{ID}: its cancellation waits for the cleanup call 'drain'. To give it up, and raise "
        f"Cancelled there: durable cancel {ID} --give-up drain"
    ]
    await cancel(w.store, ID, give_up="drain")
    assert (await w.work(1), w.done) == (CANCELLED, ["use", "refund"])
    [warning] = history.cancellation_warnings(await w.store.checkpointer.load(ID))
    assert warning.startswith("The cleanup step 'drain' was given up, in main (")


async def test_to_give_up_a_sleep_that_has_ended_changes_no_replay(w, caplog):
    async def main(run):
        try:
            await w.step(run, "use")
        finally:
            await run.sleep("cool", HOUR / 2)
            await w.step(run, "wipe")
            await run.awaiting("returned", bool)

    await w.start(main)
    await w.work(1)
    await cancel(w.store, ID, "stop", give_up="cool")
    assert await w.work() is None
    assert "give_up='cool' has changed nothing" in caplog.text
    await w.signal("returned")
    assert (await w.work(), w.done) == (Finished(None), ["use", "wipe"])


async def test_a_running_step_is_stopped_when_it_is_given_up(w, tune):
    async def hang():
        await cancel(w.store, ID, "stop", give_up="release")
        await asyncio.Event().wait()

    tune(poll_interval=0.001)
    w.during |= {"use": w.cancel_noticeably, "release": hang}
    assert (await w.start(w.using), w.done) == (CANCELLED, ["use"])


@pytest.mark.parametrize("is_given_up", [False, True])
async def test_a_failed_cleanup_step_stays_failed_until_it_is_retried_or_given_up(w, is_given_up):
    await w.start(w.using, release=3)
    await w.work(3)
    await w.cancel()
    assert has_failed(await w.work(), "that call is protected")
    await (cancel(w.store, ID, give_up="release") if is_given_up else w.retry())
    assert await w.work() == (CANCELLED if is_given_up else Finished(None))
    assert ("release" in w.done) != is_given_up
