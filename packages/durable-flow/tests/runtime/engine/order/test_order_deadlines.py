"""Timers of asyncio that are pending when a pass suspends."""

import asyncio
import time
from contextlib import suppress
from datetime import timedelta

import anyio
import pytest
from shop import HOUR, SECOND, Shop

from durable_core import Cancelled, Failed, Finished, Retry
from durable_flow.fork import fork
from durable_flow.runtime import Worker, cancel, revive, send, signal, start, status
from durable_flow.waiting import result_of

SECONDS = HOUR.total_seconds()
DAY = 24 * HOUR
DAILY = Retry(attempts=3, first=DAY, most=DAY)


async def down() -> None:
    raise ConnectionError


async def by_timeout(call, seconds=SECONDS):
    async with asyncio.timeout(seconds):
        return await call


async def by_wait_for(call, seconds=SECONDS):
    return await asyncio.wait_for(call, seconds)


async def by_group(call, seconds=SECONDS):
    async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
        task = group.create_task(call)
    return task.result()


async def by_anyio(call, seconds=SECONDS):
    with anyio.fail_after(seconds):
        return await call


async def by_wait(call, seconds=SECONDS):
    task = asyncio.ensure_future(call)
    await asyncio.wait([task], timeout=seconds)
    if task.cancel():
        raise TimeoutError
    return task.result()


async def by_sleep(call, seconds=SECONDS):
    task, nap = asyncio.ensure_future(call), asyncio.create_task(asyncio.sleep(seconds))
    await asyncio.wait([task, nap], return_when=asyncio.FIRST_COMPLETED)
    nap.cancel()
    if task.cancel():
        raise TimeoutError
    return task.result()


every_form = pytest.mark.parametrize(
    "limited", [by_timeout, by_wait_for, by_group, by_anyio, by_wait, by_sleep]
)


class Order(Shop):
    """Runs one workflow, which notes how its timeout has ended, and is replayed a day later."""

    async def begin(self, decide):
        async def order(run):
            try:
                outcome = await decide(run)
            except TimeoutError:
                outcome = "late"
            await run.step(f"note {outcome}", self.note, outcome)
            await run.sleep("end", DAY)
            return outcome

        self.bodies = {"order": order, "supplier": supplier}
        await start(self.store, "order/1")
        await self.after()
        return self

    async def after(self, duration=timedelta(0)):
        await self.settle(self.bodies, duration)
        return self.log

    async def signal(self, key, value):
        await signal(self.store, "order/1", key, value)

    async def force(self, after=timedelta(0)):
        """Lets the workflow go on if a deploy has held it."""
        await self.after(after)
        await revive(self.store, "order/1", force=True)

    async def end(self):
        await self.after(DAY)
        return await self.result("order/1")

    async def records(self):
        return await self.store.checkpointer.load("order/1")


@every_form
async def test_a_timeout_around_a_wait_fires_at_its_deadline(limited):
    """RUN-SUSPEND-TIMED: a wakeup does not make it start over, and a late answer is too late."""
    order = await Order().begin(lambda run: limited(run.awaiting("paid", str)))
    order.clock.advance(HOUR - 100 * SECOND)
    await send(order.store, "order/1", "wake up")
    assert await order.after() == []
    assert await order.after(100 * SECOND) == ["late"]
    await order.signal("paid", "paid")
    assert await order.end() == Finished("late")


@every_form
@pytest.mark.parametrize("outage", [timedelta(0), DAY])
async def test_a_signal_in_time_wins(limited, outage):
    order = await Order().begin(lambda run: limited(run.awaiting("paid", str)))
    await order.signal("paid", "paid")
    assert await order.after(outage) == ["paid"]
    assert await order.end() == Finished("paid")


@every_form
@pytest.mark.parametrize(("sleep", "outcome"), [(HOUR / 2, None), (2 * HOUR, "late")])
async def test_after_an_outage_the_earlier_deadline_wins(limited, sleep, outcome):
    order = await Order().begin(lambda run: limited(run.sleep("nap", sleep)))
    assert await order.after(DAY) == [outcome]
    assert await order.end() == Finished(outcome)


async def test_after_an_outage_the_inner_timeout_fires_first():
    async def inner(run):
        await run.sleep("first", SECOND)
        try:
            await by_timeout(run.awaiting("paid", str))
        except TimeoutError:
            return "inner"

    order = await Order().begin(lambda run: by_timeout(inner(run), 2 * SECONDS))
    await order.after(SECOND)
    assert await order.after(DAY) == ["inner"]
    assert await order.end() == Finished("inner")


