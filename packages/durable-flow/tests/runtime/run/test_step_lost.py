"""`Retry(count_lost=True)`: a step begins at most `attempts` times, until `revive`."""

import asyncio
import itertools
import pickle
from contextlib import suppress

import pytest
from killing import World

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, StepFailed, keys
from durable_core.errors import AttemptLost
from durable_flow.runtime import Again, Worker, WorkflowCache, cancel, revive, signal, start

ONCE = Retry(attempts=1, count_lost=True)


@pytest.fixture
async def world(monkeypatch):
    world = World(monkeypatch)
    await start(world.store, "w/1")
    return world


def single(world, retry=ONCE):
    async def flow(run):
        return await run.step("work", world.work, retry=retry, cancellable=True)

    return {"w": flow}


def is_lost(ended):
    return isinstance(ended, Failed) and "AttemptLost" in ended.reason


async def nothing() -> None:
    pass


async def test_without_it_a_lost_step_runs_again_and_writes_no_marker(world):
    """RUN-STEP-RETRY"""
    functions = single(world, Retry(attempts=1))
    await world.run_worker(functions)
    world.kills = False
    assert await world.settle(functions) == Finished("work")
    assert not [key for key in await world.store.checkpointer.load("w/1") if keys.LIFE in key]


@pytest.mark.parametrize(
    ("retry", "begun"),
    [
        (ONCE, 1),
        (Retry(attempts=3, count_lost=True), 3),
        (Retry(attempts=2, count_lost=True, on=OSError), 1),
        (Retry(attempts=2, count_lost=True, on=AttemptLost), 2),
    ],
)
async def test_a_lost_attempt_is_one_of_the_attempts(world, retry, begun):
    """RUN-STEP-LOST"""
    functions = single(world, retry)
    for rounds in 1, 2:
        assert is_lost(await world.settle(functions))
        assert len(world.begun) == begun * rounds
        await revive(world.store, "w/1", force=True)
    world.kills = False
    assert await world.settle(functions) == Finished("work")


@pytest.mark.parametrize("has_failed", [False, True])
async def test_a_cancellation_does_not_run_it_again(world, has_failed):
    """RUN-STEP-LOST-REVIVE"""
    await (world.settle if has_failed else world.run_worker)(single(world))
    await cancel(world.store, "w/1", "stop")
    assert await world.settle(single(world)) == Failed("stop", cancelled=True)
    assert world.begun == ["work"]


def refunding(world, shape):
    """Returns the functions of a workflow whose refund is lost after `cancel`."""

    async def refund(run):
        await run.step("refund", world.work, "refund", retry=ONCE)

    async def cancel_it() -> None:
        await cancel(world.store, "w/1", "stop")

    async def in_except(run):
        try:
            await run.step("cancel", cancel_it)
            await run.awaiting("shipped", bool)
        except Cancelled:
            await (
                run.child("refund", "refund/1", returns=object) if "child" in shape else refund(run)
            )
            raise

    async def in_finally(run):
        try:
            await run.step("cancel", cancel_it)
        finally:
            await refund(run)
        await run.awaiting("shipped", bool)

    async def flow(run):
        try:
            await (in_finally if "finally" in shape else in_except)(run)
        finally:
            if "release" in shape:
                await run.step("release", nothing)

    return {"w": flow, "refund": refund}


SHAPES = ["except", "except, release", "finally", "finally, release", "child"]


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_second_cancel_does_not_repeat_a_lost_refund(world, shape):
    """RUN-STEP-LOST-REVIVE"""
    functions = refunding(world, shape)
    for rounds in 1, 2:
        assert is_lost(await world.settle(functions))
        for _ in range(2):
            await cancel(world.store, "w/1")
            assert is_lost(await world.settle(functions))
        assert world.begun == ["refund"] * rounds
        await revive(world.store, "w/1", force=True)
    world.kills = False
    assert await world.settle(functions) == Failed("stop", cancelled=True)
    assert world.begun == ["refund"] * 3


@pytest.mark.parametrize("shape", SHAPES[:-1])
async def test_a_lost_refund_can_be_given_up(world, shape, caplog):
    functions = refunding(world, shape)
    await world.settle(functions)
    retry = "durable retry w/1 --force" if "release" in shape else "To retry it: durable retry w/1"
    assert retry in caplog.text
    await cancel(world.store, "w/1", give_up="refund")
    assert await world.settle(functions) == Failed("stop", cancelled=True)
    assert world.begun == ["refund"]


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_lost_refund_that_was_paid_is_supplied_as_the_log_says(world, shape, caplog):
    functions = refunding(world, shape)
    await world.settle(functions)
    assert "durable supply --safe" in caplog.text
    await world.store.checkpointer.supply("refund/1" if shape == "child" else "w/1", "refund", "ok")
    await revive(world.store, "w/1", force="release" in shape)
    assert await world.settle(functions) == Failed("stop", cancelled=True)
    assert world.begun == ["refund"]


