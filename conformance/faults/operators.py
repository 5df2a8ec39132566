"""Operators, who revive and cancel parents and children while the faults go on."""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial
from itertools import count
from random import Random
from typing import Final, cast

from conformance.faults.assemblies import LAST_NOTE, PARTS, WORK, Assembly
from conformance.faults.crossings.raffles import RAFFLE
from conformance.faults.exports import QUEUES, Export
from conformance.faults.payouts import Payout
from conformance.faults.sagas import Purchase
from conformance.faults.scene import Door
from durable_console._service.reading.other_queues import make_due
from durable_console._service.recovery.reuniting import reunite
from durable_console._service.recovery.stuck_parents import PartedParent, search_store
from durable_core import Durable, Failed, Finished, NotAsked, Store
from durable_flow.runtime import cancel, result, revive, start, status

_LOOK: Final = timedelta(seconds=2)
_HESITATIONS: Final = 0, 0, 0.1, 0.5  # seconds before a revival


class Operators:
    """They start one workflow after the other, and stay with it until it ends.

    Only `watch_parents` wakes a parent. Without it, one that misses its child's end stays stuck.
    """

    def __init__(self, door: Door, seed: int) -> None:
        self.payouts = list[Payout]()
        self.purchases = list[Purchase]()
        self.exports = list[Export]()
        self.assemblies = list[Assembly]()
        self.freed = set[str]()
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
            await revive(store, workflow, force=True)

        await self._door.call(request)

    async def buy(self) -> None:
        """Makes purchases until the shop closes, and sees the last one through."""
        while not self.closed:
            purchase = Purchase(f"purchase/{self._seed}/{next(self._numbers)}")
            self.purchases.append(purchase)
            await self._meddle_with(purchase)

    async def _meddle_with(self, purchase: Purchase) -> None:
        """Retries any member at any time, cancels some early, and a failed purchase in the end."""
        workflow = purchase.workflow
        chance = Random(f"{workflow}/operator")
        await self._door.call(lambda store: start(store, workflow))
        if chance.random() < 0.3:
            await asyncio.sleep(chance.uniform(0, 2))
            await self._door.call(partial(_cancel, chance.choice([workflow, *purchase.members])))
        while not purchase.end:
            await asyncio.sleep(chance.uniform(0.1, 0.8))
            match await self._door.call(lambda store: result(store, workflow)):
                case Finished():
                    purchase.end = "shipped"
                case Failed(cancelled=True):
                    purchase.end = "cancelled"
                case Failed() if chance.random() < 0.3:
                    await self._door.call(partial(_cancel, workflow))
                case _:
                    await self._door.call(partial(_retry, chance.choice(purchase.members)))

    async def export(self) -> None:
        """Enqueues jobs until the shop closes, and sees the last one through."""
        while not self.closed:
            workflow = f"export/{self._seed}/{next(self._numbers)}"
            chance = Random(f"{workflow}/operator")
            export = Export(workflow, chance.choice(QUEUES))
            self.exports.append(export)
            await self._wait_for(export, chance)

    async def _wait_for(self, export: Export, chance: Random) -> None:
        """Wakes some of the jobs early, but only once: a snooze that loses its timer is stuck."""
        workflow = export.workflow
        arguments = {"workflow": workflow}
        await self._door.call(lambda store: start(store, workflow, arguments, queue=export.queue))
        if chance.random() < 0.3:
            await asyncio.sleep(chance.uniform(0, 0.5))
            await self._door.call(partial(_wake, workflow))
        while export.ended is None:
            export.ended = await self._door.call(lambda store: result(store, workflow, wait=_LOOK))

    async def assemble(self) -> None:
        """Orders assemblies until the shop closes, and sees the last one through."""
        while not self.closed:
            assembly = Assembly(f"assembly/{self._seed}/{next(self._numbers)}")
            self.assemblies.append(assembly)
            await self._write_to(assembly)

    async def _write_to(self, assembly: Assembly) -> None:
        """Does not repeat a note that may be lost, so the next one can get its key."""
        workflow = assembly.workflow
        chance = Random(f"{workflow}/operator")
        await self._door.call(lambda store: start(store, workflow))
        await asyncio.sleep(chance.uniform(0.5, 1) * PARTS * WORK)
        for number in range(chance.randint(0, 6)):
            note = f"note {number}"
            _, assembly.notes[note] = await self._door.risk(partial(_send, workflow, note))
            await asyncio.sleep(chance.uniform(0.5, 1.5) * WORK)
        assembly.is_cancelled = chance.random() < 0.2
        if assembly.is_cancelled:
            await self._door.call(partial(_cancel, workflow))
        else:
            await self._door.call(partial(_send, workflow, LAST_NOTE))
            assembly.notes[LAST_NOTE] = True
        while assembly.ended is None:
            assembly.ended = await self._door.call(
                lambda store: result(store, workflow, list[str], wait=_LOOK)
            )

    async def watch_parents(
        self, set_back: Collection[str], while_running: Sequence[asyncio.Task[None]]
    ) -> None:
        """Frees the parents whose child's start or report was lost."""
        while not all(task.done() for task in while_running):
            await asyncio.sleep(_LOOK.total_seconds())
            self.freed.update(await self._door.call(partial(free_parted_parents, set_back)))


async def free_parted_parents(set_back: Collection[str], durable: Durable[object]) -> list[str]:
    """Does what `durable wake --start-children` does, for those that `durable doctor` names.

    It leaves a parent stuck that has no excuse.
    """
    store = cast("Store", durable)  # each of the places has a catalog
    search = await search_store(store)
    parted = [
        one for one in search.found if isinstance(one, PartedParent) and _is_excused(one, set_back)
    ]
    for parent, children in parted:
        if listed := await status(store, parent):
            await reunite(store, listed, children, starts_unknown=True)
            await make_due(store, listed)
    return [one.parent for one in parted]


def _is_excused(parted: PartedParent, set_back: Collection[str]) -> bool:
    """A loss must have set back the parent or the child. Not even that may part a raffle."""
    family = [parted.parent, *(one.child for one in parted.children)]
    return not parted.parent.startswith(f"{RAFFLE}/") and any(one in set_back for one in family)


async def _send(workflow: str, note: str, store: Durable[object]) -> None:
    await store.deliver(workflow, note, once=note)


async def _wake(workflow: str, store: Durable[object]) -> None:
    with suppress(NotAsked):  # it has ended
        await store.deliver(workflow, None, asked=True)


async def _cancel(workflow: str, store: Durable[object]) -> None:
    with suppress(NotAsked):  # it has finished, or was not started
        await cancel(store, workflow)


async def _retry(workflow: str, store: Durable[object]) -> None:
    await revive(store, workflow, force=True)
