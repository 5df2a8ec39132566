"""Parallel calls return in the same order on every pass, so plain asyncio over them takes the same
path.
"""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from durable_core import Cancelled, Completed, GiveUp, Sleeping, keys
from probe import Effect, Held

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)


async def first_of(**calls):
    """Returns the name of the call that ends first, and cancels the others."""
    tasks = {name: asyncio.ensure_future(call) for name, call in calls.items()}
    done, pending = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return next(name for name, task in tasks.items() if task in done)


def racing(done, rival=lambda run: run.awaiting("paid", bool)):
    """Returns a body in which a rival races a timer of one hour.

    The effect that follows appends the winner to `done`.
    """

    async def do(what: str) -> None:
        done.append(what)

    async def body(run):
        winner = await first_of(ship=rival(run), release=run.sleep("late", HOUR))
        await run.step(winner, do, winner)
        await run.sleep("cool off", DAY)
        return winner

    return body


async def after(other: Effect, value: str) -> str:
    """An effect that ends some time after another one."""
    while not other.runs:  # noqa: ASYNC110 - it counts turns of the event loop
        await asyncio.sleep(0)
    await asyncio.sleep(0.002)
    return value


async def test_a_late_answer_does_not_change_the_winner(probe):
    """RUN-ORDER: the timer has won, and stays the winner."""
    body = racing(done := [])
    await probe.advance(body)
    probe.clock.advance(2 * HOUR)
    await probe.advance(body)
    await probe.supply_now("paid", True)
    probe.clock.advance(2 * DAY)
    assert await probe.advance(body) == Completed("release")
    assert done == ["release"]


async def test_a_cancelled_timer_does_not_win_later(probe):
    """RUN-ORDER: although its deadline passes."""
    done = []

    async def body(run):
        winner = await first_of(release=run.sleep("late", HOUR), ship=run.awaiting("paid", bool))
        done.append(winner)
        await run.sleep("cool off", DAY)

    await probe.advance(body)
    await probe.supply_now("paid", True)
    await probe.advance(body)
    probe.clock.advance(2 * DAY)
    await probe.advance(body)
    assert done[1:] == ["ship", "ship"]  # in the first pass both raised the suspension


@pytest.mark.parametrize("error", [GiveUp("expired"), TimeoutError("expired")])
async def test_a_race_that_suspends_has_no_loser(probe, error):
    """RUN-SUSPEND-NOTED: `asyncio.wait` reports both calls as done, and what the body makes of that
    does not count.
    """

    async def body(run):
        if await first_of(late=run.sleep("late", HOUR), paid=run.awaiting("paid", bool)) == "late":
            raise error

    assert isinstance(await probe.advance(body), Sleeping)
    probe.clock.advance(HOUR)
    with pytest.raises(type(error)):
        await probe.advance(body)


@pytest.mark.parametrize("returns_at_once", [False, True])
async def test_a_cancelled_call_does_not_win_its_race(probe, returns_at_once):
    """RUN-CANCEL-RACE: the body only asks which task is done."""
    done = []

    def only_the_race(run):
        return first_of(ship=run.awaiting("paid", bool), release=run.sleep("late", HOUR))

    body = only_the_race if returns_at_once else racing(done)
    await probe.advance(body)
    await probe.supply_now(keys.CANCEL, "no stock")
    await probe.advance(body)
    with pytest.raises(Cancelled, match="no stock"):
        await probe.advance(body)
    assert done == []


async def test_a_body_that_looks_at_the_winner_is_told_once(probe):
    """RUN-CANCEL-RACE: its cleanup runs."""
    cleanup = Effect("undone")

    async def body(run):
        done, _ = await asyncio.wait([asyncio.ensure_future(run.awaiting("paid", bool))])
        try:
            return done.pop().result()
        except Cancelled:
            return await run.step("cleanup", cleanup, returns=str)

    await probe.supply_now(keys.CANCEL, "no stock")
    await probe.advance(body)
    assert await probe.advance(body) == Completed("undone")


async def test_a_child_that_ends_late_does_not_change_the_winner(probe):
    """RUN-ORDER: its end is a record like an answer."""
    body = racing(done := [], lambda run: run.child("quote", "quote/1", returns=int))
    await probe.supply_now("child:quote", "quote/1")
    await probe.advance(body)
    probe.clock.advance(2 * HOUR)
    await probe.advance(body)
    await probe.supply_now("ended:quote/1", {"value": 5})
    probe.clock.advance(2 * DAY)
    assert await probe.advance(body) == Completed("release")
    assert done == ["release"]


