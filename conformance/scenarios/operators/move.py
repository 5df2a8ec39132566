"""Plays one command, and all that follows until the family rests again."""

import asyncio
import copy
from dataclasses import dataclass
from datetime import timedelta

from conformance.scenarios.operators import phrases
from conformance.scenarios.operators.command import (
    BACKOFF_ENDS,
    DEADLINE_PASSES,
    LEASE_EXPIRES,
    START,
    Command,
)
from conformance.scenarios.operators.desk import Desk, Reply
from conformance.scenarios.operators.family import ROOT, Family
from conformance.scenarios.operators.fates import DIES, SLOW, WORKS, Fate, Fates, Script
from conformance.scenarios.operators.stage import PAST_THE_LEASE, Stage
from conformance.scenarios.operators.state import State, copy_of
from conformance.scenarios.operators.world import Attempt, World, kind_of
from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import Memory, MemoryDurable
from durable_conformance.testing import ManualClock
from durable_flow.runtime import start

BACKOFF = timedelta(hours=1)  # for a step that is retried: the operator acts in the meantime
_SECOND = timedelta(seconds=1)
_DEADLINE = ManualClock().now() + timedelta(days=2)


@dataclass(frozen=True)
class Move:
    """What the rules judge. `attempts` and `lines` are those of its `Stage`."""

    family: Family
    previous: Move | None
    before: State
    command: Command
    fates: Fates
    reply: Reply
    attempts: list[Attempt]
    lines: list[str]
    is_looping: bool
    after: State

    def __str__(self) -> str:
        return f"{self.command} [{self.fates}]" if self.fates.script else str(self.command)

    @property
    def way(self) -> list[Move]:
        """The moves from the start up to this one."""
        return [*self.previous.way, self] if self.previous else [self]

    @property
    def effects(self) -> list[tuple[str, list[str]]]:
        """Each service that has had its effect in this move, with all the effects before it."""
        done = self.after.world.done
        return [(done[at], done[:at]) for at in range(len(self.before.world.done), len(done))]


def play(family: Family, previous: Move | None, command: Command, script: Script) -> Move:
    before = previous.after if previous else State()
    world = _world_at(command, family, before)
    fates = Fates(script, _spent_fates(command, before))
    with virtual_time(seed=0) as runner:
        memory = runner.run(_resume(before))
        reply = _carry_out(command, family, memory)
        if family.has_deadline and fates.include(SLOW):
            memory.clock.advance(_DEADLINE - 5 * _SECOND - memory.clock.now())
        stage = Stage(family, memory, world, fates)
        with stage.working(runner):
            runner.run(stage.settle())
            if stage.has_slow_step:
                if not family.has_deadline:
                    Desk(memory).run(f"cancel {ROOT}")
                runner.run(stage.end_slow_step())
                runner.run(stage.settle())
        world.is_overdue = memory.clock.now() >= _DEADLINE
        after = runner.run(State.read(memory, world))
    for member in after.members:
        if lines := [line for line in stage.lines if line.startswith(f"{member}: ")]:
            world.log[member] = lines[-2:]
    return Move(
        family,
        previous,
        before,
        command,
        fates,
        reply,
        stage.attempts,
        stage.lines,
        stage.is_looping,
        after,
    )


async def _resume(state: State) -> Memory:
    clock = VirtualClock()
    clock.advance(state.memory.clock.now() + _SECOND - clock.now())
    return copy_of(state.memory, clock)


def _spent_fates(command: Command, before: State) -> Fate:
    """On each way, one worker may die, and only the first cancellation meets a slow step."""
    spent = DIES if before.world.has_crashed else WORKS
    cancels = command in (DEADLINE_PASSES, Command("cancel", (ROOT,)))
    if cancels or before.is_cancelled(ROOT) or before.world.is_overdue:
        spent |= SLOW
    return spent


def _carry_out(command: Command, family: Family, memory: Memory) -> Reply:
    if command == START:
        deadline = _DEADLINE if family.has_deadline else None
        asyncio.run(start(MemoryDurable(memory=memory), ROOT, family.input, deadline=deadline))
    elif command == LEASE_EXPIRES:
        memory.clock.advance(PAST_THE_LEASE)
    elif command == BACKOFF_ENDS:
        memory.clock.advance(2 * BACKOFF)
    elif command == DEADLINE_PASSES:
        memory.clock.advance(_DEADLINE - memory.clock.now())
    else:
        return Desk(memory).run(str(command))
    return Reply()


def _world_at(command: Command, family: Family, before: State) -> World:
    """Returns a copy of the world that knows what the operator has agreed to by a command."""
    world = copy.deepcopy(before.world)
    if command.verb in ("retry", "fork", "supply"):
        repeats_lost = command.verb != "supply" and not command.is_safe
        kept = () if repeats_lost else world.in_doubt
        world.counted = [service for service in world.counted if service in kept]
        world.is_warned |= _is_warned_of(command, before)
    world.is_waived |= _waives_the_refund(command, family, before)
    return world


def _is_warned_of(command: Command, before: State) -> bool:
    if command.is_safe:
        return False
    if command.workflow:
        text = before.shown.get(command.workflow, "")
    else:
        text = Desk(before.memory).run(f"{command} --dry-run").text
    warning = phrases.HAS_ACTED if command.verb == "fork" else phrases.DOES_NOT_UNDO
    return bool(warning.search(text))


def _waives_the_refund(command: Command, family: Family, before: State) -> bool:
    is_dismissal = "--dismiss" in command.options and command.workflow in (ROOT, None)
    if command.given_up or is_dismissal or command == Command("delete", (ROOT,)):
        return True
    if family.is_strict:
        return False
    if command.verb == "answer":
        return command.arguments[1] == "delivered"
    if command.verb not in ("cancel", "delete"):
        return False
    if command.verb == "cancel" and before.is_cancelled(command.workflow or ROOT):
        return bool(phrases.ENDS_IT.search(command.offer))  # otherwise it retries the cleanup
    # the operator ends a workflow that has failed in its refund
    return any(kind_of(one.service) in ("lookup", "refund") for one in before.world.failing)
