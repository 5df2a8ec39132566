"""Has the steps after a crash end in the order that they had without it.

    done, _ = await asyncio.wait([slow, quick], return_when=FIRST_COMPLETED)

After a crash no step function runs, and each result is there immediately. If "slow" won then, the
workflow would rightly end in another way. So a result waits for the endings that have preceded it.
"""

import asyncio
from asyncio.tasks import sleep
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress

_TURNS = 100  # of the event loop, in which a pass records a result and delivers it
_SLACK = 0.05  # seconds
_TIMER = "durable:timer "  # begins the name of a timer of asyncio


class EndingOrder:
    """The names of the calls and timers in one run, in the order in which they first ended."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self._has_ended = defaultdict[str, asyncio.Event](asyncio.Event)

    def add(self, name: str) -> None:
        """Notes an ending, unless this is its replay."""
        if not self._has_ended[name].is_set():
            self._has_ended[name].set()
            self.names.append(name)

    def before(self, step: str, count: int, *, is_last_attempt: bool) -> Sequence[str]:
        """Returns the endings before that of an attempt, which was over at `count` of them."""
        if is_last_attempt and step in self.names[count:]:
            count = self.names.index(step, count)
        return [name for name in self.names[:count] if name != step]

    def parts_at_timer(self, other: "EndingOrder") -> bool:
        """Returns whether two runs first differ in which of two timers has fired.

        A short timer takes real time, and starts over after a crash, so either may rightly win.
        """
        pairs = zip(self.names, other.names, strict=False)
        first = next((pair for pair in pairs if pair[0] != pair[1]), None)
        return first is not None and all(name.startswith(_TIMER) for name in first)

    async def wait_for(self, names: Sequence[str], patience: float) -> None:
        """Waits for some endings, until nothing has ended for so many seconds.

        They never come if the workflow takes another path, which the crash test then reports.
        """
        for name in reversed(names):
            while not self._has_ended[name].is_set():
                if not await self._makes_progress(self._has_ended[name], patience):
                    return

    async def _makes_progress(self, awaited: asyncio.Event, patience: float) -> bool:
        count = len(self.names)
        with suppress(TimeoutError):
            async with asyncio.timeout(patience + _SLACK):
                await awaited.wait()
        for _ in range(_TURNS):  # on a busy machine, the time may pass in one turn
            if len(self.names) > count:
                return True
            await sleep(0)
        return False
