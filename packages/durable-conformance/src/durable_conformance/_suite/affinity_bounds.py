"""What reserving a wakeup for one worker (its "keeper", see `Affinity`) must not affect.

That is other wakeups, the order of the queue, the counts, and a paused queue.
"""

from durable_conformance._suite._common import for_each, require
from durable_conformance._suite._keepers import (
    GRACE,
    MOMENT,
    ROOM,
    Left,
    Store,
    Workers,
    one_turn,
    poll,
    shows_in_rounds,
)
from durable_conformance._support.context import EVENTUALLY, LONG, NOW
from durable_conformance._support.expect import NotApplicable, answers, holds, same
from durable_core.contract import Queues

_TOLERANCE = 256  # by how many positions SCH-NEXT-OLDEST lets a queue's order be off
_MANY = 280


@shows_in_rounds("AFF-ONLY")
async def a_begin_that_does_not_wait_leaves_nothing(workers: Workers) -> None:
    """A `begin` that does not wait takes a reserved wakeup, also during the grace period."""
    await workers.wake(await workers.cached())
    await one_turn(workers.other.begin(NOW, LONG))
    await workers.wake(await workers.cached())
    if not await poll(workers.other):
        await one_turn(workers.other.begin(NOW, LONG))


@shows_in_rounds("AFF-ONLY")
async def a_preference_is_for_one_turn(workers: Workers) -> None:
    """`prefer` covers neither the keeper's other workflows, nor the workflow's next turn."""
    preferred, plain = await workers.new_turn(), await workers.new_turn()
    workers.prefer(preferred)
    await workers.keeper.pause(plain, None)
    await workers.keeper.pause(preferred, None)
    await workers.wake(plain.holder.workflow)
    await workers.expect_free("a workflow that was never preferred")
    await workers.wake(preferred.holder.workflow)
    turn = await workers.expect_free("the wakeup, as its keeper", by=workers.keeper)
    await workers.keeper.pause(turn, None)
    await workers.wake(preferred.holder.workflow)
    await workers.expect_free("a workflow whose last turn was not preferred")


@shows_in_rounds("AFF-ONLY")
async def the_period_ends(workers: Workers) -> None:
    """A preference ends with its period, even if another workflow's period is longer."""
    workflow = await workers.cached(MOMENT)
    await workers.cached()
    await workers.bench.elapse(MOMENT)
    await workers.wake(workflow)
    await workers.expect_free("a wakeup after the period")


@shows_in_rounds("AFF-ONLY")
async def any_claim_ends_the_preference(workers: Workers) -> None:
    """A preference ends with another worker's turn, and with a claim without a turn."""
    workflow = await workers.cached()
    await workers.wake(workflow)
    await workers.other.pause(await one_turn(workers.other.begin(NOW, LONG)), None)
    await workers.wake(workflow)
    await workers.expect_free("a workflow that another worker has run since")
    workflow = await workers.cached()
    await workers.bench.checkpointer.release(await workers.bench.claim(workflow))
    await workers.wake(workflow)
    await workers.expect_free("a workflow that was claimed since")


@shows_in_rounds("AFF-ONLY")
async def only_a_pause_makes_a_keeper(workers: Workers) -> None:
    """`prefer` reserves nothing if the turn ends in `fail`, `hand_back` or `restart`."""
    await workers.cached()
    for end in ("fail", "hand_back", "restart"):
        turn = await workers.new_turn()
        workers.prefer(turn)
        if end == "fail":
            await workers.keeper.fail(turn, "broken", MOMENT)
        elif end == "hand_back":
            await workers.keeper.hand_back(turn, NOW)
        else:
            await workers.keeper.restart(turn, 2)
        await workers.bench.elapse(MOMENT)
        await workers.expect_free(f"the wakeup after {end}")


@shows_in_rounds("AFF-ONLY")
async def a_superseded_pass_makes_no_keeper(workers: Workers) -> None:
    """`prefer` and `pause` reserve nothing once another pass has claimed the workflow."""
    bench, stale = workers.bench, await workers.new_turn()
    await bench.checkpointer.release(stale.holder)
    await bench.checkpointer.release(await bench.claim(stale.holder.workflow))
    await workers.wake(await workers.keep(stale))
    await workers.expect_free("a workflow that a superseded pass has preferred")


@shows_in_rounds("AFF-ONLY")
async def a_deleted_workflow_has_no_keeper(workers: Workers) -> None:
    """Deleting a workflow removes its reserved wakeup, and a new one of that id is not reserved."""
    workflow = await workers.cached()
    await workers.wake(workflow)
    await poll(workers.other)
    await workers.bench.durable.delete(workflow)
    await workers.bench.no_turn("the workflow was deleted")
    await workers.bench.durable.arrive(workflow, "input", 2)
    await workers.expect_free("a new workflow with the id of a deleted one")


@shows_in_rounds("AFF-ONLY")
async def another_queue_leaves_nothing(workers: Workers) -> None:
    """A wakeup in another queue is not reserved, since the keeper would never see it."""
    bench = workers.bench
    require(bench, "queues")
    workflow = await workers.cached()
    async with bench.opened(queue=f"b-{bench.at.queue}") as elsewhere:
        await elsewhere.scheduler.make_due(workflow)
        try:
            await workers.expect_free("a wakeup in another queue than the keeper's", by=elsewhere)
        finally:
            await elsewhere.delete(workflow)


