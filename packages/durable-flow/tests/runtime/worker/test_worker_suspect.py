"""Workflows whose body kills its process: found out by what a worker records before the body runs,
and failed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta

import pytest
from polling import until

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable, MemoryEffect
from durable_core import Failed, Finished
from durable_core.contract import Turn
from durable_flow.runtime import Run, result, start
from durable_flow.runtime.events import Event, GaveUp, PassBegan, PutBack
from durable_flow.runtime.worker import Worker

ZERO = timedelta(0)
SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)


async def lapse(durable: MemoryDurable, clock: ManualClock, times: int = 1) -> None:
    """Take whatever is due and never answer, so many times in a row: no body runs."""
    for _ in range(times):
        assert await durable.begin(ZERO, MINUTE, limit=1_000)
        clock.advance(MINUTE)


async def crash(durable: MemoryDurable, clock: ManualClock, times: int) -> None:
    """Leave what a worker leaves whose process is killed by a body, so many times in a row after
    two lapses.
    """
    await lapse(durable, clock, 2)
    for crashes in range(times):
        for turn in await durable.begin(ZERO, MINUTE, limit=1_000):
            said = {"lapses": turn.delivery.lapses, "crashes": crashes}
            await durable.checkpointer.record(turn.holder, f"began:{turn.holder.token}", said)
        clock.advance(MINUTE)


async def begun(
    worker: Worker[MemoryEffect],
    bodies: dict[str, Callable[[Run], Awaitable[object]]],
    clock: ManualClock,
) -> asyncio.Task[None]:
    """Start a worker, and let time pass until workflows that may kill a process can run there."""
    running = asyncio.create_task(worker.run(bodies))
    await asyncio.sleep(0)
    clock.advance(HOUR)
    return running


async def quick(run: Run) -> int:
    return 1


async def test_work_suspect_no_body_is_blamed_that_never_ran() -> None:
    """RUN-WORK-SUSPECT: deliveries lapse also when the store is away, or answers `begin` too
    late.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await start(durable, "job/1")
    await lapse(durable, clock, 30)
    await Worker(durable, crashes=1).settle({"job": quick})
    assert await result(durable, "job/1", int) == Finished(1)


@pytest.mark.parametrize(
    ("crashes", "allowed", "failed"), [(3, 4, False), (4, 4, True), (1, 1, True), (6, 7, False)]
)
async def test_work_suspect_a_body_that_kills_its_process_is_given_up(
    crashes: int, allowed: int, failed: bool
) -> None:
    """RUN-WORK-SUSPECT: after `crashes` of them, without another pass, and with the reason."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    events: list[Event] = []
    await start(durable, "bad/1")
    await crash(durable, clock, crashes)
    await Worker(durable, crashes=allowed, observer=events.append).settle({"bad": quick})
    ended = await durable.result("bad/1")
    assert isinstance(ended, Failed if failed else Finished)
    if isinstance(ended, Failed):
        assert f"last {crashes} times" in ended.reason
        assert events == [GaveUp("bad/1", ended.reason, crashes + 3)]


async def test_work_suspect_progress_clears_it_and_a_message_does_not() -> None:
    """RUN-WORK-SUSPECT: the body got further, and died at another place; a sender who tries again
    changes nothing.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    for workflow in ("further/1", "told/1"):
        await start(durable, workflow)
    await crash(durable, clock, 5)
    await durable.checkpointer.supply("further/1", "step", 1)
    await durable.deliver("told/1", "are you there?")
    await Worker(durable).settle({"further": quick, "told": quick})
    assert isinstance(await durable.result("further/1"), Finished)
    assert isinstance(await durable.result("told/1"), Failed)


