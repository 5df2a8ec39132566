"""Moves a schedule to another queue, without losing a message. [RUN-SCHEDULE-MOVE]

A store can only start a finished workflow in another queue. So a move takes two commits: it records
a `Move` as the schedule's outcome, and starts the schedule again. In between, the store refuses
every message. Whoever meets a `Move` completes it, so nobody waits for a caller that has died.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Protocol, runtime_checkable

from durable_core import Durable, NotAsked, NotParsed
from durable_core.codec import plain
from durable_core.contract import Starter, Written
from durable_core.engines.values import without_metadata
from durable_core.keys import CANCEL, INPUT, OUTCOME
from durable_core.parsing import parsed
from durable_flow.runtime import send
from durable_flow.runtime._interface.clients import describe_start, starter_of
from durable_flow.runtime.events import log
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.schedule._memo import stopped
from durable_flow.schedule._options import pack_input, unpack_input
from durable_flow.schedule._plan import Plan, problem_with
from durable_flow.schedule._reading import state_to_resume, state_with_all_runs
from durable_flow.schedule._state import Change, State

# How many moves one message may run into, since each process of a deploy may make one.
_MOST_MOVES = 100


@runtime_checkable
class _Transaction(Protocol):
    """A store whose writes are part of the caller's transaction, and which records no outcome."""

    is_one_commit: bool


@dataclass(frozen=True, slots=True)
class Move:
    """The outcome of a schedule that is on its way to `queue`, because `plan` asks for that."""

    id: str
    plan: Plan
    queue: str | None
    ahead: timedelta


async def make_move[E](durable: Durable[E], workflow: str, move: Move) -> None:
    """Moves a schedule, unless it has ended as cancelled."""
    _starter(durable, workflow)  # before any write, this refuses a store that cannot move it
    if isinstance(durable, _Transaction):
        await _move_in_transaction(durable, workflow, move)
    else:
        await durable.checkpointer.supply(workflow, OUTCOME, without_metadata(plain(move)))
        await complete_move(durable, workflow)


async def _move_in_transaction[E](durable: Durable[E], workflow: str, move: Move) -> None:
    # This empty message locks the inbox, so that other senders wait for the commit.
    await durable.deliver(workflow, Change().to_store())
    history = await durable.checkpointer.history(workflow)
    if OUTCOME not in history:
        await durable.delete(workflow)
        await _start_in_queue(durable, workflow, move, history)


async def complete_move[E](durable: Durable[E], workflow: str) -> bool:
    """Completes the move of a schedule, if any. Returns false if the schedule has ended instead."""
    try:
        history = await durable.checkpointer.history(workflow)
        if OUTCOME not in history:
            return True
        move = parsed(workflow, OUTCOME, Move, history[OUTCOME].value)
    except NotParsed:
        return False
    if INPUT not in history:  # the schedule was deleted just before the move
        await durable.delete(workflow)
    await _start_in_queue(durable, workflow, move, history)
    return True


async def _start_in_queue[E](
    durable: Durable[E], workflow: str, move: Move, history: Mapping[str, Written]
) -> None:
    if INPUT not in history:
        return
    now = await durable.scheduler.now()
    state = state_with_all_runs(workflow, history, now)
    if CANCEL in history:
        state = stopped(state)
        log.warning("%s %s", workflow, state.notice)
    if CANCEL in history or problem_with(state.plan, state.due) is not None:
        state = replace(state, plan=move.plan).due_after(now)
    state = await state_to_resume(durable, workflow, in_queue_of(move.plan, state))
    options: StartOptions = {"queue": move.queue, "ahead": move.ahead}
    start = describe_start(workflow, state.to_store(), options)
    # Only a message restarts a finished workflow, so send one that changes nothing. Its id keeps a
    # slow caller of the same move from undoing what has happened since.
    message = Change(paused=state.paused).to_store()
    await _starter(durable, workflow).deliver_or_start(start, message, once=move.id)


async def send_change[E](durable: Durable[E], workflow: str, change: Change) -> None:
    """Sends a message to a schedule, also one that is moving. Raises: `NotAsked`."""
    for _ in range(_MOST_MOVES):
        try:
            await send(durable, workflow, change.to_store())
        except NotAsked as refused:
            if refused.state != "finished" or not await complete_move(durable, workflow):
                raise
        else:
            return
    await send(durable, workflow, change.to_store())


def in_queue_of(plan: Plan, state: State) -> State:
    """Returns a state with the `queue=` of a plan, as the former queue may have no workers."""
    text, options = unpack_input(state.plan.input)
    packed = pack_input(text, replace(options, queue=plan.options.queue))
    return replace(
        state, plan=replace(state.plan, input=packed, is_of_settings=plan.is_of_settings)
    )


def _starter[E](durable: Durable[E], workflow: str) -> Starter:
    return starter_of(durable, f"the move of {workflow} to another queue")