async def test_a_timeout_ends_the_retries_of_a_step():
    order = await Order().begin(lambda run: by_timeout(run.step("call", down, retry=DAILY)))
    assert await order.after(HOUR) == ["late"]
    assert await order.end() == Finished("late")


async def test_what_is_left_of_a_timeout_limits_a_later_step():
    async def decide(run):
        async with asyncio.timeout(SECONDS):
            await run.sleep("nap", HOUR - SECOND / 10)
            await run.step("hang", asyncio.Event().wait, returns=bool)

    order = await Order().begin(decide)
    assert await asyncio.wait_for(order.after(HOUR - SECOND / 10), 5) == ["late"]
    assert await order.end() == Finished("late")


def batcher(order):
    async def decide(run):
        queue = asyncio.Queue()

        async def listen():
            last = None
            while True:
                for message in await run.receive(f"after {last}", str, after=last):
                    queue.put_nowait(message.value)
                    last = message.key

        listener = asyncio.create_task(listen())
        batch = ""
        while True:
            try:
                batch += await asyncio.wait_for(queue.get(), 10)
            except TimeoutError:
                if batch:
                    listener.cancel()
                    return batch

    return order.begin(decide)


@pytest.mark.parametrize("idle_rounds", [0, 40])
async def test_a_timeout_at_an_own_queue_fires_also_after_a_long_silence(idle_rounds):
    order = await batcher(Order())
    for _ in range(idle_rounds):
        await order.after(10 * SECOND)
    for letter in "abc":
        await send(order.store, "order/1", letter)
        await order.after()
        assert await order.after(9 * SECOND) == []
    assert await order.after(SECOND) == ["abc"]
    assert await order.end() == Finished("abc")


@pytest.mark.parametrize("limited", [by_timeout, by_wait_for, by_anyio, by_wait])
@pytest.mark.parametrize("event", [None, "signal", "cancel"])
async def test_a_timeout_at_an_own_future_fires_without_holding_the_worker(limited, event):
    async def decide(run):
        decision = asyncio.get_running_loop().create_future()

        async def listen():
            decision.set_result(await run.awaiting("paid", str))

        listener = asyncio.create_task(listen())
        try:
            return await limited(decision)
        finally:
            listener.cancel()

    async with asyncio.timeout(20):  # less than the lease, for which a pass would wait
        order = await Order().begin(decide)
        if event == "signal":
            await order.signal("paid", "paid")
        elif event == "cancel":
            await cancel(order.store, "order/1")
        await order.after(HOUR)
        ends = {None: Finished("late"), "signal": Finished("paid")}
        assert await order.end() == ends.get(event, Failed("", cancelled=True))


async def test_the_timeout_of_as_completed_fires_at_its_deadline(caplog):
    order = Order()

    async def decide(run):
        votes = [asyncio.create_task(run.awaiting(voter, str)) for voter in "abc"]
        for coming in asyncio.as_completed(votes, timeout=SECONDS):
            vote = await coming
            await run.step(f"count {vote}", order.note, vote)

    async with asyncio.timeout(20):  # less than the lease, for which a pass would wait
        await order.begin(decide)
        for voter in "ba":
            await order.signal(voter, voter)
            await order.after(HOUR / 3)
        assert await order.after(HOUR / 3 - 100 * SECOND) == ["b", "a"]
        assert await order.after(100 * SECOND) == ["b", "a", "late"]
        await order.signal("c", "c")
        assert await order.end() == Finished("late")
    assert not caplog.messages


async def test_a_timeout_around_a_wait_is_kept_after_a_loop_has_polled():
    async def decide(run):
        event, _ = beside_event(run)
        for _ in range(20):
            with suppress(TimeoutError):
                await asyncio.wait_for(event.wait(), SECONDS)
        await asyncio.wait_for(run.awaiting("approved", str), SECONDS)

    order = await Order().begin(decide)
    for _ in range(20):
        assert await order.after(HOUR) == []
    assert await order.after(HOUR) == ["late"]


async def test_a_timeout_in_a_cleanup_fires():
    order = Order()

    async def decide(run):
        async with asyncio.timeout(SECONDS):
            try:
                await run.awaiting("paid", str)
            except Cancelled:
                await run.step("refund", order.note, "refund")
                await run.awaiting("refunded", str)

    await order.begin(decide)
    await cancel(order.store, "order/1")
    assert await order.after(DAY) == ["refund"]
    assert await order.after(HOUR) == ["refund", "late"]
    assert await order.end() == Finished("late")