async def test_work_suspect_a_pass_that_was_handed_back_is_no_crash() -> None:
    """RUN-WORK-SUSPECT: ten deploys after one crash give up nothing."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    await start(durable, "job/1")
    await crash(durable, clock, 1)
    for _ in range(10):
        began = asyncio.Event()

        async def long(run: Run, began: asyncio.Event = began) -> None:
            began.set()
            await asyncio.sleep(60)

        worker = Worker(durable, grace=ZERO, crashes=3)
        running = await begun(worker, {"job": long}, clock)
        await began.wait()
        worker.drain()
        await running
    await Worker(durable, crashes=3).settle({"job": quick})
    assert await result(durable, "job/1", int) == Finished(1)


class Away(MemoryDurable):
    """Refuses the first calls of `begin`."""

    refusals = 1

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        if self.refusals:
            self.refusals -= 1
            raise ConnectionError("refused")
        return await super().begin(wait, budget, limit=limit)


async def test_work_suspect_an_outage_is_no_crash() -> None:
    """RUN-WORK-SUSPECT: long steps lapse in it, and their workflows go on side by side
    afterwards.
    """
    clock = ManualClock()
    before = MemoryDurable(clock=clock)
    durable = Away(memory=before.memory)
    await start(before, "job/1")
    await crash(before, clock, 4)
    worker = Worker(durable)
    running = await begun(worker, {"job": quick}, clock)
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    worker.drain()
    await running


async def test_work_suspect_an_application_that_crashes_at_its_start_gives_up_nothing() -> None:
    """RUN-WORK-SUSPECT: what crashed once waits until a worker has run for a while, and runs
    then.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    events: list[Event] = []
    await start(durable, "job/1")
    await crash(durable, clock, 1)
    for _ in range(9):  # each of these processes ends before its worker has proven itself
        worker = Worker(durable, observer=events.append)
        running = asyncio.create_task(worker.run({"job": quick}))
        await until(lambda: events)
        assert {type(event) for event in events} == {PutBack}
        events.clear()
        worker.drain()
        await running
        clock.advance(MINUTE)
    worker = Worker(durable)
    running = await begun(worker, {"job": quick}, clock)
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    worker.drain()
    await running


async def test_work_suspect_an_application_that_always_crashes_after_a_while_gives_up_nothing() -> (
    None
):
    """RUN-WORK-SUSPECT: each process lives for two leases, whatever it runs; what crashed three
    times has to wait for longer.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    events: list[Event] = []
    await start(durable, "job/1")
    await crash(durable, clock, 3)
    for process in range(9):
        clock.advance(HOUR)
        worker = Worker(durable, observer=events.append)
        running = asyncio.create_task(worker.run({"job": quick, "other": quick}))
        await until(lambda: events)
        clock.advance(2 * MINUTE)
        await start(durable, f"other/{process}")
        assert await result(durable, f"other/{process}", int, wait=MINUTE) == Finished(1)
        assert not [
            event for event in events if isinstance(event, PassBegan) and event.workflow == "job/1"
        ]
        events.clear()
        worker.drain()
        await running
    clock.advance(HOUR)
    running = await begun(Worker(durable), {"job": quick}, clock)
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    running.cancel()
    await asyncio.wait((running,))


async def test_work_suspect_one_of_three_runs_at_a_time_beside_healthy_ones() -> None:
    """RUN-WORK-SUSPECT: the others come back after a second, with their counts, and hold up
    nobody.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    events: list[Event] = []
    go, began = asyncio.Event(), list[str]()

    async def held(run: Run) -> int:
        began.append(run.workflow)
        await go.wait()
        return 1

    for number in range(3):
        await start(durable, f"bad/{number}")
    await crash(durable, clock, 1)
    worker = Worker(durable, observer=events.append)
    running = await begun(worker, {"bad": held, "job": quick}, clock)
    await start(durable, "job/1")
    assert await result(durable, "job/1", int, wait=MINUTE) == Finished(1)
    await until(lambda: len([event for event in events if isinstance(event, PutBack)]) == 2)
    assert began == ["bad/0"]
    go.set()
    for number in range(3):
        while await durable.result(f"bad/{number}") is None:
            clock.advance(SECOND)
            await asyncio.sleep(0.001)
    worker.drain()
    await running
    assert [
        event.attempt
        for event in events
        if isinstance(event, PassBegan) and event.workflow != "job/1"
    ] == [4, 4, 4]
