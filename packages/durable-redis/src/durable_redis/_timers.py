"""Times the poll for a wakeup that is due later, so that no worker loses by its distance.

The first poll to arrive after the due time takes a wakeup. Counted from the server's reply, a timer
would make each poll late by its round trip, and the nearest worker would always win. If that one
cannot run the workflow, nobody would.

So a timer says when its poll arrives, and a distant worker sends it earlier. The polls arrive in
this order:

1. those of ordinary workers;
2. those of workers that *give way*, because they have lately left some workflow to the others;
3. that of the worker which has left the very workflow that is due.

A poll after a notification is never delayed.
"""

import math
import random
import time
from collections import deque

# How many seconds past the due time a poll arrives, in each of those places. The first is for a
# distant worker, whose poll must not come early. Within a range, all have the same chance.
_ORDINARY, _GIVING_WAY, _LAST = 0.01, (0.03, 0.08), (0.2, 0.3)
_GIVES_WAY_FOR = 120.0  # seconds: twice the longest time for which a worker postpones a workflow
_TIMED_POLLS = 8
_TICK = 0.1  # seconds to which the due times of the workflows that it has left are rounded
_MOST_TICKS = 1_000  # with more, the past ones are forgotten


class Timers:
    """What one queue's timers have to know of this worker."""

    def __init__(self) -> None:
        self._round_trips: deque[float] = deque(maxlen=_TIMED_POLLS)
        self._gives_way_until = -math.inf
        self._left_until: set[int] = set()  # in ticks of `time.monotonic`

    @property
    def gives_way(self) -> bool:
        """Whether this worker has lately left a workflow to the others."""
        return time.monotonic() < self._gives_way_until

    def give_way(self, seconds: float) -> None:
        """Notes that this worker leaves a workflow to the others, for so many seconds."""
        now = time.monotonic()
        self._gives_way_until = now + _GIVES_WAY_FOR
        if len(self._left_until) > _MOST_TICKS:
            self._left_until = {tick for tick in self._left_until if tick * _TICK > now}
        tick = round((now + seconds) / _TICK)
        self._left_until.update((tick - 1, tick, tick + 1))

    def note_round_trip(self, seconds: float) -> None:
        """Notes how long a poll took."""
        self._round_trips.append(seconds)

    def shift(self, seconds: float) -> float:
        """Returns what to add to the seconds after which, by a reply, a wakeup is due."""
        # The least, because a busy process or server makes some polls slow at any distance.
        round_trip = min(self._round_trips, default=0.0)
        if not self.gives_way:
            return min(_ORDINARY - round_trip, 0.0)
        tick = round((time.monotonic() - round_trip + seconds) / _TICK)
        place = _LAST if tick in self._left_until else _GIVING_WAY
        return random.uniform(*place) - round_trip