async def test_a_timeout_around_an_added_wait_fires_during_a_replay():
    order, is_new = Order(), False

    async def decide(run):
        if is_new:
            with suppress(TimeoutError):
                await by_timeout(run.awaiting("added", str))
        await asyncio.gather(run.step("a", order.note, "a"), run.step("b", order.note, "b"))
        return await run.awaiting("paid", str)

    await order.begin(decide)
    is_new = True
    await order.signal("paid", "paid")
    await order.force()
    assert await order.after() == ["a", "b"]
    assert await order.after(HOUR) == ["a", "b", "paid"]


async def test_a_fork_gets_a_new_deadline():
    order = await Order().begin(lambda run: by_timeout(run.awaiting("paid", str)))
    await order.signal("paid", "paid")
    await order.after(DAY)
    await fork(order.store, "order/1", "order/2", before="paid")
    assert await order.after() == ["paid"]
    assert await order.after(HOUR) == ["paid", "late"]


async def supplier(run):
    return await run.awaiting("offer", str)


async def from_child(run):
    return await run.child("ask", "supplier/1", returns=str, cancellable=False)


async def from_other(run):
    return (await result_of(run, "ask", "supplier/1", str)).value


async def from_inbox(run):
    return (await run.receive("ask", str, after=None))[0].value


@pytest.mark.parametrize("ask", [from_child, from_other, from_inbox])
@pytest.mark.parametrize("outcome", ["offer", "late"])
async def test_what_came_in_time_wins_also_after_an_outage(ask, outcome):
    order = Order()
    if ask is not from_child:
        await start(order.store, "supplier/1")
    await order.begin(lambda run: by_timeout(ask(run)))
    if outcome == "offer":
        await signal(order.store, "supplier/1", "offer", "offer")
        await Worker(order.store).settle({"supplier": supplier})
        if ask is from_inbox:
            await send(order.store, "order/1", "offer")
    assert await order.after(DAY) == [outcome]
    assert await order.end() == Finished(outcome)


@pytest.mark.parametrize("at_most_once", [False, True])
async def test_no_step_begins_inside_a_timeout_that_is_over(at_most_once):
    order = Order()

    async def decide(run):
        async with asyncio.timeout(SECONDS):
            await run.awaiting("paid", str)
            await run.step("ship", order.note, "ship", at_most_once=at_most_once)

    await order.begin(decide)
    await order.signal("paid", "paid")
    assert await order.after(DAY) == ["late"]
    assert await order.end() == Finished("late")


async def test_a_timeout_ends_the_retries_of_a_cleanup_that_delays_a_cancellation():
    order = Order()

    async def decide(run):
        try:
            await run.step("book", order.note, "book")
        finally:
            await by_timeout(run.step("undo", down, retry=DAILY))

    await order.begin(decide)
    await cancel(order.store, "order/1")
    await order.after()
    await order.after(HOUR)
    assert await order.result("order/1") == Failed("", cancelled=True)


async def test_a_cancellation_leaves_a_deadline_that_lies_ahead():
    async def decide(run):
        async with asyncio.timeout(SECONDS):
            try:
                await run.awaiting("paid", str)
            except Cancelled:
                await run.awaiting("refunded", str)

    order = await Order().begin(decide)
    await cancel(order.store, "order/1")
    assert await order.after(HOUR / 2) == []
    assert await order.after(HOUR / 2) == ["late"]


async def test_many_branches_with_a_few_timeouts_each_do_not_poll():
    async def twice(seconds):
        for _ in range(2):
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.Event().wait(), seconds)

    async def decide(run):
        beside_event(run)
        await asyncio.gather(*(twice(SECONDS + number) for number in range(25)))
        return "done"

    order = await Order().begin(decide)
    assert await order.after(2 * HOUR) == []
    assert await order.after(2 * HOUR) == ["done"]


# Timers that get no deadline


async def test_the_twenty_first_timeout_in_a_row_is_logged(caplog):
    """RUN-SUSPEND-UNTIMED"""

    async def decide(run):
        beside_event(run)
        for _ in range(30):
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.Event().wait(), SECONDS)

    order = await Order().begin(decide)
    for _ in range(19):
        await order.after(HOUR)
    assert not caplog.text
    await order.after(HOUR)
    assert "the timeout in decide will not wake it: it has fired 20 times" in caplog.text


async def test_call_later_is_logged(caplog):
    """RUN-SUSPEND-UNTIMED"""

    async def decide(run):
        paid = asyncio.create_task(run.awaiting("paid", str))
        asyncio.get_running_loop().call_later(SECONDS, paid.cancel)
        await paid

    await Order().begin(decide)
    assert "the timer in decide will not wake it: `call_later`" in caplog.text


