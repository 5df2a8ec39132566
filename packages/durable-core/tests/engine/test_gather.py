"""A gather waits for all its calls, so no replay sees another order."""

import asyncio
from datetime import timedelta

from durable_core import Finished, Retry, StepFailed

DAY = timedelta(days=1)
DAILY = Retry(DAY, DAY, attempts=2)


async def test_its_steps_run_concurrently(shop):
    both = asyncio.Barrier(2)

    async def meet(name: str) -> str:
        await both.wait()
        return name

    async def order(run):
        return await asyncio.gather(run.step("a", meet, "Ann"), run.step("b", meet, "Bob"))

    assert await shop.settle(order) == Finished(["Ann", "Bob"])


async def test_it_works_under_eager_tasks(shop):
    async def order(run):
        return await asyncio.gather(shop.step(run, "a"), shop.step(run, "b"))

    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    assert await shop.settle(order) == Finished(["a", "b"])


async def test_it_raises_the_first_failure_by_position(shop):
    second_has_failed = asyncio.Event()

    async def fail_late() -> None:
        await second_has_failed.wait()
        raise KeyError

    async def fail_early() -> None:
        second_has_failed.set()
        raise IndexError

    async def order(run):
        try:
            await asyncio.gather(run.step("late", fail_late), run.step("early", fail_early))
        except LookupError as error:
            return type(error).__name__

    assert await shop.settle(order) == Finished("KeyError")


async def test_a_failure_waits_for_a_sibling_in_backoff(shop):
    async def order(run):
        try:
            await asyncio.gather(
                shop.step(run, "seat", retry=DAILY), shop.step(run, "card", failures=OSError)
            )
        except StepFailed:
            return await shop.step(run, "release seat")

    shop.fails.update(seat=1, card=1)
    assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) == Finished("release seat")
    assert shop.done == ["seat", "release seat"]


async def test_a_failure_does_not_wait_for_a_signal(shop):
    async def order(run):
        try:
            await asyncio.gather(run.awaiting("approved", bool), shop.step(run, "check"))
        except ConnectionError:
            await shop.step(run, "withdraw")
            await run.sleep("cool off", DAY)
            return "withdrawn"

    shop.fails["check"] = 1
    await shop.settle(order)
    await shop.signal("approved", True)
    assert await shop.settle(order, after=DAY) == Finished("withdrawn")
    assert shop.done == ["withdraw"]


async def test_a_handler_must_not_repeat_the_wait_that_its_gather_has_left(shop):
    def approval(run):
        return run.awaiting("approved", bool, timeout=DAY, default=False)

    async def order(run):
        try:
            await asyncio.gather(approval(run), shop.step(run, "ask", failures=OSError))
        except StepFailed:
            return await approval(run)

    shop.fails["ask"] = 1
    assert "repeats 'approved', which a failed gather" in (await shop.settle(order)).reason


async def test_a_collected_failure_is_retried_while_its_gather_waits(shop):
    async def order(run):
        calls = shop.step(run, "ask"), run.awaiting("reply", str)
        return await asyncio.gather(*calls, return_exceptions=True)

    shop.fails["ask"] = 1
    await shop.settle(order)
    await shop.settle(order, after=DAY)
    assert shop.done == ["ask"]
    await shop.signal("reply", "yes")
    assert await shop.settle(order) == Finished(["ask", "yes"])


async def test_its_steps_share_one_look_for_a_cancellation(shop, monkeypatch):
    loads = []
    load = shop.store.checkpointer.load

    async def count_load(workflow, **options):
        loads.append(workflow)
        return await load(workflow, **options)

    async def order(run):
        shop.clock.advance(timedelta(seconds=2))
        await asyncio.gather(*(shop.step(run, name) for name in "abc"))

    monkeypatch.setattr(shop.store.checkpointer, "load", count_load)
    assert await shop.settle(order) == Finished(None)
    assert len(loads) == 1
