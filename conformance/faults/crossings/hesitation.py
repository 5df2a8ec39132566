"""Makes a worker hesitate around its writes to other workflows, as a stalled process does.

A failover does harm only between such a write and the record before or after it. On an idle
machine that is a millisecond, which hardly any failover meets.
"""

import asyncio
import os
import random
import sys
from collections.abc import Awaitable, Callable
from typing import Final

HESITATES: Final = "Hesitates"
"""What a worker tells the driver each time, so that a loss can be aimed at such a moment."""

_WRITES: Final = "arrive", "deliver", "deliver_or_start", "start_if_new", "start_many"
_LONGEST: Final = 0.3  # seconds


def hesitate_in(store: object) -> None:
    """Changes the class of the store, so that the view of each queue hesitates too."""
    for name in _WRITES:
        setattr(type(store), name, _hesitant(getattr(type(store), name)))


def _hesitant(write: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
    async def hesitating(*args: object, **kwargs: object) -> object:
        # not `print`, whose lock a forked child may have inherited
        os.write(sys.stdout.fileno(), f"{HESITATES}\n".encode())
        pause = random.uniform(0, _LONGEST)
        before, after = random.choice([(pause, 0.0), (0.0, pause)])
        await asyncio.sleep(before)
        written = await write(*args, **kwargs)
        await asyncio.sleep(after)
        return written

    return hesitating