async def test_a_timeout_with_no_open_call_that_outlasts_the_budget_is_logged(caplog):
    shop, has_begun = Shop(), asyncio.Event()

    async def idle(_run):
        has_begun.set()
        await asyncio.wait_for(asyncio.Queue().get(), SECONDS)

    await start(shop.store, "idle")
    working = asyncio.create_task(Worker(shop.store, budget=60 * SECOND).run(idle))
    await has_begun.wait()
    while "ran out of its budget" not in caplog.text:
        shop.clock.advance(SECOND)
        await asyncio.sleep(0)
    working.cancel()
    await asyncio.wait([working])
    assert "use run.sleep for a long asyncio timer" in caplog.text


async def test_a_timeout_around_the_retries_of_an_added_step_is_logged(caplog):
    """RUN-SUSPEND-UNTIMED"""
    order, is_new = Order(), False

    async def decide(run):
        if is_new:
            await by_timeout(run.step("added", down, retry=DAILY))
        await asyncio.gather(run.step("a", order.note, "a"), run.step("b", order.note, "b"))
        return await run.awaiting("paid", str)

    await order.begin(decide)
    is_new = True
    await order.signal("paid", "paid")
    await order.force()
    await order.after()
    assert "will not wake it: the replay waits for the new call 'added'" in caplog.text


# Programs that were right before timers had deadlines


def beside_event(run):
    """Returns an event that the signal "paid" sets, and the task that waits for the signal."""
    event, paid = asyncio.Event(), asyncio.create_task(run.awaiting("paid", str))
    paid.add_done_callback(lambda _: event.set())
    return event, paid


@pytest.mark.parametrize("change", ["thread", "added step"])
async def test_twin_a_timeout_that_ended_in_time_does_not_fire_in_a_later_replay(change):
    order, is_later = Order(), False

    async def decide(run):
        event, _ = beside_event(run)
        async with asyncio.timeout(SECONDS):
            await event.wait()
            if change == "thread":
                await asyncio.to_thread(lambda: None)
            elif is_later:
                await run.step("added", asyncio.sleep, 0.02, returns=type(None))
        return "paid"

    await order.begin(decide)
    await order.signal("paid", "paid")
    await order.after()
    is_later = True
    await order.force(DAY)
    assert await order.end() == Finished("paid")


async def test_twin_a_loop_that_polls_comes_to_rest():
    """RUN-SUSPEND-UNTIMED"""

    async def decide(run):
        event, paid = beside_event(run)
        while not event.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(event.wait(), 1)
        return await paid

    order = await Order().begin(decide)
    for _ in range(60):
        await order.after(SECOND)
    assert (await status(order.store, "order/1")).state == "waiting"
    assert len(await order.records()) < 30
    await order.signal("paid", "paid")
    await order.after()
    assert await order.end() == Finished("paid")


async def test_twin_a_cancellation_is_not_taken_for_a_timeout():
    order = Order()

    async def decide(run):
        event, paid = beside_event(run)
        try:
            await asyncio.wait_for(event.wait(), SECONDS)
        except TimeoutError:
            await run.step("fallback", order.note, "fallback")
        return await paid

    await order.begin(decide)
    await cancel(order.store, "order/1")
    assert await order.after(DAY) == []
    assert await order.end() == Failed("", cancelled=True)


async def test_twin_a_long_wait_still_waits_for_a_thread():
    async def decide(run):
        beside_event(run)
        thread = asyncio.get_running_loop().run_in_executor(None, time.sleep, 0.05)
        await asyncio.wait([thread], timeout=SECONDS)
        return "done"

    assert (await Order().begin(decide)).log == ["done"]


@every_form
@pytest.mark.parametrize("is_woken", [False, True])
async def test_a_repeated_timeout_around_each_keeps_its_deadline(limited, is_woken):
    """RUN-SUSPEND-TIMED: although a replay counts the timers in another way."""

    async def fetch(_page) -> None:
        await down()

    async def decide(run):
        for number in range(3):
            with suppress(TimeoutError):
                return await limited(run.each("page", fetch, range(2), retry=DAILY))
            await run.step(f"alert {number}", order.note, "alert")
        return "over"

    order = Order()
    await order.begin(decide)
    for number in range(3):
        order.clock.advance(HOUR - 100 * SECOND)
        if is_woken:
            await send(order.store, "order/1", "wake up")
        assert (await order.after()).count("alert") == number
        assert (await order.after(100 * SECOND)).count("alert") == number + 1
