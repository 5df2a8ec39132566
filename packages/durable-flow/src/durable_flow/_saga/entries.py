"""`Entries`: records that a saga block is open, in case a later pass fails before reaching it.

    settings = load_settings()  # added, and raises
    async with Saga(run) as saga: ...  # has charged

That pass knows nothing of the block, and nor does a worker that gives up a run after its crashes.

Tests: `test_saga_entered.py`.
"""

import asyncio
from collections.abc import Collection
from typing import cast

from durable_core.engines.records import count_numbered
from durable_flow._saga.block import Block
from durable_flow._saga.records import COMPLETED, ENTERED, OpenBlock, noted_open
lazy from durable_flow.runtime.execution._saga_pass import SagaPass


class Entries:
    """Writes the `ENTERED` markers, which record when each saga block opens and ends.

    Attributes:
        earlier: The blocks that earlier passes have left open.
    """

    def __init__(self, active: SagaPass) -> None:
        self._active = active
        self._records = active.records
        noted = noted_open(active.records, ENTERED)
        self.earlier: Collection[OpenBlock] = noted.values()
        # the blocks that the markers list as open, each by its first undo
        self._listed = set(noted)
        self._count = count_numbered(active.records, ENTERED)
        # The blocks that the markers may not be up to date on, and whether each is open.
        self._unchecked: dict[Block, bool] = {}
        # With one writer at a time, parallel blocks share a marker, and the numbers have no gaps.
        self._writing = asyncio.Lock()

    def note(self, block: Block, *, is_open: bool) -> None:
        """Remembers for the next `save` that a block with an undo is open, or has ended."""
        if block.undos and not self._active.is_run_by_tool:
            self._unchecked[block] = is_open

    async def save(self, *, only_ends: bool = False) -> None:
        """Records which blocks have opened or ended since the last marker."""
        if not self._unchecked:
            return
        async with self._writing:
            while changes := self._find_changes(only_ends=only_ends):
                await self._write(changes)

    def _find_changes(self, *, only_ends: bool) -> list[list[str]]:
        changes: list[list[str]] = []
        for block, is_open in list(self._unchecked.items()):
            # Leave the block for a later save: a doomed one may turn out not to be the undone one.
            if is_open and (only_ends or block.is_doomed):
                continue
            first = block.undos[0]
            is_completed = any(COMPLETED + undo in self._records for undo in block.undos)
            if is_completed or block.decision is not None or is_open == (first in self._listed):
                del self._unchecked[block]
            elif is_open:
                entry = OpenBlock(first, block.place, next(iter(block.calls), ""))
                changes.append([first, *entry.as_fields()])
            else:
                changes.append([first])
        return changes

    async def _write(self, changes: list[list[str]]) -> None:
        key = f"{ENTERED}{self._count + 1}"
        await self._records.note(key, changes)
        self._count += 1
        # A task that was cancelled in this write may have left another value under the key.
        for first, *fields in cast("list[list[str]]", self._records[key]):
            if fields:
                self._listed.add(first)
            else:
                self._listed.discard(first)
