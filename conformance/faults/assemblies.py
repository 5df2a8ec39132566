"""The workload for faults that lose writes: long passes, whose histories have one right order.

An assembly takes its parts from the stock one by one, and then handles its customer's notes.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from conformance.faults.workload import Move
from durable_core import Failed, Finished
from durable_flow.runtime import Run

PARTS: Final = 6
WORK: Final = 0.25  # seconds that a step takes
LAST_NOTE: Final = "that is all"
STAGES: Final = tuple(f"{verb} {part}" for part in range(PARTS) for verb in ("take", "fit"))
"""The keys of the steps before the notes, in their order. Each `take` is transactional."""


@dataclass(slots=True)
class Assembly:
    """What a customer knows of an assembly, and its history at the end of the run.

    `notes` says for each note whether it is safe. One that is not was acknowledged by a server
    that then lost writes.
    """

    workflow: str
    notes: dict[str, bool] = field(default_factory=dict[str, bool])
    is_cancelled: bool = False
    ended: Finished[list[str]] | Failed | None = None
    history: Mapping[str, object] = field(default_factory=dict[str, object])

    @property
    def name(self) -> str:
        """What the ledger calls it."""
        return f"{self.workflow}#1"


def step_for(message: str) -> str:
    """Returns the key of the step that handles the message with this key."""
    return f"handle {message}"


async def assemble(move: Move[object], run: Run[object]) -> list[str]:
    """Returns the notes that it has handled."""
    name = Assembly(run.workflow).name
    for part in range(PARTS):
        await run.transact(f"take {part}", move(name, "stock", f"take {part}", 1), object)
        await run.step(f"fit {part}", asyncio.sleep, WORK, returns=object)
    handled = list[str]()
    after = None
    while LAST_NOTE not in handled:
        for note in await run.receive(f"notes after {len(handled)}", str, after=after):
            handled.append(await run.step(step_for(note.key), _handle, note.value))
            after = note.key
    return handled


async def _handle(note: str) -> str:
    await asyncio.sleep(WORK)
    return note
