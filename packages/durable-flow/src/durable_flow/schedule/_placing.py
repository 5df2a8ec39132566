"""Creates a schedule in its queue: a new one, one that is gone, or one that has to move.

Clauses: [RUN-SCHEDULE-MOVE] [RUN-SCHEDULE-CANCELLED]
"""

from dataclasses import replace
from datetime import timedelta
from uuid import uuid4

from durable_core import Durable
from durable_core.contract import Catalog, NamedQueue, Starter, offers
from durable_core.engines.stores import prefers
from durable_core.keys import INPUT, SCHEDULE
from durable_flow.runtime import status
from durable_flow.runtime._interface.clients import describe_start, starter_of
from durable_flow.runtime.events import log
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.schedule._memo import read_memo
from durable_flow.schedule._moving import Move, complete_move, in_queue_of, make_move
from durable_flow.schedule._overlap import exists, find_open_run
from durable_flow.schedule._plan import Plan, times
from durable_flow.schedule._priority import set_priority
from durable_flow.schedule._reading import latest_state, state_to_resume
from durable_flow.schedule._records import memo_id
from durable_flow.schedule._state import State


async def place_schedule[E](
    durable: Durable[E], workflow: str, plan: Plan, ahead: timedelta | None
) -> None:
    """Makes sure that a schedule exists, in the queue that a plan asks for, and wakes it."""
    if plan.options.needs_starter:
        # Refuse a store without start options before anything is written.
        starter_of(durable, _what_needs_starter(workflow))
    await complete_move(durable, workflow)  # in case the process that began a move has died
    stored = await latest_state(durable, workflow)
    if stored is not None and await _has_other_queue(durable, workflow, stored.plan, plan):
        await move_schedule(durable, workflow, plan, ahead)
        return
    # The schedule exists, so the state given here is used only if another caller deletes it now.
    if stored is not None:
        await _create(durable, workflow, in_queue_of(plan, stored), ahead)
        return
    now = await durable.scheduler.now()
    state = State(plan, next(times(plan, now)))
    if not await exists(durable, workflow):
        if (memo := await read_memo(durable, workflow)) is not None:
            log.warning("%s %s", workflow, memo.notice)
            await restore_schedule(
                durable, workflow, replace(memo, plan=plan, due=state.due), ahead
            )
            await durable.delete(memo_id(workflow))
            return
        if plan.overlap != "allow":
            last = await find_open_run(durable, workflow.removeprefix(SCHEDULE), now)
            state = replace(state, last=last)
    await _create(durable, workflow, state, ahead)


async def _has_other_queue[E](durable: Durable[E], workflow: str, old: Plan, new: Plan) -> bool:
    """Returns whether `queue=`, or its removal, asks for another queue than the schedule's.

    A schedule that has never had `queue=` stays in the queue of the store that has created it.
    """
    wanted, former = _own_queue(new), _own_queue(old)
    if not offers(durable, Catalog):
        return wanted != former
    return (wanted, former) != (None, None) and not await _is_known_in(durable, workflow, wanted)


async def _is_known_in[E](durable: Durable[E], workflow: str, queue: str | None) -> bool:
    """Returns whether the catalog has a schedule in a queue, where `None` is the store's."""
    listed = await status(durable, workflow) if offers(durable, Catalog) else None
    if listed is None:
        return False
    if listed.other_queue or queue is None:
        return listed.other_queue == (queue or "")
    scheduler = durable.scheduler
    return not offers(scheduler, NamedQueue) or scheduler.queue == queue


async def move_schedule[E](
    durable: Durable[E], workflow: str, plan: Plan, ahead: timedelta | None
) -> None:
    """Moves a schedule to the queue that a plan asks for."""
    queue = _own_queue(plan)
    scheduler = durable.scheduler
    # Name this store's queue, since a store with another queue may complete the move.
    if queue is None and offers(scheduler, NamedQueue):
        queue = scheduler.queue
    await make_move(durable, workflow, Move(str(uuid4()), plan, queue, ahead or timedelta(0)))


async def restore_schedule[E](
    durable: Durable[E], workflow: str, former: State, ahead: timedelta | None
) -> None:
    """Creates a schedule with its pause, its queued runs and those that were due since."""
    await _create(durable, workflow, await state_to_resume(durable, workflow, former), ahead)


async def _create[E](
    durable: Durable[E], workflow: str, state: State, ahead: timedelta | None
) -> None:
    """Creates a schedule if missing, and wakes it. Without `ahead` the priority stays."""
    stored = state.to_store()
    if state.plan.options.needs_starter:
        with_options = starter_of(durable, _what_needs_starter(workflow))
        own: StartOptions = {"queue": _own_queue(state.plan), "ahead": ahead or timedelta(0)}
        await with_options.start_many([describe_start(workflow, stored, own)])
    if ahead is not None:
        await set_priority(durable, workflow, ahead)
    if not ahead:
        await durable.arrive(workflow, INPUT, stored)
        return
    starter: object = durable  # `prefers` would narrow `durable` itself to a `Starter`
    if prefers(starter, Starter, to="arrive"):
        await starter.start_many([describe_start(workflow, stored, {"ahead": ahead})])
    # Wake the schedule with its priority, since it may be waiting behind a backlog.
    await durable.arrive(workflow, INPUT, stored, ahead=ahead)


def _what_needs_starter(workflow: str) -> str:
    return f"queue=, tags= or deadline= of {workflow}"


def _own_queue(plan: Plan) -> str | None:
    """Returns the queue of a schedule, or `None` for the store's.

    The caller's queue may have no workers, unless the caller is a worker that applies settings.
    """
    return None if plan.is_of_settings else plan.options.queue
