"""An order with a saga, its services, and a worker that runs it in virtual time."""

import asyncio
import logging
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from timed_family import ORDER, Family
from timed_world import CACHES

from durable_core import Failed, GiveUp, Retry
from durable_flow.runtime import result, start
from durable_flow.saga import Saga

each_cache = pytest.mark.parametrize("cache", CACHES, ids=["replayed", "cached"])


class Shop(Family):
    """The actions in `down` fail, and those in `hopeless` raise `GiveUp`.

    Unless a test defines another order, it charges and then awaits `body(run)` in one saga.
    """

    def __init__(self, body=None, *, down=(), **options):
        super().__init__(body or (lambda run: self.step(run, "ship")), **options)
        self.down = set(down)
        self.hopeless = set()
        self.durations.clear()

    async def do(self, action: str) -> None:
        if action in self.hopeless:
            self.tried[action] += 1
            raise GiveUp(f"cannot {action}", details=51)
        await super().do(action)

    @asynccontextmanager
    async def paid(self, run, item=""):
        async with Saga(run) as saga:
            self.undo(saga, f"refund {item}".strip())
            await self.step(run, f"charge {item}".strip())
            yield saga

    def undo(self, saga, action, **options):
        saga.undo(action, self.do, action, **options)

    async def order(self, run):
        async with Saga(run) as saga:
            self.undo(saga, "refund")
            await self.step(run, "charge")
            await self.body(run)

    async def start(self, wait=30, **options):
        await start(self.store, ORDER, **options)
        return await self.after(wait)

    async def after(self, seconds):
        """Returns the order's result after so many seconds."""
        await asyncio.sleep(seconds)
        return await result(self.store, ORDER)

    async def records(self):
        return await self.store.checkpointer.load(ORDER)

    async def repair(self):
        self.down.clear()
        self.hopeless.clear()
        return await result(self.store, ORDER, wait=timedelta(seconds=150))

    async def run_order(self, **options):
        async with self.worker(**options):
            return await self.start()


def is_undone(ended):
    return isinstance(ended, Failed) and "undone: " in ended.reason and not ended.cancelled


def errors_in(caplog):
    return [one.getMessage() for one in caplog.records if one.levelno == logging.ERROR]


class Checkout(Shop):
    """An order that charges, awaits `above`, finishes with "ship", awaits `below`, and invoices."""

    SHIPPED = ("charge", "ship", "invoice")
    REFUNDED = ("charge", "refund")

    def __init__(self, above=None, below=None, **options):
        super().__init__(**options)
        self.above, self.below = above, below

    @property
    def books(self):
        """What has happened, without the repeats that a provider drops."""
        return tuple(dict.fromkeys(self.done))

    def finish(self, saga, action="ship", **options):
        return saga.finish(action, self.do, action, **options)

    async def order(self, run):
        async with Saga(run) as saga:
            self.undo(saga, "refund")
            await self.step(run, "charge", Retry.forever())
            if self.above:
                await self.above(run)
            await self.dispatch(run, saga)
            if self.below:
                await self.below(run)
            await self.step(run, "invoice", Retry.forever())

    async def dispatch(self, run, saga):
        await self.finish(saga)
