"""The guide's orders keep their books under a cancellation and a lost worker, at any two places.

A *place* lies before each write of a worker, and on both sides of each effect. Time is virtual, and
a worker that has crashed no longer reaches the store.
"""

import asyncio
import inspect
import logging
from contextlib import suppress
from datetime import timedelta
from functools import cache

import pytest

from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, NotAsked, Retry
from durable_flow import Saga, workflow
from durable_flow.runtime import Worker
from examples.tests.pages import Page

BOOKS = ["charge", "ship", "send_invoice"]
UNDOS = ("release", "refund")
WRITES = ("record", "pause", "finish", "fail")
# Seconds at each place. A worker looks for a cancellation every three.
QUICK, SLOW = 0.01, 4.0


def with_invoiced_order(page):
    """Adds a short order with a step below its `finish`."""

    @workflow(retry=Retry.forever())
    async def invoiced_order(run) -> str:
        key = run.idempotency_key
        async with Saga(run) as saga:
            saga.undo("refund", page["refund"], key("charge"))
            await run.step("charge", page["charge"], key("charge"))
            await saga.finish("ship", page["ship"], key("ship"))
            await run.step("invoice", page["send_invoice"], key("invoice"))
        return "shipped"

    page["invoiced_order"] = invoiced_order
    return page


@cache
def calls_of(kind):
    return [name for name, _ in inspect.getmembers(kind, inspect.iscoroutinefunction)]


class Order:
    """One run, whose worker is lost at the place with the number `lost_at`.

    Attributes:
        places: The name of each place so far, and a moment while the worker was there.
        ledger: What stands under each key. None is carried out twice, even after its undo.
    """

    def __init__(self, page, pace, loss, lost_at):
        self._flow = page["invoiced_order"]
        self._pace, self._loss, self._lost_at = pace, loss, lost_at
        self._is_dead = False
        self.places, self.ledger = [], {}
        page.update({action: self._provider(action) for action in (*BOOKS, *UNDOS)})

    async def _pass(self, place):
        number = len(self.places)
        self.places.append((place, asyncio.get_running_loop().time() - self._began + QUICK / 2))
        await asyncio.sleep(self._pace)
        if number == self._lost_at:
            self._is_dead = self._loss == "crash"
            self._worker.cancel()
            await asyncio.sleep(QUICK)

    def _provider(self, action):
        async def call(key: str) -> None:
            await self._pass(f"before {action}")
            if action not in UNDOS:
                self.ledger.setdefault(key, action)
            elif key in self.ledger:
                self.ledger[key] = None
            await self._pass(f"after {action}")

        return call

    def _mortal(self, name, method):
        async def call(*args, **options):
            if name in WRITES and not self._is_dead:
                await self._pass(name)
            if self._is_dead:
                raise ConnectionError("the worker is dead")
            return await method(*args, **options)

        return call

    async def _work(self, memory):
        store = MemoryDurable(memory=memory)
        for part in store, store.checkpointer, store.scheduler:
            for name in calls_of(type(part)):
                setattr(part, name, self._mortal(name, getattr(part, name)))
        self._is_dead = False
        self._worker = asyncio.create_task(Worker(store, grace=timedelta(0)).settle([self._flow]))
        await asyncio.wait([self._worker])
        if not self._worker.cancelled():
            assert self._worker.exception() is None or self._is_dead

    async def _cancel(self, store, after):
        await (asyncio.Future() if after is None else asyncio.sleep(after))
        with suppress(NotAsked):
            await self._flow.cancel(store, 1)

    async def play(self, cancel=None, deadline=None):
        """Returns the result. Both arguments are seconds since the start."""
        store = MemoryDurable(clock=VirtualClock())
        self._began = asyncio.get_running_loop().time()
        await self._flow.start(store, 1, deadline=deadline and timedelta(seconds=deadline))
        operator = asyncio.create_task(self._cancel(store, cancel))
        for _ in range(10):
            await self._work(store.memory)
            if ended := await self._flow.result(store, 1):
                break
            await asyncio.sleep(61)
        operator.cancel()
        return ended


@pytest.mark.slow
@pytest.mark.parametrize(
    ("event", "loss", "pace"),
    [
        ("cancel", "crash", SLOW),
        ("cancel", "stop", QUICK),
        ("deadline", "crash", QUICK),
        ("deadline", "stop", SLOW),
    ],
)
def test_the_books_are_right_under_each_pair(event, loss, pace, caplog):
    caplog.set_level(logging.CRITICAL)
    page, endings = with_invoiced_order(Page("sagas").add_file("former_sagas.py")), []

    def check(moment=None, lost_at=None):
        order = Order(page, pace, loss, lost_at)
        with virtual_time(0) as runner:
            ended = runner.run(order.play(**{event: moment}))
        case = f"{event} at {moment}, {loss} at number {lost_at} of {order.places}: {ended}"
        is_shipped = ended == Finished("shipped")
        assert isinstance(ended, Finished) or (ended and ended.cancelled), case
        assert list(filter(None, order.ledger.values())) == BOOKS * is_shipped, case
        assert is_shipped or moment, case
        if is_shipped and moment and pace == SLOW:
            assert moment > dict(order.places)["after charge"], case
        endings.append(is_shipped)
        return [at for _, at in order.places]

    for first, moment in enumerate(check()):
        for later in range(first, len(check(moment))):
            check(moment, lost_at=later)
        for later_moment in check(lost_at=first)[first + 1 :]:
            check(later_moment, lost_at=first)
    assert set(endings) == {False, True}
    assert len(endings) > 100
