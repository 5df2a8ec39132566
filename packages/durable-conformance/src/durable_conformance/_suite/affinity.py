"""`Affinity`: a workflow's next wakeup is reserved for the worker that has it cached.

That worker is its "keeper". The reservation ends after a grace period, or when the keeper is full
or has stopped.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Sequence
from datetime import timedelta

from durable_conformance._suite._common import require
from durable_conformance._suite._edges import DURATIONS
from durable_conformance._suite._keepers import (
    GRACE,
    MOMENT,
    NotLeft,
    Waiting,
    Workers,
    cancel,
    one_turn,
    poll,
    shows_in_rounds,
)
from durable_conformance._support.context import LONG, NOW
from durable_conformance._support.expect import holds, raises
from durable_core.contract import Turn

_TIMER = timedelta(milliseconds=50)


async def _by_message(workers: Workers, turn: Turn) -> None:
    await workers.wake(await workers.keep(turn))


async def _by_signal(workers: Workers, turn: Turn) -> None:
    workflow = await workers.keep(turn)
    workers.since_wakeup = workers.bench.stopwatch()
    await workers.bench.durable.arrive(workflow, "approval", True)


async def _by_timer(workers: Workers, turn: Turn) -> None:
    workers.since_wakeup = workers.bench.stopwatch()
    workers.prefer(turn)
    await workers.keeper.pause(turn, await workers.bench.scheduler.now() + _TIMER)
    await workers.bench.elapse(_TIMER)


async def _during_the_turn(workers: Workers, turn: Turn) -> None:
    await workers.wake(turn.holder.workflow)
    await workers.keep(turn)


# Each function calls `prefer`, pauses the turn, and returns once the workflow is due again.
_WAKEUPS = {
    "the wakeup of a message": _by_message,
    "the wakeup of a signal": _by_signal,
    "the wakeup of a timer": _by_timer,
    "a wakeup that came during the turn": _during_the_turn,
}


@shows_in_rounds("AFF-FIRST")
async def another_worker_leaves_the_wakeup(workers: Workers) -> None:
    """The keeper gets a message, a signal and a timer, although another worker polls first."""
    turn = await workers.new_turn()
    for what, pause_and_wake in _WAKEUPS.items():
        await pause_and_wake(workers, turn)
        await workers.expect_left(what)
        turn = await workers.expect_free(f"{what}, as its keeper", by=workers.keeper)


async def _first_of(*calls: Waiting) -> Sequence[Turn]:
    done, _ = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    return done.pop().result()


@shows_in_rounds("AFF-FIRST")
async def the_keeper_is_woken(workers: Workers) -> None:
    """The keeper gets each kind of wakeup immediately, although another worker waited longer."""
    turn = await workers.new_turn()
    other = await workers.idle(workers.other)
    for what, pause_and_wake in _WAKEUPS.items():
        keeper = await workers.idle(workers.keeper)
        await pause_and_wake(workers, turn)
        turn = await workers.expect_turn(_first_of(keeper, other), f"the keeper wakes for {what}")
        if other.done():
            raise NotLeft(what, workers.since_wakeup())


@shows_in_rounds("AFF-FIRST")
async def a_full_keeper_has_room_after_its_next_begin(workers: Workers) -> None:
    """A full keeper has room again after its next `begin`, even one whose wait runs out."""
    workflow = await workers.cached()
    await workers.new_turn(limit=1)
    await workers.bench.elapse(MOMENT)
    await poll(workers.keeper)
    await workers.wake(workflow)
    await workers.expect_left("a wakeup after the keeper's next begin")


@shows_in_rounds("AFF-FIRST")
async def a_full_keeper_has_room_after_a_preferred_pause(workers: Workers) -> None:
    """A pause after `prefer` frees room, so a worker that runs one turn keeps its workflows."""
    await workers.cached()
    turn = await workers.new_turn(limit=1)
    await workers.bench.elapse(MOMENT)
    await _by_message(workers, turn)
    await workers.expect_left("a wakeup after a preferred pause")


@shows_in_rounds("AFF-FIRST")
async def a_begin_that_does_not_wait_fills_no_keeper(workers: Workers) -> None:
    """The `limit` of a `begin` that does not wait is not taken for the worker's capacity."""
    workflow = await workers.cached()
    await workers.start()
    await one_turn(workers.keeper.begin(NOW, LONG, limit=1))
    await workers.wake(workflow)
    await workers.expect_left("a wakeup after a begin that did not wait")