async def test_as_completed_yields_in_the_same_order(probe):
    """RUN-ORDER: not in the order of its tasks."""
    book, seen = Effect("book"), []

    async def body(run):
        steps = [run.step("piano", after, book, "piano"), run.step("book", book, returns=str)]
        seen.append(
            [
                await step
                for step in asyncio.as_completed([asyncio.ensure_future(step) for step in steps])
            ]
        )
        await run.sleep("end", HOUR)

    for _ in range(3):
        await probe.advance(body)
    assert seen == [["book", "piano"]] * 3


async def test_cancelled_calls_end_in_the_same_order(probe):
    """RUN-ORDER: a step takes a while to unwind on the first pass, and no time on a later one."""
    seen = []

    async def slow_to_stop() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.002)

    async def body(run):
        seen.append(ended := [])
        losers = {"step": run.step("step", slow_to_stop), "wait": run.awaiting("wait", str)}
        tasks = [asyncio.ensure_future(call) for call in losers.values()]
        for name, task in zip(losers, tasks, strict=True):
            task.add_done_callback(lambda _, name=name: ended.append(name))
        await run.step("winner", asyncio.sleep, 0.001, returns=object)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await run.sleep("end", HOUR)

    for _ in range(2):
        await probe.advance(body)
    assert seen == [["wait", "step"]] * 2


async def test_the_order_is_recorded_before_the_next_effect(probe):
    """RUN-ORDER: a crash inside that effect leaves the winner as it is."""
    effect = Held("released")

    async def body(run):
        winner = await first_of(ship=run.awaiting("paid", bool), release=run.sleep("late", HOUR))
        await run.step(winner, effect, winner, returns=str)
        return winner

    await probe.advance(body)
    probe.clock.advance(2 * HOUR)
    crashing = asyncio.create_task(probe.advance(body))
    await effect.began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    await probe.supply_now("paid", True)
    effect.go.set()
    assert await probe.advance(body) == Completed("release")


async def test_of_two_answers_between_passes_the_earlier_one_wins(probe):
    """RUN-ORDER: whichever the body asks for first."""

    async def body(run):
        return await first_of(yes=run.awaiting("yes", bool), no=run.awaiting("no", bool))

    await probe.advance(body)
    await probe.supply_now("no", True)
    await probe.supply_now("yes", True)
    assert await probe.advance(body) == Completed("no")


async def test_a_message_that_has_arrived_wins_against_a_timer(probe):
    """RUN-ORDER: although reading it takes a write, and the timer needs none."""
    body = racing(done := [], lambda run: run.receive("mail", str, after=None))
    await probe.advance(body)
    await probe.inner.append("w", "paid")
    probe.clock.advance(2 * HOUR)
    await probe.advance(body)
    assert done == ["ship"]


@pytest.mark.parametrize(("timeout", "winner"), [(HOUR / 2, "ship"), (2 * HOUR, "release")])
async def test_of_two_deadlines_that_have_passed_the_earlier_one_wins(probe, timeout, winner):
    """RUN-ORDER: the timeout of a wait is a timer too."""
    body = racing(done := [], lambda run: run.awaiting("paid", bool, timeout=timeout, default=True))
    await probe.advance(body)
    probe.clock.advance(3 * HOUR)
    await probe.advance(body)
    assert done == [winner]


async def test_a_cancelled_step_that_cannot_stop_holds_up_no_other(probe):
    """RUN-ORDER: an `at_most_once` step goes on to its end, which may depend on what follows the
    race.
    """
    slow = Held("slow")

    async def body(run):
        await first_of(
            slow=run.step("slow", slow, returns=str, at_most_once=True),
            fast=run.step("fast", slow.began.wait, returns=bool),
        )
        await run.step("next", Effect(None), returns=object)
        slow.go.set()
        return "done"

    assert await probe.advance(body) == Completed("done")


async def test_eager_tasks_keep_the_order(probe):
    """RUN-ORDER: a task that runs inside `create_task` is not alone."""
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    await test_a_late_answer_does_not_change_the_winner(probe)


async def test_replays_write_nothing(probe):
    """RUN-ORDER-ALONE: the order is written once."""
    body = racing([])
    await probe.advance(body)
    probe.clock.advance(2 * HOUR)
    await probe.advance(body)
    before = dict(await probe.inner.load("w"))
    await probe.advance(body)
    assert await probe.inner.load("w") == before


