"""`Cancelled` counts as caught only if code can have seen it, and going on is never silent."""

import asyncio
from contextlib import ExitStack, suppress

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders, cancel_and_work, cancelled, is_refused_at

from durable_core import Cancelled, Failed, Finished, StepFailed
from durable_flow.runtime import Again, Run, cancel, revive, start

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


@pytest.mark.parametrize("has_step", [True, False])
@in_turn(pytest.mark.parametrize("race", UNSEEN), POLICIES)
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


@in_turn(
    pytest.mark.parametrize("way", [by_await, by_result, by_gather, by_group, by_raising_a_result]),
    POLICIES,
)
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


@pytest.mark.parametrize("in_task", [False, True])
@in_turn(
    pytest.mark.parametrize(
        "way",
        [
            among_results,
            among_nested_results,
            in_another_task,
            by_asking,
            until_the_first_exception,
        ],
    ),
    POLICIES,
)
async def test_going_on_after_it_was_only_returned_fails_the_workflow(shop, way, in_task):
    """RUN-CANCEL-WENT-ON: with the call and the ways on, whatever the workflow catches."""

    async def order(run: Run):
        await way(run)
        with suppress(Exception):
            tickets = run.step("tickets", shop.do, "tickets")
            await (asyncio.gather(tickets) if in_task else tickets)
        await shop.step(run, "mail")

    ended = await cancelled(shop, order)
    assert is_refused_at(ended, "tickets")
    assert __file__ in ended.reason
    assert "durable cancel order/1 --dismiss" in ended.reason
    assert shop.done == []


async def do_nothing(*_: object) -> None: ...


FOLLOWING = {
    "sleep": lambda run: run.sleep("next", HOUR),
    "wait": lambda run: run.awaiting("next", bool),
    "timed wait": lambda run: run.awaiting("next", bool, timeout=HOUR, default=False),
    "read": lambda run: run.receive("next", str, after=None),
    "child": lambda run: run.child("next", "order/2", returns=object),
    "each": lambda run: run.each("next", do_nothing, ["a", "b"]),
    "shield": lambda run: asyncio.shield(run.step("next", do_nothing)),
}


@in_turn(pytest.mark.parametrize("kind", FOLLOWING), POLICIES)
async def test_no_kind_of_call_follows_a_swallowed_cancellation(shop, kind):
    """RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        await among_results(run)
        await FOLLOWING[kind](run)

    assert is_refused_at(await cancelled(shop, order), "next")


async def test_a_swallowed_cancellation_is_not_lost_at_again(shop):
    """RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        await among_results(run)
        return Again(None)

    assert is_refused_at(await cancelled(shop, order), "")


@in_turn(pytest.mark.parametrize("way_on", ["fix", "dismiss"]), POLICIES)
async def test_the_ways_on_from_a_swallowed_cancellation_end_the_workflow(shop, way_on):
    """RUN-CANCEL-WENT-ON, RUN-CANCEL-DISMISS"""
    is_fixed = False

    async def order(run: Run):
        try:
            [paid] = await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)
            if is_fixed and isinstance(paid, BaseException):
                raise paid
            await shop.step(run, "tickets")
        except Cancelled:
            await shop.step(run, "refund")
            raise

    assert is_refused_at(await cancelled(shop, order), "tickets")
    is_fixed = way_on == "fix"
    await (revive(shop.store, ORDER) if is_fixed else cancel(shop.store, ORDER, dismiss=True))
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["refund"] * is_fixed


async def test_twin_a_cleanup_and_a_begun_shield_run_before_the_value_is_raised(shop):
    """RUN-CANCEL-WENT-ON"""

    async def order(run: Run):
        async def restart():
            await shop.step(run, "stop")
            await run.sleep("pause", 3 * HOUR)
            await shop.step(run, "start")

        restarting = asyncio.shield(restart())
        try:
            [paid] = await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)
            await restarting
        finally:
            await shop.step(run, "unlock")
        raise paid

    assert await cancelled(shop, order) == CANCELLED
    assert shop.done == ["stop", "start", "unlock"]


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
