"""Commits the last stream entries of a transactional step with its record. [RUN-TELL-KEPT]

    @transactional(sessions)
    def pay(session):
        tell("paid")  # the worker dies just after the commit, and the step never runs again

A limit: on Postgres an entry can be lost if the store's own connections hang at the commit, and the
worker then dies. `run.tell` after the step has no such limit.

Test: `test_a_kill_just_after_the_commit_loses_no_entry`.
"""

import time
from asyncio.tasks import sleep

from durable_core.contract import GuestPublisher, Pass
from durable_flow.runtime._functions.streams import Stream

_PAUSE = 0.01  # seconds
# How often `StepEntries.gather` pauses for a batch that is being sent. A batch that takes longer
# may be waiting for a lock that the step itself holds.
_MOST_PAUSES = 100


class StepEntries:
    """The stream entries that one attempt of a transactional step publishes.

    Args:
        stream: The stream of the pass.
        key: The name of the step.
        blocks: Whether the step runs in a thread, where nothing may suspend.
    """

    def __init__(self, stream: Stream, key: str, *, blocks: bool) -> None:
        self._stream = stream
        self._name = stream.names.get(key, key)
        self._blocks = blocks
        self._taken: list[object] = []

    def withhold(self) -> None:
        """Stops the background publishing of this step's entries, in favor of its transaction."""
        self._stream.withhold(self._name)

    async def publish_in(self, guest: GuestPublisher, connection: object, holder: Pass) -> None:
        """Publishes the entries that `gather` has taken."""
        if self._taken:
            await guest.publish_in(connection, holder, self._name, self._taken, self._stream.keep)

    async def gather(self) -> None:
        """Takes the remaining entries, once the store has the earlier entries.

        If waiting takes too long, the entries stay in the stream, and follow the commit in order.
        """
        self.withhold()
        for _ in range(_MOST_PAUSES):
            if (taken := self._stream.take(self._name)) is not None:
                self._taken = taken
                return
            if self._blocks:
                time.sleep(_PAUSE)  # noqa: ASYNC251 - in the step's own thread
            else:
                await sleep(_PAUSE)

    def end(self, *, has_committed: bool) -> None:
        """Resumes background publishing, with the taken entries if there was no commit."""
        self._stream.release(self._name, [] if has_committed else self._taken)
