"""Random trees of sagas and branches keep the guarantee under failures, restarts and operators."""

import asyncio
from contextlib import suppress
from itertools import count
from random import Random

import pytest
from saga_shop import Shop
from timed_family import ONCE, ORDER
from timed_world import CACHES, in_virtual_time, seconds

from durable_core import GiveUp, NotAsked, Retry, RetryRefused
from durable_flow.runtime import cancel, revive
from durable_flow.saga import Saga, Undone

SOON = Retry(first=seconds(3), most=seconds(3), attempts=3)
LEAVES = ["step", "step", "step", "sleep", "child", "each", "give up"]
NODES = ["saga", "saga", "caught", "sequence", "gather", "gather", "group", "finally"]


class RandomShop(Shop):
    """An action is named after the sagas around it, as `/1/4/7`, and an undo as `undo /1/4/`."""

    def __init__(self, seed):
        super().__init__()
        self.chance = Random(seed)
        self._numbers = count()
        self.tree = self._grow(self.chance.choice(["saga", "gather", "sequence"]), 3)
        self.events = []
        self.completed = set()

    def _grow(self, kind, depth):
        kinds = NODES + LEAVES[2:] if depth > 1 else LEAVES
        parts = range(2 if kind in NODES else 0)
        return (
            kind,
            next(self._numbers),
            [self._grow(self.chance.choice(kinds), depth - 1) for _ in parts],
        )

    async def do(self, action: str) -> None:
        self.events.append(action)
        await asyncio.sleep(self.chance.choice([0, 0.1, 4]))
        if self.chance.random() < (0.5 if action.startswith("undo") else 0.2):
            raise self.chance.choice([ConnectionError, GiveUp])(action)
        self.events.append(action)
        self.done.append(action)

    async def order(self, run):
        await self._play(run, self.tree, "/")

    async def parcel(self, run):
        await self.step(run, await run.input(str), SOON)

    async def _play(self, run, node, around):
        kind, number, parts = node
        name = f"{around}{number}"
        match kind:
            case "step":
                await self.step(run, name, [ONCE, SOON, SOON, None][number % 4])
            case "sleep":
                await run.sleep(name, seconds(number))
            case "child":
                await run.child(name, f"parcel{name}", name, returns=object)
            case "each":
                await run.each(name, self.do, [name] * 3, retry=SOON, at_once=2)
            case "give up":
                raise GiveUp(name)
            case "sequence":
                for part in parts:
                    await self._play(run, part, around)
            case "gather":
                await asyncio.gather(*(self._play(run, part, around) for part in parts))
            case "group":
                async with asyncio.TaskGroup() as group:
                    for part in parts:
                        group.create_task(self._play(run, part, around))
            case "finally":
                try:
                    await self._play(run, parts[0], around)
                finally:
                    await run.step(name, self._clean_up, name)
            case _:
                with suppress(*[Undone] * (kind == "caught")):
                    await self._saga(run, number, parts, f"{name}/")

    async def _clean_up(self, action: str) -> None:
        self.events.append(action)

    async def _saga(self, run, number, parts, block):
        async with Saga(run) as saga:
            self.undo(saga, f"undo {block}", retry=SOON)
            await self._play(run, ("gather" if number % 2 else "sequence", 0, parts), block)
            if f"undo {block}" not in self.events:  # or this is only a replay
                self.completed.add(block)

    async def operate(self):
        """Restarts the worker, retries and cancels, until the order has ended."""
        await self.start(wait=0)
        for turn in range(60):
            async with self.worker(cache=self.chance.choice(CACHES)):
                await asyncio.sleep(self.chance.choice([0.05, 2, 9, 20]))
                if await self.state() == "finished":
                    return
                if self.chance.random() < turn / 20:
                    with suppress(NotAsked):
                        await cancel(self.store, ORDER)
                else:
                    await self._retry()
                await asyncio.sleep(self.chance.choice([0, 5]))
        pytest.fail("the order does not end")

    async def _retry(self):
        """Not even force may let a block go on after its undo."""
        try:
            await revive(self.store, ORDER)
        except RetryRefused:
            await revive(self.store, ORDER, force=True)


@pytest.mark.parametrize("seed", range(10))
@in_virtual_time
async def test_a_block_completes_or_is_undone_and_nothing_follows_its_undo(seed, caplog):
    shop = RandomShop(seed)
    await shop.operate()
    undoing = set()
    for event in shop.events:
        if event.startswith("undo "):
            undoing.add(event.removeprefix("undo "))
            continue
        assert not event.startswith(tuple(undoing)), shop.tree
        block = event.rpartition("/")[0] + "/"
        assert block in {"/", *shop.completed} or f"undo {block}" in shop.done, shop.tree
    assert not undoing & shop.completed, shop.tree
    for words in "Stopped", "Nondeterministic", "DuplicateStep", "does not reach":
        assert words not in caplog.text, shop.tree
