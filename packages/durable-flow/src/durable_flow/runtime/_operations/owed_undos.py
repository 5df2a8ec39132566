"""Refuses a deletion that would drop an undo, such as the refund of an order inside its saga.

[RUN-DELETE-OWED] Without `force`, `delete` raises `ValueError`, and changes nothing, if a saga of
    an unfinished workflow owes an undo: its block is open, or is being undone. The same holds for
    an entity's key whose current request owes one. An interrupted deletion needs no `force`.
"""

from typing import NamedTuple

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.records import History
from durable_core.errors import NotParsed
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._sagas import SIGNS, owed_undos


class Owed(NamedTuple):
    """An undo that a workflow has yet to run. `undo` is empty if its name cannot be read."""

    workflow: str
    undo: str

    def describe(self) -> str:
        """Returns a clause that names the workflow and the undo."""
        if not self.undo:
            return f"the saga of {self.workflow!r} cannot be read, and may owe an undo"
        return f"the saga of {self.workflow!r} owes {self.undo!r}"


async def find_owed[E](store: Durable[E], workflow: str, records: History) -> Owed | None:
    """Returns an undo that deleting a workflow would drop, if there is one."""
    if keys.OUTCOME in records or keys.DELETING in records:
        return None
    if (delegate := kind_of(records).delegate(records)) is not None:
        return await find_owed(store, delegate, await store.checkpointer.load(delegate))
    try:
        undos = owed_undos(records) if any(sign in records for sign in SIGNS) else []
    except NotParsed:
        return Owed(workflow, "")
    return Owed(workflow, undos[-1]) if undos else None


async def refuse_owed[E](store: Durable[E], workflow: str, records: History) -> None:
    """Raises `ValueError` if deleting a workflow would drop an undo."""
    if (owed := await find_owed(store, workflow, records)) is not None:
        raise ValueError(
            f"workflow {workflow!r} is not deleted, because {owed.describe()}: let that workflow "
            "end, cancel it so that it runs its undos, or pass force=True to drop them"
        )
