"""Tells a case that is slow from one that is stuck, so that a busy machine fails none."""

import asyncio
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from datetime import timedelta

TICK = timedelta(milliseconds=100)

# A case that polls a broken store forever makes calls too. So after this many times its patience
# without a milestone, no call counts as progress any more.
_LONGEST = 20


class Progress:
    """Tracks whether one run of a case still makes progress."""

    def __init__(self, patience: timedelta) -> None:
        self.patience = patience
        """How long the case may go without a sign of progress."""
        self.signs = 0
        """How often it has begun a call or checked an answer."""
        self.was_late = False
        """Whether it gave up waiting for an answer."""
        self.lag = timedelta(0)
        """The longest time by which its event loop was late."""
        self.long_waits = list[timedelta]()
        """The limits of the waits that are in flight, and have one of their own."""
        self._milestone = time.monotonic()

    @property
    def allowance(self) -> timedelta:
        """How long the case may now go without progress, so that a wait's own limit ends first."""
        return self.patience + max(self.long_waits, default=timedelta(0))

    @property
    def is_endless(self) -> bool:
        """Whether the case has run so long without a milestone that it seems to poll forever."""
        return time.monotonic() > self._milestone + _LONGEST * self.patience.total_seconds()

    def note(self) -> None:
        """Counts a sign of progress."""
        if not self.is_endless:
            self.signs += 1

    def note_milestone(self) -> None:
        """Counts progress of a kind that an endless polling loop cannot make."""
        self._milestone = time.monotonic()
        self.signs += 1


current: ContextVar[Progress | None] = ContextVar("progress", default=None)


def note_progress() -> None:
    """Tells the running case's timeout that the case is not stuck."""
    if (progress := current.get()) is not None:
        progress.note()


def note_milestone() -> None:
    """Says that the running case has done a part of a finite task, which may take any time."""
    if (progress := current.get()) is not None:
        progress.note_milestone()


@contextmanager
def allowing(duration: timedelta) -> Generator[None]:
    """Keeps the running case from counting as stuck in a block that ends within a duration."""
    progress = current.get()
    waits = list[timedelta]() if progress is None else progress.long_waits
    waits.append(duration)
    note_progress()
    try:
        yield
    finally:
        note_progress()
        waits.remove(duration)


def note_late() -> None:
    """Says that the running case has given up waiting. It is then repeated with more patience."""
    if (progress := current.get()) is not None:
        progress.was_late = True


@asynccontextmanager
async def ticking(
    limit: asyncio.Timeout, duration: timedelta, progress: Progress | None = None
) -> AsyncGenerator[None]:
    """Enters `limit`, and lets it expire after `duration`. Progress restarts it with the allowance.

    Ticks of the event loop are counted, not seconds: a time in which the process does not run, or a
    store works without yielding, is one tick.
    """
    loop = asyncio.get_running_loop()
    tick = min(duration, TICK).total_seconds()
    signs = 0 if progress is None else progress.signs
    left = duration
    timer: asyncio.TimerHandle

    def count() -> None:
        nonlocal signs, left, timer
        left -= TICK
        if progress is not None and progress.signs != signs:
            signs, left = progress.signs, progress.allowance
        if left > timedelta(0):
            timer = loop.call_later(tick, count)
        else:
            limit.reschedule(loop.time())

    async with limit:
        timer = loop.call_later(tick, count)
        try:
            yield
        finally:
            timer.cancel()