async def test_an_operator_may_supply_the_result_of_a_lost_step(world):
    await world.settle(single(world))
    await world.store.checkpointer.supply("w/1", "work", "done")
    await revive(world.store, "w/1")
    assert await world.settle(single(world)) == Finished("done")
    assert world.begun == ["work"]


async def check_each_crash(error, depth):
    """Kills the worker at each write of a workflow whose step, `depth` children down, fails."""
    begun = []

    async def refuse() -> None:
        begun.append(1)
        raise error("no")

    async def flow(run):
        level = int(run.workflow[2:])
        if level <= depth:
            return await run.child("below", f"w/{level + 1}", returns=object)
        return await run.step("refuse", refuse, retry=ONCE)

    for writes in itertools.count():
        begun.clear()
        with pytest.MonkeyPatch.context() as monkeypatch:
            world = World(monkeypatch)
            await start(world.store, "w/1")
            has_died = await world.run_worker({"w": flow}, writes)
            for rounds in 1, 2, 3:
                ended = await world.settle({"w": flow})
                assert isinstance(ended, Failed)
                assert len(begun) == rounds, writes
                await revive(world.store, "w/1", force=is_lost(ended))
        if not has_died:
            return


@pytest.mark.parametrize("error", [OSError, GiveUp])
async def test_no_crash_at_the_failure_runs_it_again(error):
    """RUN-STEP-LOST-REVIVE"""
    await check_each_crash(error, depth=0)


@pytest.mark.slow
async def test_no_crash_at_the_failure_of_a_parent_runs_it_again():
    """RUN-STEP-LOST-REVIVE"""
    await check_each_crash(OSError, depth=2)


@pytest.mark.parametrize("how", ["group", "gather", "each"])
async def test_one_revival_serves_parallel_steps(world, how):
    """RUN-STEP-LOST-REVIVE"""

    async def work(name: str) -> None:
        world.begun.append(name)
        await all_running.wait()
        if world.kills:
            world.writes_left = 0

    async def flow(run):
        steps = (run.step(name, work, name, retry=ONCE) for name in "abc")
        if how == "each":
            await run.each("work", work, list("abc"), retry=ONCE)
        elif how == "gather":
            await asyncio.gather(*steps)
        else:
            async with asyncio.TaskGroup() as group:
                for step in steps:
                    group.create_task(step)

    all_running = asyncio.Barrier(3)
    assert is_lost(await world.settle({"w": flow}))
    world.kills = False
    await revive(world.store, "w/1", force=True)
    async with asyncio.timeout(10):
        assert await world.settle({"w": flow}) == Finished(None)
    assert sorted(world.begun) == list("aabbcc")


async def test_the_workflow_may_catch_it_and_begin_again(world):
    async def flow(run):
        try:
            await run.step("work", world.work, retry=ONCE, failures=(Exception,))
        except StepFailed as failed:
            return Again(failed.kind)
        return await run.input(str)

    await world.run_worker({"w": flow})
    world.kills = False
    assert await world.settle({"w": flow}) == Finished("AttemptLost")


@pytest.mark.parametrize("is_cached", [False, True])
@pytest.mark.parametrize("rival", ["timeout", "step"])
async def test_a_step_that_has_lost_a_race_loses_it_in_each_replay(world, rival, is_cached):
    running = asyncio.Event()

    async def hang() -> None:
        world.begun.append("hang")
        running.set()
        await asyncio.Event().wait()

    async def win() -> None:
        await running.wait()

    async def flow(run):
        if rival == "timeout":
            with suppress(TimeoutError):
                async with asyncio.timeout(0.05):
                    await run.step("hang", hang, retry=ONCE)
        else:
            hanging = asyncio.create_task(run.step("hang", hang, retry=ONCE))
            winning = asyncio.create_task(run.step("win", win))
            done, _ = await asyncio.wait([hanging, winning], return_when=asyncio.FIRST_COMPLETED)
            assert done == {winning}
            hanging.cancel()
        return await run.awaiting("go", bool)

    worker = Worker(world.store, cache=WorkflowCache() if is_cached else None)
    await worker.settle({"w": flow})
    await signal(world.store, "w/1", "go", True)
    await worker.settle({"w": flow})
    assert await world.store.result("w/1") == Finished(True)
    assert "again:1:hang" not in await world.store.checkpointer.load("w/1")
    assert len(world.begun) <= 1


def test_a_policy_of_an_earlier_version_does_not_count_lost_attempts():
    assert pickle.loads(pickle.dumps(ONCE)) == ONCE != Retry(attempts=1)
    older = Retry.__new__(Retry)
    older.__setstate__([Retry().first, Retry().most, 20, None])
    assert older == Retry()


async def test_it_is_refused_where_it_would_do_nothing(world):
    with pytest.raises(ValueError, match="a worker has crashes="):
        Worker(world.store, retry=ONCE)
    with pytest.raises(TypeError, match="count_lost='yes'"):
        Retry(count_lost="yes")
