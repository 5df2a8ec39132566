"""Wakes one idle worker of a queue for a commit, however many there are.

Each queue has a channel, and a notification goes to its listeners in turn. One that does not wait
for work passes it on. If the one that got it hangs or dies, the others find the commit by polling.
So that this costs little more for many than for one, each further listener polls less often.
"""

import asyncio
import os
import zlib
from collections.abc import Callable, Iterable
from functools import partial

from durable_sqlite._channel import Channel
from durable_sqlite._notifications import POLL

# Seconds. A commit of `joined` sends no notification, and may go unnoticed for so long while the
# first listeners are busy.
_LONGEST_POLL = 0.2
_REVIEW = 1.0  # seconds between two runs of `_review`


class IdleWorkers:
    """The channels of one store for wakeups.

    `is_waiting` says whether a call waits for a queue, and `wake` makes those of a queue poll, or
    all with `None`. `poll` is the number of seconds between two checks of the file.

    Clauses: [SCH-NEXT-WAIT]
    """

    def __init__(
        self, path: str, is_waiting: Callable[[str], bool], wake: Callable[[str | None], None]
    ) -> None:
        self._path, self._is_waiting, self._wake = path, is_waiting, wake
        self._everybody = Channel(path, "wakeups")  # `nudge` notifies this channel
        self._channels: dict[str, Channel] = {}
        # For each queue that this store listens to: whether a call has waited since the last
        # `_review`.
        self._has_waited: dict[str, bool] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._review_timer: asyncio.TimerHandle | None = None
        self.poll: float = POLL

    def __repr__(self) -> str:
        return f"<IdleWorkers of {self._path!r}, listening to {list(self._has_waited)}>"

    def notify(self, queues: Iterable[str]) -> None:
        """Wakes one worker of each queue. It is thread-safe."""
        for queue in queues:
            self._channel(queue).notify_one()

    def notify_each(self, queue: str) -> None:
        """Wakes all other workers of a queue. It is thread-safe. [AFF-FIRST]"""
        self._channel(queue).notify()

    def notify_all(self) -> None:
        """Wakes the workers of all other stores."""
        self._everybody.notify()

    def listen(self, loop: asyncio.AbstractEventLoop, queue: str) -> None:
        """Listens to a queue, until no call has waited for it for a while."""
        if loop is not self._loop:
            self._stop_listening()
            self._loop = loop
            self._everybody.listen(loop, partial(self._wake, None))
            self._review_timer = loop.call_later(_REVIEW, self._review, loop)
        if queue not in self._has_waited:
            self._channel(queue).listen(loop, partial(self._notified, queue))
        self._has_waited[queue] = True

    def close(self) -> None:
        """Closes all sockets."""
        self._stop_listening()
        for channel in (self._everybody, *self._channels.values()):
            channel.close()

    def _channel(self, queue: str) -> Channel:
        topic = f"queue/{zlib.crc32(os.fsencode(queue)):08x}"
        found = self._channels.get(queue)
        return found or self._channels.setdefault(queue, Channel(self._path, topic))

    def _notified(self, queue: str) -> None:
        if self._is_waiting(queue):
            self._wake(queue)
        else:
            self._channels[queue].pass_on()

    def _review(self, loop: asyncio.AbstractEventLoop) -> None:
        """Leaves the queues that nobody here waits for, and sets `poll`."""
        for queue, has_waited in list(self._has_waited.items()):
            if has_waited or self._is_waiting(queue):
                self._has_waited[queue] = False
            else:
                del self._has_waited[queue]
                self._channels[queue].close()
        if not self._has_waited:
            return self._stop_listening()
        ahead = min(self._channels[queue].listeners_ahead() for queue in self._has_waited)
        self.poll = min(POLL * (ahead + 1) ** 2, _LONGEST_POLL)
        self._review_timer = loop.call_later(_REVIEW, self._review, loop)

    def _stop_listening(self) -> None:
        if self._review_timer is not None:
            self._review_timer.cancel()
        self._everybody.stop_listening()
        for queue in self._has_waited:
            self._channels[queue].close()
        self._has_waited.clear()
        self._loop, self._review_timer, self.poll = None, None, POLL
