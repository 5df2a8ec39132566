"""What `calls` shows of a wait that has timed out or was cancelled."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import Cancelled
from durable_flow import workflow
from durable_flow.inbox import BlockingInbox, Inbox
from durable_flow.runtime import Run, start
from durable_flow.waiting import result_of

HOUR = timedelta(hours=1)


class Story(Workbench):
    def __init__(self, function):
        super().__init__()
        self.flow = workflow(name="w")(function)

    async def calls_after(self, hours=0):
        await self.flow.start(self.store, 1)
        await self.settle(self.flow, after=hours * HOUR)
        return await self.flow.calls(self.store, 1)


async def save() -> None: ...


async def for_signal(run: Run) -> None:
    await run.awaiting("paid", bool, timeout=HOUR, default=False)
    await run.step("save", save)


async def for_message(run: Run) -> None:
    await run.receive("paid", bool, after=None, timeout=HOUR)
    await run.step("save", save)


async def in_inbox(run: Run) -> None:
    paid = []
    with suppress(TimeoutError):
        await Inbox(run, "paid", bool, paid.append).until(lambda: paid, timeout=HOUR)
    await run.step("save", save)


def in_blocking_inbox(run) -> None:
    paid = []
    with suppress(TimeoutError):
        BlockingInbox(run, "paid", bool, paid.append).until(lambda: paid, timeout=HOUR)
    run.step("save", save)


WAITS = for_signal, for_message, in_inbox, in_blocking_inbox


@pytest.mark.parametrize("function", WAITS)
async def test_twin_a_wait_that_nobody_answers_has_succeeded(function):
    story = Story(function)
    await story.calls_after()
    assert {call.status for call in await story.calls_after(hours=2)} == {"succeeded"}


@pytest.mark.parametrize("function", WAITS)
async def test_a_wait_that_nobody_answers_has_timed_out(function):
    """RUN-CALLS-TIMED-OUT"""
    story = Story(function)
    assert not any(call.timed_out for call in await story.calls_after())
    (expired,) = [call for call in await story.calls_after(hours=2) if call.timed_out]
    assert expired.name.startswith("paid")


@pytest.mark.parametrize("function", WAITS)
async def test_an_answer_that_equals_the_default_is_no_timeout(function):
    """RUN-CALLS-TIMED-OUT"""
    story = Story(function)
    await story.calls_after()
    if function is for_signal:
        await story.flow.signal(story.store, 1, "paid", False, once="event")
    else:
        await story.flow.send(story.store, 1, False)
    calls = await story.calls_after()
    assert {(call.status, call.timed_out) for call in calls} == {("succeeded", False)}


async def returns_after_a_read(run: Run) -> None:
    await run.receive("paid", bool, after=None, timeout=HOUR)


async def returns_after_an_inbox(run: Run) -> None:
    with suppress(TimeoutError):
        await Inbox(run, "paid", bool, print).until(lambda: False, timeout=HOUR)


@pytest.mark.parametrize("function", [returns_after_a_read, returns_after_an_inbox])
async def test_a_read_has_timed_out_although_no_call_follows(function):
    story = Story(function)
    waiting = (await story.calls_after())[-1]
    last = (await story.calls_after(hours=2))[-1]
    assert (last.name, last.status, last.timed_out) == (waiting.name, "succeeded", True)


@pytest.mark.parametrize("ending", ["cancel", "signal", "sleep"])
async def test_twin_a_read_that_the_end_of_the_run_has_stopped_disappears(ending):
    async def listens(run: Run) -> None:
        listener = asyncio.create_task(returns_after_a_read(run))
        await (run.sleep("closed", HOUR / 2) if ending == "sleep" else run.awaiting("closed", bool))
        listener.cancel()

    story = Story(listens)
    await story.calls_after()
    if ending == "cancel":
        await story.flow.cancel(story.store, 1)
    elif ending == "signal":
        await story.flow.signal(story.store, 1, "closed", True)
    assert [call.name for call in await story.calls_after(hours=2)] == ["closed"]


async def test_an_empty_read_that_does_not_wait_is_no_timeout():
    async def looks(run: Run) -> None:
        await run.pending("news", str, after=None)
        await run.step("save", save)

    assert [call.timed_out for call in await Story(looks).calls_after()] == [False, False]


async def test_a_wait_for_another_workflow_times_out_too():
    async def waits(run: Run) -> None:
        await result_of(run, "other", "other/1", object, timeout=HOUR)

    story = Story(waits)
    await start(story.store, "other/1", queue="unserved")
    await story.calls_after()
    (call,) = await story.calls_after(hours=2)
    assert (call.status, call.timed_out) == ("abandoned", True)


async def test_a_sleep_that_has_raised_cancelled_is_abandoned():
    """RUN-CALLS-CANCELLED"""

    async def rental(run: Run) -> None:
        await run.sleep("delivery", HOUR)
        try:
            await run.sleep("term", 5 * HOUR)
        except Cancelled:
            await run.sleep("return", 100 * HOUR)
            raise

    story = Story(rental)
    await story.calls_after()
    await story.calls_after(hours=2)
    await story.flow.cancel(story.store, 1)
    for hours in 1, 10:
        calls = await story.calls_after(hours)
        assert [call.status for call in calls] == ["succeeded", "abandoned", "open"]
        assert calls[1].ended - calls[1].started == HOUR


async def test_a_sleep_that_has_raised_cancelled_in_a_second_branch_is_abandoned_too():
    """RUN-CALLS-CANCELLED"""

    async def rent(run: Run, item: str) -> None:
        try:
            await run.sleep(item, 5 * HOUR)
        except Cancelled:
            await run.step(f"return {item}", save)
            raise

    async def rentals(run: Run) -> None:
        await asyncio.gather(rent(run, "car"), rent(run, "bike"))

    story = Story(rentals)
    await story.calls_after()
    await story.flow.cancel(story.store, 1)
    await story.calls_after(hours=1)
    calls = {call.name: call for call in await story.calls_after(hours=10)}
    for item in "car", "bike":
        assert calls[f"return {item}"].status == "succeeded"
        assert calls[item].status == "abandoned"
        assert calls[item].ended - calls[item].started == HOUR


async def test_twin_a_shielded_sleep_outlasts_the_cancellation():
    """RUN-CALLS-CANCELLED"""

    async def rental(run: Run) -> None:
        term = asyncio.create_task(run.sleep("term", HOUR))
        try:
            await asyncio.shield(term)
        except Cancelled:
            await term
            raise

    story = Story(rental)
    await story.calls_after()
    await story.flow.cancel(story.store, 1)
    assert [call.status for call in await story.calls_after()] == ["open"]
    assert [call.status for call in await story.calls_after(hours=2)] == ["succeeded"]