async def test_a_step_that_lost_a_race_does_not_run_again(probe):
    """RUN-ORDER-LOSER: it has no record, and is cancelled before it begins."""
    slow = Held("slow")

    async def body(run):
        await first_of(
            slow=run.step("slow", slow, returns=str),
            fast=run.step("fast", slow.began.wait, returns=bool),
        )
        await run.sleep("end", HOUR)

    for _ in range(3):
        await probe.advance(body)
    assert slow.runs == 1


def versioned(seen, *, added=False, removed=False):
    quick = Effect("quick")

    async def slow_branch(run):
        await run.step("slow", after, quick, "slow")
        seen.append("slow")

    async def quick_branch(run):
        if added:
            await run.step("added", asyncio.sleep, 0.005, returns=object)
        if not removed:
            await run.step("quick", quick, returns=str)
        seen.append("quick")

    async def body(run):
        await asyncio.gather(slow_branch(run), quick_branch(run))
        await run.sleep("end", HOUR)

    return body


async def test_an_added_step_does_not_change_the_order(probe):
    """RUN-ORDER-CHANGED: the other branch waits for it."""
    await probe.advance(versioned([]))
    for _ in range(2):
        await probe.advance(versioned(seen := [], added=True), force=True)
        assert seen == ["quick", "slow"]


async def test_a_removed_step_is_skipped_once(probe):
    """RUN-ORDER-CHANGED: later passes do not wait for it, even beside a branch that never comes to
    rest.
    """
    await probe.advance(versioned([]))
    assert isinstance(await probe.advance(versioned([], removed=True)), Sleeping)

    async def restless(run):
        outside = asyncio.create_task(asyncio.sleep(3600))
        await run.step("slow", after, Effect(), "slow")
        outside.cancel()
        return "done"

    async with asyncio.timeout(30):
        assert await probe.advance(restless) == Completed("done")


async def test_a_history_without_an_order_replays_as_it_did_and_stays_so(probe):
    """RUN-ORDER-OLD: a branch runs through its recorded calls before the next one begins; a late
    answer changes nothing.
    """
    for key in "b1", "a1", "a2":
        await probe.supply_now(key, 1)
    seen = []

    async def branch(run, *names):
        for name in names:
            await run.awaiting(name, int)
            seen[-1].append(name)

    async def body(run):
        seen.append([])
        await asyncio.gather(branch(run, "late"), branch(run, "a1", "a2"), branch(run, "b1"))

    await probe.advance(body)
    await probe.supply_now("late", 1)
    await probe.advance(body)
    assert seen == [["a1", "a2", "b1"], ["a1", "a2", "b1", "late"]]


@pytest.mark.parametrize("at_most_once", [False, True])
async def test_parallel_steps_of_a_failed_pass_are_not_taken_for_an_old_history(
    probe, at_most_once
):
    """RUN-ORDER-OLD: the first branch would free its dock before the second one takes one."""
    pay, loads = Effect(ConnectionError(), 1), {"a": Held(1), "b": Held(1)}

    async def pay_during_loads() -> int:
        for load in loads.values():  # one that began after the failure would record the order
            await load.began.wait()
        return await pay()

    async def paying(run):
        try:
            await run.step("pay", pay_during_loads)
        finally:
            for load in loads.values():
                load.go.set()

    async def body(run):
        docks = [1, 2]

        async def loading(crate):
            dock, load = docks.pop(), loads[crate]
            await run.step(f"{crate} at {dock}", load, returns=int, at_most_once=at_most_once)
            docks.append(dock)

        calls = paying(run), loading("a"), loading("b")
        failure, *_ = await asyncio.gather(*calls, return_exceptions=True)
        if failure is not None:
            raise failure

    with pytest.raises(ConnectionError):
        await probe.advance(body)
    assert await probe.advance(body) == Completed(None)
    assert [load.runs for load in loads.values()] == [1, 1]


async def test_a_timer_that_won_stays_the_winner_when_the_clock_goes_back(probe):
    """RUN-ORDER: the order says that the sleep is over."""
    body = racing(done := [])
    await probe.advance(body)
    probe.clock.advance(2 * HOUR)
    await probe.advance(body)
    await probe.supply_now("paid", True)
    holder = await probe.take()
    await probe.advance(body, holder=replace(holder, at=holder.at - 2 * HOUR))
    assert done == ["release"]


