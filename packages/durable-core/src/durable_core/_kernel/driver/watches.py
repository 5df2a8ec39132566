"""`Watches`: serves the wait hook, whose calls look into the store until they find a value.

    await hooks_of(run).waits.call("file", look)

What a look finds is only a cause. It is recorded when rule 3 says that its turn has come.
"""

import asyncio
from contextlib import nullcontext
from datetime import datetime

from durable_core._kernel.calls import Call, Watch
from durable_core._kernel.driver.writer import Writer
from durable_core.backend import _sizes
from durable_core.contract import Wait
from durable_core.errors import Misconfigured, NotParsed
from durable_core.hooks.wait import Found, Pause


class Watches:
    """Remembers the last look of each call in one pass."""

    def __init__(self, writer: Writer) -> None:
        self._journal = writer.journal
        self._writer = writer
        self._records = writer.records
        self._seen: dict[Call, Found | Pause] = {}

    def begin_turn(self) -> None:
        """Has each call look again, since a wakeup need not leave a record."""
        self._seen.clear()

    def needs_look(self, call: Call) -> bool:
        """Returns whether a call has yet to look, or its pause is over."""
        seen = self._seen.get(call)
        if not isinstance(seen, Pause):
            return seen is None
        if seen.record in self._journal.positions:
            return True
        return seen.wait.due is not None and seen.wait.due <= self._records.claim.now()

    async def look(self, call: Call, work: Watch) -> None:
        """Looks once. An exception that may not come again has no record, and ends the pass."""
        await self._writer.prepare()
        if call in self._seen:
            await self._writer.look()
        try:
            seen = await asyncio.create_task(_look(work), context=call.context.copy())
        except (Misconfigured, NotParsed) as refused:
            self._seen.pop(call, None)
            await self._writer.add_raised(call, refused)
            return
        self._writer.take_news()
        self._seen[call] = seen

    def cause_of(self, call: Call) -> str | datetime | None:
        """Returns the record or the time at which a call has found its value, if it has."""
        seen = self._seen.get(call)
        if not isinstance(seen, Found):
            return None
        if isinstance(seen.cause, datetime):
            return min(seen.cause, self._records.claim.now())
        return seen.cause if seen.cause in self._journal.positions else self._journal.known_until

    def wait_of(self, call: Call) -> Wait | None:
        seen = self._seen.get(call)
        return seen.wait if isinstance(seen, Pause) else None

    async def record(self, call: Call, work: Watch) -> None:
        seen = self._seen.pop(call)
        assert isinstance(seen, Found)
        with _sizes.copying() if work.other else nullcontext():
            await self._writer.record(call.key, seen.value)


async def _look(work: Watch) -> Found | Pause:
    return await work.look()
