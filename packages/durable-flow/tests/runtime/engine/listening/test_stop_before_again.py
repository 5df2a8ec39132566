"""A loop tests for a stop before each step and ends in `Again`. The stop comes in the last step."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from timed_world import CACHES, WAYS, W, World, answered, in_virtual_time, seconds, take, until
from wrapping import wrap_and_report, wrap_eagerly, wrap_in_proxy

from durable_core import Finished
from durable_flow.runtime import Again, send, signal

WAITS = {"signal": answered, "message": lambda run: run.receive("go", int, after=None)}


def warnings_in(caplog):
    return [line for line in caplog.messages if "one bare function" not in line]


async def mails(run, is_stopped):
    """Sends three mails of two seconds each, in each of three iterations."""
    batch = await run.input(int | None) or 0
    for number in range(3):
        if is_stopped():
            return f"stopped in batch {batch}"
        await run.step(f"mail {number}", take, 2)
    return Again(batch + 1) if batch < 2 else "never stopped"


@in_turn(pytest.mark.parametrize("cache", CACHES), pytest.mark.parametrize("way", WAITS))
@pytest.mark.parametrize("cancels", [False, True])
@in_virtual_time
async def test_a_stop_during_the_last_step_reaches_the_next_iteration(
    monkeypatch, caplog, way, cancels, cache
):
    """RUN-SIGNAL-UNSEEN: as it did when waits heard nothing beside a step."""
    world = World(monkeypatch)

    async def body(run):
        stop = asyncio.create_task(WAITS[way](run))
        try:
            return await mails(run, stop.done)
        finally:
            if cancels:
                stop.cancel()

    async with world.working(body, cache=cache) as store:
        await until(4.5)
        await WAYS[way][1](store, W)
        assert await world.result() == Finished("stopped in batch 1")
    assert not warnings_in(caplog)


FACTORIES = [wrap_and_report, wrap_in_proxy, asyncio.eager_task_factory, wrap_eagerly]


@pytest.mark.parametrize("factory", FACTORIES)
@pytest.mark.parametrize("way", WAITS)
@in_virtual_time
async def test_it_does_so_under_a_task_factory(monkeypatch, caplog, way, factory):
    """RUN-SIGNAL-UNSEEN, RUN-LOOP"""
    world = World(monkeypatch)
    loop = asyncio.get_running_loop()
    loop.set_task_factory(factory)

    async def body(run):
        stop = asyncio.create_task(WAITS[way](run))
        return await mails(run, stop.done)

    async with world.working(body) as store:
        await until(4.5)
        await WAYS[way][1](store, W)
        assert await world.result() == Finished("stopped in batch 1")
    assert not warnings_in(caplog)
    assert loop.get_task_factory() is factory


async def by_await(task):
    await task
    return True


async def by_done(task):
    return task.done()


async def by_result_after_cancel(task):
    task.cancel()
    return bool(task.result())


async def by_wait(task):
    return bool((await asyncio.wait([task]))[0])


async def by_gather(task):
    return bool(await asyncio.gather(task))


@pytest.mark.parametrize("look", [by_await, by_done, by_result_after_cancel, by_wait, by_gather])
@pytest.mark.parametrize("way", WAITS)
@in_virtual_time
async def test_what_the_workflow_has_looked_at_counts_once(monkeypatch, caplog, way, look):
    """RUN-SIGNAL-UNSEEN"""
    world = World(monkeypatch)

    async def body(run):
        task = asyncio.create_task(WAITS[way](run))
        await run.step("work", take, 2)
        if await run.input(bool | None):
            return task.done()
        return Again(await look(task))

    async with world.working(body) as store:
        await until(0.5)
        await WAYS[way][1](store, W)
        assert await world.result() == Finished(False)
    assert not warnings_in(caplog)


@pytest.mark.parametrize("way", ["task group", "callback"])
@in_virtual_time
async def test_a_signal_whose_value_nobody_needs_counts_once(monkeypatch, caplog, way):
    """RUN-SIGNAL-UNSEEN"""
    world = World(monkeypatch)

    async def body(run):
        if await run.input(bool | None):
            return await run.awaiting("go", int, timeout=seconds(1), default=0)
        if way == "task group":
            async with asyncio.TaskGroup() as group:
                group.create_task(answered(run))
                group.create_task(run.step("work", take, 2))
        else:
            opened = asyncio.Event()
            asyncio.create_task(answered(run)).add_done_callback(lambda _: opened.set())
            await run.step("work", take, 2)
            await opened.wait()
        return Again(True)

    async with world.working(body) as store:
        await until(0.5)
        await signal(store, W, "go", 7)
        assert await world.result() == Finished(0)
    assert not warnings_in(caplog)


async def with_listener(run):
    heard = []

    async def listen():
        heard.append(await run.awaiting("go", int))

    listener = asyncio.create_task(listen())
    try:
        return await mails(run, lambda: bool(heard))
    finally:
        listener.cancel()


async def with_task_group(run):
    async with asyncio.TaskGroup() as group:
        stop = group.create_task(answered(run))
        ended = await mails(run, stop.done)
        stop.cancel()
    return ended


async def with_cleanup(run):
    stop = asyncio.create_task(answered(run))
    ended = await mails(run, stop.done)
    stop.cancel()
    with suppress(asyncio.CancelledError):
        await stop
    return ended


@pytest.mark.parametrize("moment", [2.5, 4.5])
@pytest.mark.parametrize("body", [with_listener, with_task_group, with_cleanup])
@in_virtual_time
async def test_a_stop_that_a_listener_takes_during_the_last_step_is_logged(
    monkeypatch, caplog, body, moment
):
    """RUN-SIGNAL-UNSEEN: nothing shows whether these workflows have seen it."""
    world = World(monkeypatch)
    async with world.working(body) as store:
        await until(moment)
        await signal(store, W, "go", 7)
        ended = await world.result()
    if moment < 4:
        assert (ended, warnings_in(caplog)) == (Finished("stopped in batch 0"), [])
    else:
        (warning,) = warnings_in(caplog)
        assert f"the wait 'go' in {body.__name__}" in warning
        assert f"({__file__}:" in warning
        assert warning.endswith("test for it after the last step too")


@in_virtual_time
async def test_again_removes_the_messages_before_the_one_that_nobody_has_seen(monkeypatch):
    """RUN-SIGNAL-UNSEEN"""
    world = World(monkeypatch)

    async def body(run):
        (first,) = await run.receive("first", int, after=None, limit=1)
        if first.value > 1:
            return first.value
        more = asyncio.create_task(run.receive("more", int, after=first.key))
        await run.step("work", take, 2)
        more.cancel()
        return Again(None)

    async with world.working(body) as store:
        for number in (1, 2):
            await send(store, W, number)
            await asyncio.sleep(0.5)
        assert await world.result() == Finished(2)


@in_virtual_time
async def test_a_wait_that_times_out_during_the_last_step_before_again_is_not_logged(
    monkeypatch, caplog
):
    """RUN-SIGNAL-UNSEEN: it has read nothing that the next iteration could miss."""
    world = World(monkeypatch)

    async def listen(run):
        return await run.awaiting("stop", bool, timeout=seconds(1), default=False)

    async def body(run):
        if await run.input(bool | None):
            return "ended"
        stop = asyncio.create_task(listen(run))
        await run.step("mail", take, 2)
        stop.cancel()
        return Again(True)

    async with world.working(body):
        assert await world.result() == Finished("ended")
    assert "ended during the last step" not in caplog.text