async def test_a_sleep_that_won_before_any_order_stays_over_when_the_clock_goes_back(probe):
    """RUN-ORDER, RUN-ORDER-OLD: it was over when the second pass came to it, so it returned
    inline.
    """
    winners, quoted = [], asyncio.Event()

    async def body(run):
        quote = asyncio.create_task(run.step("quote", quoted.wait, returns=object))
        timer = asyncio.create_task(run.sleep("deadline", HOUR))
        await asyncio.wait([quote, timer], return_when=asyncio.FIRST_COMPLETED)
        winners.append("quote" if quote.done() else "timer")
        quoted.set()
        await quote
        await timer
        await run.awaiting("paid", bool)

    holder = await probe.take()
    await probe.record(holder, "sleep:deadline", (holder.at - HOUR).isoformat())
    await probe.advance(body, holder=holder)
    holder = await probe.take()
    await probe.advance(body, holder=replace(holder, at=holder.at - 2 * HOUR))
    assert winners == ["timer", "timer"]


async def test_a_transaction_that_ends_late_was_not_cancelled_by_a_timer(probe, caplog):
    """RUN-ORDER-CHANGED: a sibling's failure cancelled it, and the retry runs it."""
    charge, began = Effect(ConnectionError("away"), "charged"), asyncio.Event()
    transact = probe.transact

    async def slow_to_roll_back(*arguments):
        probe.transact = transact
        began.set()
        try:
            await asyncio.Future()
        finally:
            await asyncio.sleep(0.01)

    async def charged_later() -> str:
        await began.wait()
        return await charge()

    async def body(run):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(run.transact("book", lambda data: 1, int))
                group.create_task(run.step("charge", charged_later))
        finally:
            await run.step("fee", Effect(None), returns=object)

    probe.transact = slow_to_roll_back
    with pytest.raises(ExceptionGroup):
        await probe.advance(body)
    assert await probe.advance(body, alive=timedelta(seconds=2)) == Completed(None)
    assert "timer" not in caplog.text


async def test_added_steps_stay_new_after_a_crash_among_them(probe):
    """RUN-ORDER-CHANGED: the recorded winner comes after one of them, and is not skipped."""
    seen, held = [], Held("held")

    async def body(run, is_new):
        async def quote():
            if is_new:
                await run.step("added", Effect(1), returns=int)
                await run.step("held", held, returns=str)
            return await run.step("quote", Effect(5), returns=int)

        seen.append(await first_of(quote=quote(), paid=run.awaiting("paid", bool)))
        await run.sleep("end", HOUR)

    await probe.advance(lambda run: body(run, False))
    await probe.supply_now("paid", True)
    crashing = asyncio.create_task(probe.advance(lambda run: body(run, True), force=True))
    await held.began.wait()
    crashing.cancel()
    await asyncio.wait([crashing])
    held.go.set()
    await probe.advance(lambda run: body(run, True))
    assert seen == ["quote"] * 2


async def test_a_pass_can_be_cancelled_while_a_cancelled_step_waits_for_its_position(probe):
    """RUN-CLOSED: a `TaskGroup` that has cancelled its tasks does not do so again."""
    has_begun, may_end, is_held_up = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def slow_to_stop() -> None:
        has_begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()

    async def decline() -> None:
        await has_begun.wait()
        raise LookupError

    async def body(run, outside):
        is_declined = asyncio.Event()

        async def report():
            await is_declined.wait()
            if outside is not None:
                is_held_up.set()
                await outside
            await run.step("report", Effect("sent"), returns=str)
            may_end.set()

        async def charge():
            try:
                await run.step("charge", decline, failures=(LookupError,))
            finally:
                is_declined.set()

        async def both():
            async with asyncio.TaskGroup() as group:
                group.create_task(run.step("slow", slow_to_stop))
                group.create_task(charge())

        await asyncio.gather(report(), both(), return_exceptions=True)
        await run.sleep("end", HOUR)

    assert (await probe.advance(lambda run: body(run, None))).key == "end"
    replaying = asyncio.create_task(probe.advance(lambda run: body(run, asyncio.Future())))
    await is_held_up.wait()
    await asyncio.sleep(0.01)  # the group cancels its step; if that takes longer, nothing is parked
    replaying.cancel()
    await asyncio.wait([replaying])
    assert replaying.cancelled()
