"""`State`: a family at rest, from which any number of moves can begin."""

import copy
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from conformance.scenarios.operators.desk import Desk
from conformance.scenarios.operators.stage import has_timer
from conformance.scenarios.operators.world import World
from durable_conformance.memory import Memory, MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import keys
from durable_core.contract import Listed
from durable_flow._saga.records import STOPPING, UNDONE
from durable_flow.runtime import history, workflows

_VARYING = re.compile(r"[0-9a-f]{16,}|(?<=[:/])\d+|(?<=pass )\d+")
_BOOKKEEPING = keys.ORDER, "began:", "life:revives:", f"{keys.ENDED}durable:waiter"


@dataclass(frozen=True)
class State:
    """`members` and `records` are by workflow. The clock of `memory` stands still."""

    memory: Memory = field(default_factory=lambda: Memory(ManualClock()))
    world: World = field(default_factory=World)
    members: Mapping[str, Listed] = field(default_factory=dict)
    records: Mapping[str, Mapping[str, object]] = field(default_factory=dict)

    @classmethod
    async def read(cls, memory: Memory, world: World) -> State:
        store = MemoryDurable(memory=memory)
        members = {one.workflow: one for one in await workflows(store)}
        records = {member: await store.checkpointer.load(member) for member in members}
        return cls(copy_of(memory, ManualClock(memory.clock.now())), world, members, records)

    @property
    def open(self) -> list[str]:
        return [member for member, one in self.members.items() if one.state != "finished"]

    @property
    def failed(self) -> list[str]:
        return [member for member, one in self.members.items() if one.state == "failed"]

    @cached_property
    def shown(self) -> dict[str, str]:
        """What `durable show` prints for each open member, with its other options."""
        return {member: Desk(self.memory).run(f"show {member} --full").text for member in self.open}

    def is_cancelled(self, member: str | None) -> bool:
        return keys.CANCEL in self.records.get(member, ())

    def is_in_backoff(self, member: str) -> bool:
        is_failing = any(attempt.workflow == member for attempt in self.world.failing)
        listed = self.members[member]
        saga_looks_again = any(wait.key.startswith((STOPPING, UNDONE)) for wait in listed.waiting)
        return (is_failing or saga_looks_again) and has_timer(listed)

    def descendants(self, member: str, call: str | None = None) -> list[str]:
        """Returns all of them, or those of one call."""
        found = []
        for name, child in history.children(self.records.get(member, {})).items():
            if call in (None, name):
                found += child, *self.descendants(child)
        return found

    @cached_property
    def look(self) -> tuple:
        """What an operator would call the same situation."""
        members = frozenset(
            (_VARYING.sub("#", member), one.state, self.is_cancelled(member))
            for member, one in self.members.items()
        )
        return members, frozenset(self.world.done)

    @cached_property
    def outline(self) -> tuple:
        """The search follows only the first state of each outline."""
        return self.look, self.world.outline(), *map(_outline_of, self.records.values())


def _outline_of(records: Mapping[str, object]) -> frozenset:
    """Returns the beginning of the last record of each kind, without numbers and times."""
    last = {}
    for key, value in records.items():
        if not key.startswith(_BOOKKEEPING):
            text = "" if "revive/" in key else re.sub(r"\d+", "", repr(value))
            last[_VARYING.sub("#", key)] = text[:30]
    return frozenset(last.items())


def copy_of(memory: Memory, clock: ManualClock) -> Memory:
    """Copies a memory on which no worker runs."""
    fresh = Memory(clock)
    substitutes = {
        id(memory.clock): clock,
        id(memory._lock): fresh._lock,
        id(memory._effects): fresh._effects,
        id(memory._ledgers): dict(memory._ledgers),  # for speed: a ledger is immutable
    }
    return copy.deepcopy(memory, substitutes)
