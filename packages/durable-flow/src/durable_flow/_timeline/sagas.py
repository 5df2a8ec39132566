"""How sagas are stored.

A block that completes leaves one marker, unless the workflow returns without a further call.
The undone blocks of a workflow are numbered from 1. Each leaves these records, in this order:

| name | meaning |
| --- | --- |
| `durable:undoing 1` | the `Decision`: no call of the block goes on |
| `durable:stopping 1` | the block's children have ended; left out if it has none |
| `undo: refund` | one undo has succeeded |
| `durable:undone 1` | each undo has succeeded or was given up |
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import cast

from durable_core import keys
from durable_core._flow import STOPPING as STOPPING
from durable_core._flow import given_up
from durable_core.history import History, last_attempt

COMPLETED = "life:saga:"  # followed by the step of the block's first undo
UNDO = "undo: "
UNDOING = "durable:undoing "
UNDONE = "durable:undone "


@dataclass(frozen=True)
class Decision:
    """The record that a block is undone, and all that a replay needs to undo it in the same way.

    Attributes:
        place: The branch and the number there, of the block and of each block around it.
        depth: The number of blocks around it.
        calls: The first calls inside, each with the depth of its innermost block. A replay knows
            the block by any of these, or by any undo.
        undos: The names of the undos' steps, in the order of their declaration.
        adopted: Those of `undos` that inner blocks have declared, before a bug ended them.
        stopped: The calls that have raised `Stopped`.
        cancelled: The calls that have raised `Cancelled`.
        children: The calls that have started a child, or may have.
        follows_cancelled: Whether the workflow had got `Cancelled` by then.
        at: When that was, in ISO format.
    """

    number: int
    reason: str
    place: str
    depth: int
    calls: dict[str, int]
    undos: list[str]
    adopted: list[str]
    stopped: list[str]
    cancelled: list[str]
    children: list[str]
    follows_cancelled: bool
    at: str

    @property
    def own_undos(self) -> set[str]:
        """The undos that the block itself has declared."""
        return set(self.undos).difference(self.adopted)

    @property
    def is_empty(self) -> bool:
        """Whether the block has failed before any call or undo of its own."""
        return not (self.calls or self.undos or self.stopped or self.cancelled or self.children)

    @property
    def message(self) -> str:
        """The reason of the block's `Undone`."""
        return f"undone: {self.reason}"

    def open_call(self, records: History) -> str:
        """Returns the call that the saga has come to, or `""` if none is left."""
        owed = self.owed(records)
        stopping = f"{STOPPING}{self.number}"
        if owed and self.children and stopping not in records and stopping not in given_up(records):
            return stopping
        failing = (undo for undo in owed if last_attempt(records, undo))
        return next(failing, owed[0] if owed else "")

    def describe(self, records: History) -> str:
        """Returns a sentence for `durable show` and the console."""
        if self.has_ended(records) or keys.OUTCOME in records:
            skipped = ", ".join(repr(undo) for undo in self.undos if undo not in records)
            return f"Its saga was undone{f', without {skipped}' * bool(skipped)}: {self.reason}"
        call = self.open_call(records)
        awaited = "the end of its children" if call.startswith(STOPPING) else repr(call)
        return (
            f"Its saga is being undone ({self.reason}){f', and waits for {awaited}' * bool(call)}"
        )

    def has_ended(self, records: History) -> bool:
        """Returns whether nothing is left to do for the block."""
        return f"{UNDONE}{self.number}" in records

    def owed(self, records: History) -> list[str]:
        """Returns the undos that have neither succeeded nor been given up, the next one first."""
        if self.has_ended(records):
            return []
        waived = set(given_up(records))
        return [undo for undo in reversed(self.undos) if undo not in records and undo not in waived]


def read_decision(record: object) -> Decision:
    """Reads a record. It ignores the fields that a later release may add."""
    stored = cast("Mapping[str, object]", record)  # the fields, as the saga wrote them
    return Decision(*(stored[field.name] for field in fields(Decision)))  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]


def decisions_in(records: History) -> list[Decision]:
    """Returns the decisions of a workflow, the oldest first."""
    found = (records[key] for key in records if key.startswith(UNDOING))
    return [read_decision(record) for record in found if _is_decision(record)]


def _is_decision(record: object) -> bool:
    """A step may have such a name, and a client may lack the codec."""
    return isinstance(record, Mapping) and all(field.name in record for field in fields(Decision))


def dropped_in(records: History) -> set[str]:
    """Returns the undos that were given up."""
    undos = {undo for one in decisions_in(records) for undo in one.undos if undo not in records}
    return undos.intersection(given_up(records)) if undos else undos


def bookkeeping_in(records: History) -> set[str]:
    """Returns the keys that `Decision.describe` stands for."""
    return {
        f"{prefix}{one.number}" for one in decisions_in(records) for prefix in (UNDOING, UNDONE)
    }
