"""Saves the progress of a running step, for the step's next attempt.

[RUN-CHECKPOINT] The next attempt of a step reads the step's last stored checkpoint, also after a
    crash. A step's first hundred checkpoints are stored immediately. Then the time between two
    writes grows from a tenth of a second by a fiftieth each time, and an early checkpoint waits for
    the next write or for the end of the attempt. So a step that checkpoints continuously for a year
    has fewer than a thousand records, and a crash loses about a fiftieth of the step's time.
[RUN-CHECKPOINT-TYPE] If `last_checkpoint` cannot parse the checkpoint, its `NotParsed` counts for
    the `retry=` of the step or the job, like an exception of the step function.
"""

import asyncio
from asyncio.tasks import sleep
from contextlib import suppress

from durable_core.errors import Fenced
from durable_flow.runtime import history
from durable_flow.runtime._introspection.futures import retrieve_error
from durable_flow.runtime.hooks.note import Notes

_AT_ONCE = 100
_FIRST_GAP = 0.1  # seconds
_GROWTH = 1.02


class StepCheckpoints:
    """Writes the checkpoints of one attempt of a step. Only for the event loop's thread."""

    def __init__(self, notes: Notes, step: str) -> None:
        self._notes = notes
        self._step = step
        self._loop = asyncio.get_running_loop()
        self._count = history.checkpoint_count(notes, step)
        self._written_at = self._loop.time()
        self._unwritten: list[object] = []  # the checkpoint that waits to be written, if any
        self._writing = asyncio.Lock()
        self._timer: asyncio.TimerHandle | None = None
        self._writes: set[asyncio.Task[None]] = set()
        self.latest: object = None

    def add(self, value: object) -> asyncio.Future[None]:
        """Takes a checkpoint. The future is done once that is stored, or left for later.

            for row in range(110):  # in a step function
                await checkpoint(row)
            await upload()  # takes an hour, and no checkpoint follows

        The last checkpoint comes too soon for a write, so a timer writes the checkpoint.
        Test: `test_a_checkpoint_that_was_too_soon_is_stored_while_the_step_runs`.
        """
        self._unwritten = [value]
        self.latest = value
        too_soon_by = self._written_at + self._gap() - self._loop.time()
        if too_soon_by <= 0:
            return asyncio.shield(self._write_soon())
        if self._timer is None:
            self._timer = self._loop.call_later(too_soon_by, self._write_soon)
        # A task makes the step yield to the event loop, so the timer fires even if it awaits
        # nothing else.
        return self._loop.create_task(sleep(0))

    def _gap(self) -> float:
        return 0.0 if self._count < _AT_ONCE else _FIRST_GAP * _GROWTH ** (self._count - _AT_ONCE)

    def _write_soon(self) -> asyncio.Task[None]:
        self._stop_timer()
        self._written_at = self._loop.time()
        task = self._loop.create_task(self._write())
        self._writes.add(task)
        task.add_done_callback(self._writes.discard)
        # Keep asyncio from logging the error. A step that awaits this write gets the error, and
        # otherwise the next write runs into it.
        task.add_done_callback(retrieve_error)
        return task

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    async def _write(self) -> None:
        async with self._writing:
            if self._unwritten:
                key = history.checkpoint_key(self._step, self._count + 1)
                await self._notes.note(key, self._unwritten.pop())
                self._count += 1

    async def close(self) -> None:
        """Ends the attempt. An unwritten checkpoint is stored, unless the step has a result.

        A worker that shuts down may stop a step before the timer of `add` fires. The next attempt
        still has to read the last checkpoint. Test: `test_a_deploy_loses_no_checkpoint`.
        """
        self._stop_timer()
        if self._step in self._notes:
            self._unwritten.clear()
        with suppress(Fenced):  # the pass's next write detects and reports a lost claim
            await self._write()
