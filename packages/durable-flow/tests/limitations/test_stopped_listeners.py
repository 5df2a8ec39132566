"""A task has received messages, and the workflow returns `Again`."""

import asyncio
from contextlib import suppress

import pytest
from limitation_bench import policy as policy
from limitation_bench import shop as shop
from shop import HOUR

from durable_flow import workflow
from durable_flow.inbox import BlockingInbox, Inbox
from durable_flow.runtime import Again


@pytest.fixture
def two_days(shop, policy):
    """Runs a day with two messages. Returns those that the day passes on, or leaves unread."""

    async def two_days(first_day, key=1):
        @workflow
        async def mailer(run, passed: list[str] | None):
            if passed is None:
                return Again(await first_day(run) or [])
            return passed + [one.value for one in await run.pending("rest", str, after=None)]

        await mailer.start(shop.store, key, None)
        for name in "ada", "bob":
            await mailer.send(shop.store, key, name)
        await shop.settle(mailer, cache=policy)
        await mailer.signal(shop.store, key, "midnight", True)
        await shop.settle(mailer, cache=policy)
        for _ in range(3):
            await shop.settle(mailer, HOUR, cache=policy)
        return (await mailer.result(shop.store, key)).value

    return two_days


async def listen(run, shop, *, pause=None, timeout=None):
    last = None
    while messages := await run.receive(f"after {last}", str, after=last, timeout=timeout):
        for message in messages:
            await run.step(f"mail {message.value}", shop.note, message.value)
            if pause:
                await run.sleep(f"pause {message.value}", pause)
            last = message.key


async def until_midnight(run, listening, ending="cancelled"):
    listener = asyncio.create_task(listening)
    await run.awaiting("midnight", bool)
    if ending != "left":
        listener.cancel()
    if ending == "awaited":
        await asyncio.wait([listener])


@pytest.mark.parametrize("ending", ["cancelled", "awaited", "left"])
async def test_a_listener_that_is_stopped_between_reads_is_logged(shop, two_days, ending, caplog):
    """RUN-RECEIVE-STOPPED"""

    async def day(run):
        await until_midnight(run, listen(run, shop, pause=HOUR), ending)

    assert await two_days(day, 1) == await two_days(day, 2) == []
    assert shop.log == ["ada", "ada"]
    [warning] = caplog.messages
    assert warning.startswith("mailer/1: Again deletes the messages of 'after None'")


async def test_twin_an_idle_listener_is_cancelled(shop, two_days, caplog):
    assert await two_days(lambda run: until_midnight(run, listen(run, shop))) == []
    assert (shop.log, caplog.messages) == (["ada", "bob"], [])


async def test_twin_a_listener_ends_at_its_timeout(shop, two_days, caplog):
    async def day(run):
        listener = listen(run, shop, pause=HOUR, timeout=HOUR)
        await asyncio.gather(listener, run.awaiting("midnight", bool))

    assert await two_days(day) == []
    assert (shop.log, caplog.messages) == (["ada", "bob"], [])


async def test_twin_an_inbox_has_handled_all_when_its_task_is_cancelled(two_days, caplog):
    """RUN-RECEIVE-STOPPED"""

    async def day(run):
        unsent = []

        async def collect():
            await Inbox(run, "names", str, unsent.append).until(lambda: unsent)
            await run.sleep("pause", HOUR)

        await until_midnight(run, collect())
        return [message.value for message in unsent]

    assert (await two_days(day), caplog.messages) == (["ada", "bob"], [])


async def test_twin_a_read_that_nobody_has_looked_at_keeps_its_messages(two_days, caplog):
    async def day(run):
        await until_midnight(run, run.receive("names", str, after=None), "left")

    assert (await two_days(day), caplog.messages) == (["ada", "bob"], [])


async def test_twin_a_task_reads_once_and_returns_a_queue(shop, two_days, caplog):
    async def fill(run):
        queue = asyncio.Queue()
        for message in await run.receive("names", str, after=None):
            queue.put_nowait(message.value)
        return queue

    async def drain(run, queue):
        while name := await queue.get():
            await run.step(name, shop.note, name)

    async def day(run):
        await until_midnight(run, drain(run, await asyncio.create_task(fill(run))))

    assert await two_days(day) == []
    assert (shop.log, caplog.messages) == (["ada", "bob"], [])


@pytest.mark.parametrize("has_inbox", [False, True])
async def test_twin_a_plain_workflow_reads_and_begins_again(shop, has_inbox, caplog):
    @workflow
    def counter(run):
        messages = []
        if has_inbox:
            BlockingInbox(run, "names", str, messages.append).until(lambda: messages)
        else:
            messages += run.receive("names", str, after=None)
        run.step("count", shop.note, len(messages))
        return Again(None)

    await counter.send(shop.store, 1, "ada", start=None)
    await shop.settle(counter)
    assert (shop.log, caplog.messages) == ([1], [])


@pytest.mark.parametrize("form", ["timeout", "wait_for", "in a task"])
async def test_a_listener_that_times_out_between_reads_is_logged(shop, two_days, form, caplog):
    """RUN-RECEIVE-STOPPED"""

    async def day(run):
        await run.awaiting("midnight", bool)
        with suppress(TimeoutError):
            if form == "wait_for":
                await asyncio.wait_for(listen(run, shop, pause=2 * HOUR), 1_800)
            async with asyncio.timeout(1_800):
                await listen(run, shop, pause=2 * HOUR)

    def in_task(run):
        return asyncio.create_task(day(run))

    assert await two_days(in_task if form == "in a task" else day) == []
    assert shop.log == ["ada"]
    [warning] = caplog.messages
    assert warning.startswith("mailer/1: Again deletes the messages of 'after None'")


async def test_twin_an_idle_listener_times_out(shop, two_days, caplog):
    async def day(run):
        await run.awaiting("midnight", bool)
        with suppress(TimeoutError):
            async with asyncio.timeout(1_800):
                await listen(run, shop)

    assert await two_days(day) == []
    assert (shop.log, caplog.messages) == (["ada", "bob"], [])


async def test_twin_each_message_has_its_own_timeout(shop, two_days, caplog):
    async def day(run):
        await run.awaiting("midnight", bool)
        async with asyncio.timeout(1_800):
            messages = await run.receive("names", str, after=None)
        for message in messages:
            await run.step(f"mail {message.value}", shop.note, message.value)
            with suppress(TimeoutError):
                async with asyncio.timeout(1_800):
                    await run.awaiting(f"reply of {message.value}", str)

    assert await two_days(day) == []
    assert (shop.log, caplog.messages) == (["ada", "bob"], [])


async def test_twin_the_rest_is_read_again_after_a_timeout(two_days, caplog):
    async def day(run):
        await run.awaiting("midnight", bool)
        with suppress(TimeoutError):
            async with asyncio.timeout(1_800):
                first, _ = await run.receive("names", str, after=None)
                await run.sleep("pause", 2 * HOUR)
        return [one.value for one in await run.pending("others", str, after=first.key)]

    assert (await two_days(day), caplog.messages) == (["bob"], [])
