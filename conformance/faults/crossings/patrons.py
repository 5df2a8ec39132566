"""Patrons, who keep entities, parents, jobs and schedules busy while the faults go on."""

import asyncio
from collections.abc import Coroutine, Sequence
from datetime import datetime, timedelta
from functools import partial
from itertools import count
from typing import Final, cast

from conformance.faults.crossings.audit import Survey
from conformance.faults.crossings.bulletins import BULLETIN, EVERY, bulletin_at, times_of_backfill
from conformance.faults.crossings.couriers import COURIER, HANDLER, complaint_in
from conformance.faults.crossings.gifts import JAR, WALLET, Gifts
from conformance.faults.crossings.raffles import RAFFLE
from conformance.faults.crossings.rest import listed_at_rest
from conformance.faults.scene import Door
from durable_core import Durable, Store
from durable_flow.runtime import result, start
from durable_flow.schedule import backfill, pause, schedule, schedules

_AT_ONCE: Final = 3  # patrons of each kind, and wallets of one jar
_GIFTS: Final = 3  # of a wallet, so that no state grows with the length of the run
_LOOK: Final = timedelta(seconds=2)


class Patrons:
    """They ask for one thing after the other until the shop closes, and see the last one through.

    `promised` has the ids of the workflows that must exist: the store has acknowledged what starts
    them, or a schedule has named them as its last run.
    """

    def __init__(self, door: Door, url: str) -> None:
        self.promised = set[str]()
        self.closed = False
        self._door = door
        self._gifts = Gifts(url)
        self._numbers = count(1)
        self._schedules = list[int]()

    def visits(self) -> list[Coroutine[object, object, None]]:
        """Returns what each patron does."""
        raffles = [self._start_each(RAFFLE) for _ in range(_AT_ONCE)]
        couriers = [self._start_each(COURIER) for _ in range(_AT_ONCE)]
        bulletins = [self._publish(key) for key in range(_AT_ONCE)]
        return [self._fill_jars(), *raffles, *couriers, *bulletins]

    async def survey(self, patience: float) -> Survey:
        """Lets the work come to rest, and reads all that the audit compares."""
        for key in self._schedules:
            await self._door.call(partial(_pause, key))
        survey = Survey(self.promised)
        for workflow in await listed_at_rest(self._door, patience):
            await self._door.call(partial(self._read, survey, workflow))
        return survey

    async def _read(self, survey: Survey, workflow: str, store: Durable[object]) -> None:
        match workflow.split("/"):
            case [name, key] if name == WALLET:
                survey.wallets[workflow] = await self._gifts.wallet.state(store, key)
            case [name, key] if name == JAR:
                survey.jars[workflow] = await self._gifts.jar.state(store, key)
            case [name, *_] if name == HANDLER:
                survey.handlers[workflow] = complaint_in(await store.checkpointer.load(workflow))
                survey.ends[workflow] = await result(store, workflow)
            case _:
                survey.ends[workflow] = await result(store, workflow)

    async def _fill_jars(self) -> None:
        while not self.closed:
            jar = str(next(self._numbers))
            await asyncio.gather(*(self._give(f"{jar}-{one}", jar) for one in range(_AT_ONCE)))

    async def _give(self, key: str, jar: str) -> None:
        wallet = self._gifts.wallet

        async def send(once: int, store: Durable[object]) -> None:
            await wallet.send(store, key, jar, once=once)

        for once in range(_GIFTS):
            await self._door.call(partial(send, once))
            self.promised.add(wallet.id(key, once))
        await self._wait_for(wallet.id(key, _GIFTS - 1))

    async def _start_each(self, name: str) -> None:
        while not self.closed:
            await self._see_through(f"{name}/{next(self._numbers)}")

    async def _see_through(self, workflow: str) -> None:
        await self._door.call(lambda store: start(store, workflow, {}))
        self.promised.add(workflow)
        await self._wait_for(workflow)

    async def _publish(self, key: int) -> None:
        """The schedule may skip the runs that an outage or a clock's jump has made late."""
        await self._door.call(lambda store: schedule(store, BULLETIN, key=key, every=EVERY))
        self._schedules.append(key)
        while not self.closed:
            await self._backfill(key, times_of_backfill(next(self._numbers)))
            self.promised.update(await self._door.call(_last_runs))

    async def _backfill(self, key: int, times: Sequence[datetime]) -> None:
        first, *_, last = times
        await self._door.call(lambda store: backfill(store, BULLETIN, first, last, key=key))
        self.promised.update(bulletin_at(key, due) for due in times)
        await self._wait_for(bulletin_at(key, last))

    async def _wait_for(self, workflow: str) -> None:
        while await self._door.call(lambda store: result(store, workflow, wait=_LOOK)) is None:
            pass


async def _pause(key: int, store: Durable[object]) -> None:
    await pause(store, BULLETIN, key=key)


async def _last_runs(store: Durable[object]) -> list[str]:
    scheduled = await schedules(cast("Store", store))  # each of the places has a catalog
    return [one.last_run for one in scheduled if one.last_run]
