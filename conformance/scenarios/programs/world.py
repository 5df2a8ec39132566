"""What one trial has done outside its store, and the rules that hold for every program.

The *path* of a pass is the order in which its calls returned, what they returned, and what each
group decided. It is *binding* once an effect that it led to has begun, or the workflow waits:
every later pass has to begin with it. Which path a race takes is never checked.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from conformance.scenarios.programs.program import Program
from durable_conformance import Effects
from durable_core.contract import Durable

Path = tuple[str, ...]
CHANGED = "before "  # and the name of a node: the key of a step that a deploy adds or removes


class Call(NamedTuple):
    """Names a call. `run` counts how often the workflow has returned `Again`."""

    workflow: str
    run: int
    key: str

    def __str__(self) -> str:
        return f"{self.key} of {self.workflow}#{self.run}"


@dataclass
class Progress:
    """How far a pass has come.

    Attributes:
        suspended_at: How long the path was when the pass began to unwind.
        cursor: The key of the last message that it has read.
        left_behind: The branches of races that nobody has cancelled.
    """

    path: list[str] = field(default_factory=list)
    suspended_at: int | None = None
    cursor: str | None = None
    is_cancelled: bool = False
    left_behind: list[asyncio.Task] = field(default_factory=list)


@dataclass(eq=False)
class World:
    """What the steps and passes of one trial share.

    Attributes:
        is_forced: An operator has let a held workflow go on with the new code.
        has_new_patches: Each node has a new step above it, behind `run.patched`.
        rolled_back: The ids of the workflows that have the old code again.
        attempts: How often the function of each step has begun.
        led_to: The path that last led to each step.
        settled: The calls whose outcome the workflow has seen, so that it must be recorded.
        counts: The first reply that each `run.ask` has returned.
        sent: The calls of `run.send` that have returned.
        passes: The latest pass of each workflow, by its id.
        used: The attributes of `Run` that the workflow has used.
    """

    program: Program
    transactions: Effects[object]
    chance: Random
    store: Durable
    is_deployed: bool = False
    is_forced: bool = False
    has_new_patches: bool = False
    rolled_back: set[str] = field(default_factory=set)
    faults: list[str] = field(default_factory=list)
    attempts: Counter[Call] = field(default_factory=Counter)
    led_to: dict[Call, Path] = field(default_factory=dict)
    settled: set[Call] = field(default_factory=set)
    transacted: set[Call] = field(default_factory=set)
    unrepeatable: set[Call] = field(default_factory=set)
    idempotency_keys: dict[Call, str] = field(default_factory=dict)
    counts: dict[Call, list[int]] = field(default_factory=dict)
    sent: set[Call] = field(default_factory=set)
    passes: dict[str, tuple[Call, Progress]] = field(default_factory=dict)
    used: set[str] = field(default_factory=set)
    _settled_by_old_code: frozenset[Call] = frozenset()
    _binding: dict[tuple[str, int], Path] = field(default_factory=dict)

    def expect(self, holds: bool, rule: str, details: object) -> None:
        """Notes a fault. It does not raise, because the engine would catch that."""
        if not holds:
            self.faults.append(f"{rule}: {details}")

    def bind(self, call: Call, path: Path) -> None:
        """Compares a path with the binding one, and makes it binding too. RUN-ORDER"""
        binding = self._binding.get((call.workflow, call.run), ())
        is_same = path[: len(binding)] == binding[: len(path)]
        self.expect(is_same, "the path changes", f"{call} follows {path}, but it was {binding}")
        self._binding[call.workflow, call.run] = max(binding, path, key=len)

    def bind_wait(self, workflow: str) -> None:
        """Binds the path on which a workflow has come to rest."""
        if workflow in self.passes:
            call, progress = self.passes[workflow]
            self.bind(call, tuple(progress.path[: progress.suspended_at]))

    def deploy(self) -> None:
        """Switches to the new code. Without a step that it had, a race may end differently."""
        self.is_deployed = True
        self._settled_by_old_code = frozenset(self.settled)
        if self.program.loses_steps:
            self._binding.clear()
            self.led_to.clear()
            self.passes.clear()

    def check_added(self, call: Call) -> None:
        """RUN-HISTORY: only a force lets an added step begin in front of a recorded one."""
        if self.is_deployed and not self.is_forced and not self.program.loses_steps:
            behind = self.program.node(call.key.removeprefix(CHANGED)).walk()
            recorded = self._settled_by_old_code & {call._replace(key=one.name) for one in behind}
            self.expect(not recorded, "an added step begins amid the history", call)

    async def check_transactions(self) -> None:
        """RUN-TRANSACT"""
        for call in self.transacted:
            times = await self.transactions.applied(str(call))
            allowed = (1,) if call in self.settled else (0, 1)
            self.expect(times in allowed, "a transaction is not applied once", f"{call}: {times}")


@dataclass(frozen=True)
class Visit:
    """The argument of a step function: which call it is, and what has led to it."""

    world: World
    call: Call
    path: Path
    is_forbidden: bool  # it follows `Cancelled`, and is no cleanup

    def begin(self) -> int:
        """Notes that the function has begun, and returns the number of the attempt."""
        world, call = self.world, self.call
        world.attempts[call] += 1
        world.led_to[call] = self.path
        world.bind(call, self.path)
        world.expect(call not in world.settled, "a recorded step runs again", call)
        world.expect(not self.is_forbidden, "a step begins after the cancellation", call)
        if call.key.startswith(CHANGED):
            world.check_added(call)
        return world.attempts[call]