@shows_in_rounds("AFF-FIRST")
async def a_long_period_counts(workers: Workers) -> None:
    """A period of hours or weeks in `prefer` does not overflow."""
    for period in DURATIONS.values:
        await workers.wake(await workers.cached(period))
        await workers.expect_left(f"a wakeup within a period of {period}")
        await workers.expect_free("the wakeup, as its keeper", by=workers.keeper)


@shows_in_rounds("AFF-FIRST")
async def prefer_makes_no_request(workers: Workers) -> None:
    """`prefer` makes no request to the server, not even in the background."""
    bench, calls = workers.bench, 100
    require(bench, "meter")
    turn = await workers.new_turn()
    async with bench.harness.meter(bench.at, workers.keeper) as meter:
        for _ in range(calls):
            workers.prefer(turn)
        await bench.elapse(MOMENT)
        asked = meter.asked
    # an open store may make a few requests by itself
    holds(asked < calls / 2, f"{calls} calls of prefer make no request", asked)


@shows_in_rounds("ANY-VALID")
async def prefer_refuses_a_bad_period(workers: Workers) -> None:
    """`prefer` refuses a period that is zero, negative or too long, and then reserves nothing."""
    turn = await workers.new_turn()

    async def prefer(period: timedelta) -> None:
        workers.prefer(turn, period)

    for period in (NOW, -LONG, timedelta.max):
        await raises(prefer(period), ValueError, f"prefer with a period of {period}")
    await workers.keeper.pause(turn, None)
    await workers.wake(turn.holder.workflow)
    await workers.expect_free("a wakeup after a refused prefer")


@shows_in_rounds("AFF-GRACE")
async def the_other_worker_wakes_by_itself(workers: Workers) -> None:
    """If the keeper never polls, as if dead, the other worker wakes after the grace period."""
    workflow = await workers.cached()
    other = await workers.idle(workers.other)
    await workers.wake(workflow)
    await workers.expect_turn(other, "begin takes what it has left for 0.5 s", within=GRACE)


@shows_in_rounds("AFF-GRACE")
async def polls_and_messages_do_not_prolong_it(workers: Workers) -> None:
    """The grace period counts from when the wakeup was first reserved, whatever happens later."""
    workflow = await workers.cached()

    async def keep_asking() -> Sequence[Turn]:
        while not (turns := await poll(workers.other)):
            await workers.wake(workflow)
            await workers.bench.elapse(MOMENT)
        return turns

    await workers.wake(workflow)
    await workers.expect_turn(keep_asking(), "begin takes what was left for 0.5 s", within=GRACE)


@shows_in_rounds("AFF-ABSENT")
async def nothing_is_left_to_a_full_keeper(workers: Workers) -> None:
    """No wakeup is reserved for a keeper whose capacity another workflow has used up."""
    workflow = await workers.cached()
    await workers.new_turn(limit=1)
    await workers.wake(workflow)
    await workers.expect_turn(workers.begin(workers.other), "begin takes a full keeper's wakeup")


@shows_in_rounds("AFF-ABSENT")
async def nothing_is_left_to_a_stopped_keeper(workers: Workers) -> None:
    """No wakeup is reserved for a keeper whose `begin` was cancelled, though its store is open."""
    workflow = await workers.cached()
    await cancel(await workers.idle(workers.keeper))
    await workers.wake(workflow)
    await workers.expect_turn(workers.begin(workers.other), "begin takes a stopped keeper's wakeup")


async def _leaving_two(workers: Workers) -> Waiting:
    """Returns the other worker's waiting `begin`, with two wakeups reserved for the keeper."""
    workflows = [await workers.cached(), await workers.cached()]
    await poll(workers.keeper)  # tells the store that the keeper has room for both
    for workflow in workflows:
        await workers.wake(workflow)
    return await workers.idle(workers.other)


@shows_in_rounds("AFF-ABSENT")
async def a_keeper_that_fills_ends_the_grace(workers: Workers) -> None:
    """When the first of two wakeups fills the keeper, the other worker wakes for the second."""
    other = await _leaving_two(workers)
    await poll(workers.keeper, limit=1)
    await workers.expect_turn(other, "begin wakes when the keeper becomes full")


@shows_in_rounds("AFF-ABSENT")
async def a_keeper_that_stops_ends_the_grace(workers: Workers) -> None:
    """When the keeper's `begin` is cancelled, the other worker wakes for the reserved work."""
    other = await _leaving_two(workers)
    # With `limit=1`, one wakeup remains even if this call takes one before it is cancelled.
    keeper = workers.begin(workers.keeper, limit=1)
    await sleep(0)
    await cancel(keeper)
    await workers.expect_turn(other, "begin wakes when the keeper stops")
