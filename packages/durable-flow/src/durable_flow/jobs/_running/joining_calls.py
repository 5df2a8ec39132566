"""Decides which calls a run of a job with a `waiting_key` serves."""

from dataclasses import dataclass

from durable_flow.runtime._interface.later_runs import JOINED_READ, calls_in, last_cancelled
from durable_flow.runtime.hooks.note import Notes


@dataclass(frozen=True, slots=True)
class JoiningCalls:
    """Lets calls join a run until its function is first called.

    Attributes:
        was_cancelled: Whether the pass has begun with a cancellation.
    """

    was_cancelled: bool

    async def end(self, notes: Notes) -> None:
        """Records which `delay` calls this run serves: all so far. Later ones get the next run."""
        if JOINED_READ in notes:
            return
        await notes.refresh()
        is_just_cancelled = not self.was_cancelled and last_cancelled(notes) is not None
        if is_just_cancelled and notes.claim.shutdown is not None:
            # The job was cancelled during this pass, so its function must not begin, and no later
            # call may join it. Stop this pass: the next one raises `Cancelled`.
            await notes.claim.shutdown.stop()
        await notes.note(JOINED_READ, calls_in(notes)[-1])
