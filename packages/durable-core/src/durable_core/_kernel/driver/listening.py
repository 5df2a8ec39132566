"""`Listening`: brings a pass the news for its waits, for as long as it cannot suspend.

    await asyncio.gather(run.step("pack", pack), run.awaiting("paid", bool))

No store announces the payment. So the worker's `Watch` has its passes poll, in turns and at a
bounded cost. A poll runs beside the driver, and one that fails changes nothing.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from contextvars import copy_context

from durable_core import keys
from durable_core._kernel import calls
from durable_core._kernel.driver.steps import Steps
from durable_core._kernel.driver.writer import Writer
from durable_core._records.watch import Watch, shared_watch
from durable_core.errors import Fenced

_POLL = 0.5  # seconds
_TIMES = (calls.Sleep, calls.Timer)


class Listening:
    """Implements `Watched`."""

    def __init__(self, writer: Writer) -> None:
        self._records = writer.records
        self._writer = writer
        self._context = copy_context()
        self._waits: list[calls.Call] = []
        self._watch: Watch | None = None
        self._poll: asyncio.Task[None] | None = None
        self.is_cancellable = False

    def listen(self, steps: Steps) -> None:
        """Listens for what may end the idle calls, and for a request that would stop a step."""
        at_work = self._writer.activities.keys
        idle = [call for call in self._writer.calls if call.key not in at_work]
        self._waits = [call for call in idle if type(call.work) not in _TIMES]
        is_cancelled = keys.CANCEL in self._records  # then an operator may give any step up
        self.is_cancellable = bool(steps.attempts if is_cancelled else steps.cancellable)
        if self.is_listening:
            checkpointer = self._records.checkpointer
            self._watch = self._watch or shared_watch.get()
            if self._watch is None or self._watch.checkpointer is not checkpointer:
                self._watch = Watch(checkpointer)
            self._watch.add(self, min(_POLL, self._records.claim.alive.total_seconds() / 20))

    async def stop(self) -> None:
        """Leaves the watch, and ends the poll that is in flight."""
        self._waits = []
        self.is_cancellable = False
        watch, self._watch = self._watch, None
        if watch is None:
            return
        watch.remove(self)
        tasks = [] if watch is shared_watch.get() else watch.close()
        if self._poll is not None and self._poll.cancel():
            tasks.append(self._poll)
        if tasks:
            await asyncio.wait(tasks)

    @property
    def is_waiting(self) -> bool:
        return bool(self._waits)

    @property
    def is_listening(self) -> bool:
        return bool(self._waits) or self.is_cancellable

    @property
    def must_poll(self) -> bool:
        is_cancelled = keys.CANCEL in self._records
        return self.is_cancellable if is_cancelled else self._records.is_overdue

    def signs(self) -> Iterator[tuple[str, str]]:
        """These are guesses: a child that fails has no outcome, and an inbox may skip numbers."""
        workflow = self._records.workflow
        if keys.CANCEL not in self._records:
            yield workflow, keys.CANCEL
        for call in self._waits:
            match call.work:
                case calls.Child(start):
                    yield start.workflow, keys.OUTCOME
                case calls.Watch(other=other) if other:
                    yield other, keys.OUTCOME
                case work:
                    yield workflow, self._records.next_entry
                    if isinstance(work, calls.Signal):
                        yield workflow, call.key

    def poll_soon(self) -> None:
        if self.is_listening and (self._poll is None or self._poll.done()):
            self._poll = asyncio.Task(self._look(), context=self._context)

    async def _look(self) -> None:
        with suppress(Exception, Fenced):  # the heartbeat or the next write meets it too
            await self._writer.look()
        self._writer.activities.news.set()
