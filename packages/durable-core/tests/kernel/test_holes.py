"""Programs that a simpler engine gets wrong in silence."""

import asyncio
from contextlib import suppress
from contextvars import ContextVar

import pytest
from services import CANCELLED, HOUR, ID, ONCE, has_failed

from durable_core import Again, Cancelled, Finished, GiveUp, Retry, StepFailed, start


async def race_to_ship(w, run, own, other):
    tasks = [asyncio.ensure_future(own), asyncio.ensure_future(other)]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    await w.step(run, "ship ours" if tasks[0].done() else "ship theirs")
    await asyncio.gather(*tasks, run.sleep("delivery", HOUR / 2))


async def test_a_lost_reply_of_transact_does_not_change_the_winner(w):
    checkpointer = w.store.checkpointer
    transact = checkpointer.transact
    committed = asyncio.Event()

    async def without_a_reply(*arguments, **options):
        await transact(*arguments, **options)
        committed.set()
        while "ask supplier" not in await w.keys():  # noqa: ASYNC110
            await asyncio.sleep(0)
        raise ConnectionError

    async def main(run):
        own = run.transact("own stock", lambda data: None, object)
        await race_to_ship(w, run, own, w.step(run, "ask supplier"))

    checkpointer.transact = without_a_reply
    w.during["ask supplier"] = committed.wait
    await w.start(main)
    assert (await w.work(1), w.done) == (Finished(None), ["ask supplier", "ship ours"])


async def test_a_retry_does_not_hand_an_old_timer_to_another_wait(w):
    async def main(run):
        try:
            await w.step(run, "ask", retry=ONCE)
        except StepFailed:
            await asyncio.sleep(60)
            raise
        with suppress(TimeoutError):
            await asyncio.wait_for(run.awaiting("approved", bool), 99 * 3600)

    await w.start(main, ask=1)
    assert has_failed(await w.work(1))
    await w.retry()
    assert (await w.work(3), w.done) == (None, ["ask"])


async def test_a_cancellation_in_time_counts_although_the_deadline_has_passed_too(w):
    async def main(run):
        try:
            await run.sleep("cooling off", HOUR)
        except Cancelled:
            await w.step(run, "refund")
            raise

    w.functions["main"] = main
    await start(w.store, ID, deadline=2 * HOUR)
    await w.work()
    await w.cancel()
    w.clock.advance(3 * HOUR)
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


async def test_a_deadline_counts_from_its_time_although_a_worker_comes_late(w):
    w.functions["main"] = lambda run: run.sleep("cooling off", 2 * HOUR)
    await start(w.store, ID, deadline=HOUR)
    await w.work()
    w.clock.advance(3 * HOUR)
    assert (await w.work()).cancelled


async def test_a_cleanup_that_fails_in_another_branch_fails_the_workflow(w):
    async def main(run):
        async def rental():
            try:
                await run.awaiting("done", bool)
            finally:
                await w.step(run, "give back", retry=ONCE)

        await asyncio.gather(run.awaiting("other", bool), rental())

    await w.start(main, **{"give back": 1})
    await w.cancel()
    assert has_failed(await w.work(), "give back")
    await w.retry()
    assert (await w.work(), w.done) == (CANCELLED, ["give back"])


async def test_a_step_that_fails_after_the_return_fails_the_workflow(w):
    async def main(run):
        asyncio.create_task(w.step(run, "invoice", retry=ONCE))  # noqa: RUF006
        await asyncio.sleep(0)

    assert has_failed(await w.start(main, invoice=1), "invoice")


@pytest.mark.parametrize("error", [GiveUp("too large"), KeyError("action")])
async def test_a_deploy_does_not_ship_an_order_that_is_being_undone(w, error):
    is_deployed = False

    async def main(run):
        try:
            if not is_deployed:
                raise error
            await w.step(run, "ship")
        except Exception:
            await w.step(run, "refund")
            await w.step(run, "release", retry=Retry())
            raise RuntimeError("the order has failed") from None

    await w.start(main, release=1)
    is_deployed = True
    assert has_failed(await w.work(4), "no longer raises")
    assert w.done == ["refund"]


async def test_except_exception_does_not_hide_a_refusal_of_the_engine(w):
    async def main(run):
        try:
            await asyncio.get_running_loop().getaddrinfo("localhost", 1)
        except Exception:
            await w.step(run, "fallback")

    assert has_failed(await w.start(main), "move this into a step")
    assert not w.tried


async def test_a_step_sees_the_context_variables_of_its_caller(w):
    tenant = ContextVar("tenant", default="public")

    async def charge() -> str:
        return tenant.get()

    async def main(run):
        tenant.set("acme")
        return await run.step("charge", charge)

    assert await w.start(main) == Finished("acme")


async def test_a_child_that_has_finished_before_again_is_refused(w):
    async def main(run):
        await run.child("setup", "setup/7", returns=str)
        return None if await run.input(object) else Again(True)

    w.functions["setup"] = lambda run: w.step(run, "set up")
    await w.start(main)
    assert has_failed(await w.work(), "started before")


async def test_a_supplied_result_does_not_change_the_winner(w):
    async def supply():
        while "again:1:own stock" not in await w.keys():  # noqa: ASYNC110
            await asyncio.sleep(0)
        for _ in range(50):
            await asyncio.sleep(0)
        await w.store.checkpointer.supply(ID, "own stock", "found")

    async def main(run):
        own = w.step(run, "own stock", retry=Retry.forever())
        await race_to_ship(w, run, own, w.step(run, "ask supplier"))

    w.during["ask supplier"] = supply
    await w.start(main, **{"own stock": 1000})
    assert (await w.work(1), w.done) == (Finished(None), ["ask supplier", "ship ours"])


async def test_a_timeout_around_a_repeated_wait_fires(w):
    async def main(run):
        for _ in range(2):
            with suppress(TimeoutError):
                await asyncio.wait_for(run.awaiting("seen", bool), 1800)

    await w.start(main)
    assert await w.work(2) == Finished(None)


async def test_a_task_that_reads_cancelled_from_another_has_caught_it(w):
    async def main(run):
        paying = asyncio.create_task(run.awaiting("paid", bool))
        await asyncio.wait([paying])
        with suppress(Cancelled):
            paying.result()
        await w.step(run, "release")

    await w.start(main)
    await w.cancel()
    await w.work()
    assert w.done == ["release"]
