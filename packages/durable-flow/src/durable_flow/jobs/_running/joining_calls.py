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
        """Records the last call so far as the last to join, unless that is done."""
        if JOINED_READ in notes:
            return
        await notes.refresh()
        is_just_cancelled = not self.was_cancelled and last_cancelled(notes) is not None
        if is_just_cancelled and notes.claim.shutdown is not None:
            # The function must not begin, nor later calls join. The next pass raises `Cancelled`.
            await notes.claim.shutdown.stop()
        await notes.note(JOINED_READ, calls_in(notes)[-1])
