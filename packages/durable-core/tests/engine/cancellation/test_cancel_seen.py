"""`Cancelled` counts as caught only if code can have seen it, and going on is never silent."""

import asyncio
import inspect
from contextlib import ExitStack, suppress

import pytest
from orders import HOUR, ORDER, Orders, cancel_and_work, cancelled

from durable_core import (
    Cancelled,
    Failed,
    Finished,
    Run,
    StepFailed,
    cancel,
    history,
    start,
)

CANCELLED = Failed("enough", cancelled=True)
FIRST = {"return_when": asyncio.FIRST_COMPLETED}


@pytest.fixture
def shop(policy):
    return Orders(policy)


def racers(run):
    calls = run.sleep("overdue", 100 * HOUR), run.awaiting("paid", bool)
    return [asyncio.create_task(call) for call in calls]


async def cancelling_both(run):
    tasks = racers(run)
    await asyncio.wait(tasks, **FIRST)
    for task in tasks:
        task.cancel()


async def cancelling_from_a_stack(run):
    with ExitStack() as stack:
        tasks = racers(run)
        for task in tasks:
            stack.callback(task.cancel)
        await asyncio.wait(tasks, **FIRST)


async def awaiting_the_loser(run):
    _, pending = await asyncio.wait(tasks := racers(run), **FIRST)
    for task in tasks:
        task.cancel()
    for task in pending:
        with suppress(asyncio.CancelledError):
            await task


async def until_the_first_exception(run):
    _, pending = await asyncio.wait(racers(run), return_when=asyncio.FIRST_EXCEPTION)
    for task in pending:
        task.cancel()


async def around_a_gather(run):
    both = asyncio.gather(*racers(run))
    await asyncio.wait([both])
    both.cancel()


async def around_a_shield(run):
    shield = asyncio.shield(run.awaiting("paid", bool))
    await asyncio.wait([shield])
    shield.cancel()


UNSEEN = [
    cancelling_both,
    cancelling_from_a_stack,
    awaiting_the_loser,
    around_a_gather,
    around_a_shield,
]


@pytest.mark.parametrize("race", UNSEEN)
@pytest.mark.parametrize("has_step", [True, False])
async def test_a_race_that_has_not_seen_it_does_not_go_on(shop, race, has_step, caplog):
    """RUN-CANCEL-SEEN: its next call raises `Cancelled`, or its `return` does."""

    async def order(run: Run):
        await race(run)
        if has_step:
            await shop.step(run, "collect")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []
    assert "never" not in caplog.text  # neither raised nor retrieved


async def test_the_cleanup_around_such_a_race_runs(shop):
    """RUN-CANCEL-SEEN, RUN-CANCEL-CLEANUP"""

    async def order(run: Run):
        try:
            await cancelling_both(run)
        finally:
            await shop.step(run, "release")
        await shop.step(run, "collect")

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["release"]


async def test_a_gather_that_has_raised_already_does_not_hide_it(shop):
    """RUN-CANCEL-SEEN: it drops the exceptions of its other tasks."""

    async def order(run: Run):
        with suppress(StepFailed):
            quote = shop.step(run, "quote", failures=(ConnectionError,))
            await asyncio.gather(quote, paid := asyncio.create_task(run.awaiting("paid", bool)))
        ended = asyncio.Event()
        paid.add_done_callback(lambda _: ended.set())
        await ended.wait()
        await shop.step(run, "ship")

    shop.outages["quote"] = 1
    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == []


async def by_await(run):
    done, _ = await asyncio.wait(tasks := racers(run), **FIRST)
    for task in tasks:
        task.cancel()
    await done.pop()


async def by_result(run):
    done, _ = await asyncio.wait(tasks := racers(run), **FIRST)
    for task in tasks:
        task.cancel()
    done.pop().result()


async def by_gather(run):
    await asyncio.gather(asyncio.gather(*racers(run)))


async def by_group(run):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.awaiting("paid", bool))


async def by_raising_a_result(run):
    raise (await asyncio.gather(*racers(run), return_exceptions=True))[1]


@pytest.mark.parametrize("way", [by_await, by_result, by_gather, by_group, by_raising_a_result])
async def test_a_workflow_that_has_caught_it_goes_on_without_a_warning(shop, way, caplog):
    """RUN-CANCEL-SEEN, RUN-CANCEL-WENT-ON: also after its `except` block."""

    async def order(run: Run):
        try:
            await way(run)
        except* Cancelled:
            pass
        await asyncio.gather(shop.step(run, "undo"))

    assert await cancelled(shop, order) == Finished(None)
    assert shop.done == ["undo"]
    assert not caplog.messages


async def test_each_raises_it_even_if_it_returns_failures(shop, caplog):
    """RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        with suppress(Cancelled):
            await run.each("book", shop.do, "ab", return_failures=True)
            await shop.step(run, "tickets")
        await shop.step(run, "undo")

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["undo"]
    assert not caplog.messages


async def among_results(run):
    await asyncio.gather(*racers(run), return_exceptions=True)


async def among_nested_results(run):
    await asyncio.gather(asyncio.gather(*racers(run)), return_exceptions=True)


async def in_another_task(run):
    await asyncio.create_task(among_results(run))


async def by_asking(run):
    done, _ = await asyncio.wait(racers(run), **FIRST)
    done.pop().exception()


@pytest.mark.parametrize(
    "way",
    [among_results, among_nested_results, in_another_task, by_asking, until_the_first_exception],
)
@pytest.mark.parametrize("in_task", [False, True])
async def test_going_on_after_it_was_only_returned_is_reported_once(shop, way, in_task, caplog):
    """RUN-CANCEL-WENT-ON: with the line and the remedy, in the log and in the history."""
    lines = []

    async def order(run: Run):
        await way(run)
        lines.append(f"{__file__}:{inspect.currentframe().f_lineno + 2})")
        tickets = run.step("tickets", shop.do, "tickets")
        await (asyncio.gather(tickets) if in_task else tickets)
        await run.sleep("another pass", HOUR)
        await shop.step(run, "mail")

    assert await cancelled(shop, order) == Finished(None)
    assert shop.done == ["tickets", "mail"]
    [logged], [shown] = caplog.messages, history.cancellation_warnings(await shop.records())
    assert "return_failures=True" in logged
    assert "was cancelled and went on" in shown
    for text in (logged, shown):
        assert "return_exceptions" in text
        assert "'tickets'" in text
        assert lines[0] in text


async def test_a_function_may_catch_it_from_a_task_whose_creator_is_gone(shop, caplog):
    """RUN-CANCEL-BRANCHES, RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        tasks = []

        async def spawn():
            tasks.append(asyncio.ensure_future(run.awaiting("paid", bool)))

        await asyncio.create_task(spawn())
        with suppress(Cancelled):
            await tasks[0]
        return await shop.step(run, "release")

    assert await cancel_and_work(shop, order) == Finished("release")
    assert not caplog.messages