@shows_in_rounds("AFF-SAME")
async def to_leave_a_wakeup_is_no_delivery(workers: Workers) -> None:
    """Leaving a wakeup to its keeper does not change its attempt, its lapses or its due time."""
    await workers.wake(await workers.cached())
    woken = await workers.bench.scheduler.now()
    await workers.bench.elapse(MOMENT)
    await workers.expect_left()
    delivery = (await workers.expect_free("the wakeup, as its keeper", by=workers.keeper)).delivery
    same((delivery.attempt, delivery.lapses), (1, 0), "the attempt and the lapses")
    holds(delivery.due <= woken + MOMENT, f"it has been due since {woken}", delivery.due)


async def _start_many(workers: Workers, count: int = _MANY) -> None:
    await for_each(range(count), lambda _: workers.start())


async def _wake_many_cached(workers: Workers, count: int = _MANY, *, room: int = _MANY) -> None:
    await _start_many(workers, count)
    cached = list[str]()
    while len(cached) < count:
        turns = await answers(workers.keeper.begin(EVENTUALLY, LONG, limit=100), "begin")
        cached += await for_each(turns, workers.keep)
    await poll(workers.keeper, limit=room)
    await for_each(cached, workers.wake)


async def _position(store: Store, workflow: str) -> int:
    """Takes turns up to that of a workflow, and returns how many came in earlier calls."""
    ahead = 0
    while turns := await poll(store):
        if any(turn.holder.workflow == workflow for turn in turns):
            return ahead
        ahead += len(turns)
    raise Left(f"begin takes {workflow!r}, which is due", f"no turn, after {ahead} others")


async def _expect_in_front(workers: Workers, workflow: str, what: str) -> None:
    """Lets the other worker poll, and checks that the keeper still has a wakeup in front."""
    if all(turn.holder.workflow != workflow for turn in await poll(workers.other, limit=1)):
        ahead = await _position(workers.keeper, workflow)
        holds(ahead <= _TOLERANCE, f"{what} stays in front", f"{ahead} came before it")


@shows_in_rounds("AFF-SAME")
async def a_left_wakeup_keeps_its_position(workers: Workers) -> None:
    """A reserved wakeup stays in front of a backlog that came later."""
    oldest = await workers.cached()
    await workers.wake(oldest)
    await _start_many(workers)
    await _expect_in_front(workers, oldest, "the oldest wakeup")


@shows_in_rounds("AFF-SAME")
async def a_left_wakeup_keeps_its_priority(workers: Workers) -> None:
    """An urgent reserved wakeup stays in front of a backlog that came earlier."""
    urgent = await workers.cached()
    await _start_many(workers)
    await workers.bench.durable.arrive(urgent, "approval", True, ahead=LONG)
    await _expect_in_front(workers, urgent, "an urgent wakeup")


@shows_in_rounds("AFF-SAME")
async def many_left_wakeups_hide_nothing(workers: Workers) -> None:
    """`begin` finds a workflow without a keeper, even behind many reserved wakeups."""
    await _wake_many_cached(workers)
    await _position(workers.other, await workers.start())


@shows_in_rounds("AFF-ROOM")
async def no_more_is_left_than_the_keeper_has_room_for(workers: Workers) -> None:
    """Later work does not overtake a backlog whose keeper has one free slot."""
    await _wake_many_cached(workers, 2 * ROOM, room=1)
    later = await workers.start()
    if any(turn.holder.workflow == later for turn in await poll(workers.other, limit=1)):
        raise Left("the other worker begins with the keeper's backlog", f"it took {later!r}")


@shows_in_rounds("AFF-SAME")
async def priorities_apply_to_the_keeper(workers: Workers) -> None:
    """A keeper takes an urgent workflow before the backlog that is reserved for it."""
    await _wake_many_cached(workers)
    urgent = workers.bench.workflow("urgent")
    workers.workflows.append(urgent)
    await workers.bench.durable.arrive(urgent, "input", 1, ahead=LONG)
    ahead = await _position(workers.keeper, urgent)
    holds(ahead <= _TOLERANCE, "the urgent workflow goes first", f"{ahead} came before it")


@shows_in_rounds("AFF-SAME")
async def a_paused_queue_holds_a_left_wakeup(workers: Workers) -> None:
    """A paused queue delivers a reserved wakeup to nobody, until it is resumed."""
    client, queue = workers.bench.durable, workers.bench.at.queue
    if not isinstance(client, Queues):
        raise NotApplicable("the store does not offer Queues")
    await workers.wake(await workers.cached())
    await workers.expect_left()
    await client.pause_queue(queue)
    same(list(await poll(workers.keeper)), [], "the keeper's turns in a paused queue")
    turns = await answers(workers.other.begin(GRACE + MOMENT, LONG), "begin")
    same(list(turns), [], "the other worker's turns in a paused queue")
    await client.resume_queue(queue)
    await one_turn(workers.keeper.begin(EVENTUALLY, LONG))
