"""The scripts of the random programs in `conformance/scenarios/programs`.

The rules of their `World` span the stop: the path that a program took under the release binds the
worker that goes on. A broken rule counts as an effect.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from datetime import timedelta
from random import Random
from typing import Any

import durable_flow.runtime as client
from conformance.compatibility.histories.corpus import Ending
from conformance.compatibility.histories.script import Move, Script, call
from conformance.compatibility.histories.stage import Stage
from conformance.scenarios.programs.generator import generate
from conformance.scenarios.programs.interpreter import MAIN, async_functions
from conformance.scenarios.programs.program import Event, Program
from conformance.scenarios.programs.world import Call, World
from durable_conformance.memory import MemoryEffect

# Of the corpus. With seed 17, the release itself lets a retried step overtake a branch that a race
# has left behind.
SEEDS = (*range(1, 17), 18, 19)
BROKEN_RULE = "a rule is broken: "
_WORKFLOW = f"{MAIN}/1"
_PAUSE = 15  # seconds between two moves
_MOST_ANSWERS = 60


class _InSeconds(Program):
    """Its sleeps outlast the lease of a dead worker, and need no jump of the clock."""

    @property
    def unit(self) -> float:
        return 4


class _Transactions:
    def add(self, counter: str, gives: object) -> MemoryEffect:
        def effect(data: dict[str, Any]) -> object:
            data[counter] = data.get(counter, 0) + 1
            return gives

        return effect


class _SavedWorld:
    """A `World` that can be saved, and restored in another process."""

    def __init__(self, program: Program, stage: Stage, saved: list[Any]) -> None:
        transactions: Any = _Transactions()
        self.world = world = World(program, transactions, Random(program.seed), stage.store)
        self._data = stage.memory.data
        for kind, name, value in saved:
            match kind:
                case "attempts":
                    world.attempts[Call(*name)] = value
                case "settled":
                    world.settled.add(Call(*name))
                case "key":
                    world.idempotency_keys[Call(*name)] = value
                case "path":
                    world._binding[tuple(name)] = tuple(value)
        self._earlier = world.attempts.copy()

    @property
    def effects(self) -> list[str]:
        world = self.world
        steps = sorted(map(str, (world.attempts - self._earlier).elements()))
        repeats = [f"{name} is applied twice" for name, times in self._data.items() if times != 1]
        return steps + [BROKEN_RULE + fault.partition(":")[0] for fault in world.faults + repeats]

    def save(self) -> list[Any]:
        world = self.world
        return [
            *(["attempts", list(one), count] for one, count in world.attempts.items()),
            *(["key", list(one), key] for one, key in world.idempotency_keys.items()),
            *(["path", list(one), list(path)] for one, path in world._binding.items()),
            *(["settled", list(one), True] for one in sorted(world.settled)),
        ]


@dataclass(frozen=True)
class RandomScript(Script):
    program: Program = field(kw_only=True)

    def open_outside(self, stage: Stage, saved: list[Any]) -> Any:
        return _SavedWorld(self.program, stage, saved)

    def functions_for(self, outside: Any) -> Any:
        return async_functions(outside.world)

    def essence(self, ending: Ending) -> Ending:
        """A racy program may take any path after the stop, but must end and keep the rules."""
        if not self.program.is_racy:
            return ending
        is_open = f"{_WORKFLOW} is open" in ending.workflows
        broken = [one for one in ending.effects if one.startswith(BROKEN_RULE)]
        return Ending([f"{_WORKFLOW} {'is open' if is_open else 'has ended'}"], broken)


def script_of(seed: int) -> RandomScript:
    """Keeps the events that are calls of a client. The stops take the place of the others."""
    program = _InSeconds(**vars(generate(seed)))
    deadline = program.deadline and timedelta(seconds=program.deadline * program.unit)
    moves = [call(client.start, _WORKFLOW, [program.root.name, 0, None], deadline=deadline)]
    at = 0.0
    for event in program.events:
        at += _PAUSE if event.after is None else event.after
        moves += _moves_of(event, at)
    moves.append(Move(_answer_until_the_end, at + _PAUSE))
    return RandomScript(f"seed {seed}", (), _WORKFLOW, tuple(moves), program=program)


def _moves_of(event: Event, at: float) -> list[Move]:
    match event.kind:
        case "signal":
            return [call(client.signal, _WORKFLOW, event.name, ["signalled"], at=at)]
        case "send" | "ask":
            return [call(client.send, _WORKFLOW, [event.name], once=event.name, at=at)]
        case "cancel":
            return [call(client.cancel, _WORKFLOW, "stop", at=at)]
        case "proceed":
            return [Move(_answer_one, at)]
    return []


async def _answer_one(stage: Stage) -> None:
    waits = [
        (wait.key, wait.kind, one.workflow)
        for one in await stage.store.workflows(limit=1000)
        for wait in one.waiting
        if wait.kind in ("value", "message") and one.state not in ("finished", "failed")
    ]
    if waits:
        key, kind, workflow = min(waits)
        if kind == "value":
            await client.signal(stage.store, workflow, key, ["answered"])
        else:
            await client.send(stage.store, workflow, [f"at last for {key}"])


async def _answer_until_the_end(stage: Stage) -> None:
    for _ in range(_MOST_ANSWERS):
        await asyncio.sleep(_PAUSE - stage.seconds % _PAUSE)
        if await client.result(stage.store, _WORKFLOW) is not None:
            return
        await _answer_one(stage)
