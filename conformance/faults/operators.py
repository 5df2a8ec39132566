"""Operators, who revive failed parents and children while the faults go on."""

from __future__ import annotations

import asyncio
from datetime import timedelta
from itertools import count
from random import Random
from typing import Final

from conformance.faults.faults import Door
from conformance.faults.payouts import Payout
from durable_core import Durable, Failed, Finished, result, revive, start

_LOOK: Final = timedelta(seconds=2)
_HESITATIONS: Final = 0, 0, 0.1, 0.5  # seconds before a revival


class Operators:
    """They start one payout after the other, and revive it until it has finished.

    They never wake a workflow, so a parent that misses its child's end stays stuck.
    """

    def __init__(self, door: Door, seed: int) -> None:
        self.payouts = list[Payout]()
        self.closed = False
        self._door, self._seed, self._numbers = door, seed, count(1)

    async def one(self) -> None:
        """Makes payouts until the shop closes, and sees the last one through."""
        while not self.closed:
            payout = Payout(f"{self._seed}/{next(self._numbers)}")
            self.payouts.append(payout)
            await self._see_through(payout)

    async def _see_through(self, payout: Payout) -> None:
        chance = Random(f"{payout.key}/operator")
        parent, child = payout.parent, payout.child
        await self._door.call(lambda store: start(store, parent, child))
        while not payout.has_finished:
            ended = await self._door.call(lambda store: result(store, parent, str, wait=_LOOK))
            payout.has_finished = isinstance(ended, Finished)
            if isinstance(ended, Failed):
                for workflow in chance.choice([[parent], [child, parent], [parent, child]]):
                    await asyncio.sleep(chance.choice(_HESITATIONS))
                    await self._revive(payout, workflow)

    async def _revive(self, payout: Payout, workflow: str) -> None:
        async def request(store: Durable[object]) -> None:
            payout.revivals += 1  # first, because a call that raises may have taken effect
            await revive(store, workflow)

        await self._door.call(request)
