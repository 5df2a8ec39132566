"""Holds under real kills, cancellations, forks and `revive`."""

import asyncio
import os
import signal
import subprocess
import sys
from contextlib import suppress
from datetime import timedelta
from itertools import groupby
from pathlib import Path

import pytest

from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_store
from durable_core import Cancelled, GiveUp, NotAsked
from durable_flow import workflow
from durable_flow.fork import fork
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, cancel, result, revive, start

pytestmark = pytest.mark.slow

SECOND = timedelta(seconds=1)
PATIENCE = 240 * SECOND
ORDERS = 30
LOCKS = 3
KILLED_AT = {"order/4": "read", "order/11": "write", "order/18": "undo"}
FAILING = [f"order/{number}" for number in range(2, ORDERS, 7)]
CANCELLED_INSIDE = ["order/6", "order/18"]
CANCELLED_ANYWHERE = ["order/13", "order/26", "order/28"]


class Orders:
    """Each step leaves a line in a file."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def _is_first(self, event: str) -> bool:
        try:
            (self._folder / event.replace("/", " ")).touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

    def mended(self, order: str) -> Path:
        return self._folder / f"mended {order}".replace("/", " ")

    async def do(self, order: str, lock: int, step: str) -> None:
        if step == "write" and order in FAILING and not self.mended(order).exists():
            step = "failure"
        with (self._folder / "log").open("a") as log:
            log.write(f"{lock} {order} {step}\n")
        if step == "failure":
            raise GiveUp("no stock")
        if KILLED_AT.get(order) == step and self._is_first(f"killed {order}"):
            os.kill(os.getpid(), signal.SIGKILL)

    def lines(self) -> list[tuple[str, ...]]:
        """Returns the first run of each step."""
        log = self._folder / "log"
        lines = log.read_text().splitlines() if log.exists() else []
        return [tuple(line.split()) for line in dict.fromkeys(lines)]

    async def order(self, run: Run, number: int) -> None:
        lock = number % LOCKS
        async with run.hold("stock", Limit(f"item {lock}", at_once=1)):
            try:
                await run.step("read", self.do, run.workflow, lock, "read")
                if run.workflow in CANCELLED_INSIDE:
                    await run.awaiting("never", bool)
                await run.sleep("settle", SECOND / 50)
                await run.step("write", self.do, run.workflow, lock, "write")
                await run.step("book", self.do, run.workflow, lock, "book")
            except Cancelled:
                await run.step("undo", self.do, run.workflow, lock, "undo")
                raise
        await run.step("mail", self.do, run.workflow, lock, "mail")


async def work(place: Place) -> None:
    limited = workflow(name="order", limit=Limit("orders", at_once=8))
    async with place.open() as store:
        await Worker(store).run([limited(Orders(place.at.folder).order)])


async def keep_a_worker(place: Place) -> None:
    while True:
        worker = subprocess.Popen([sys.executable, "-m", __name__, place.words])  # noqa: ASYNC220
        try:
            while worker.poll() is None:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
            assert worker.returncode == -signal.SIGKILL
        finally:
            worker.kill()
            worker.wait()


@on_store("redis")
async def test_two_holders_never_overlap_and_no_slot_is_left(shared_place):
    """RUN-HOLD, RUN-HOLD-WHOLE, RUN-HOLD-CANCEL, RUN-HOLD-ENDS"""
    place = shared_place.leased(SECOND)
    orders = Orders(place.at.folder)

    async def until_it_has_read(order: str) -> None:
        while (order, "read") not in [line[1:] for line in orders.lines()]:  # noqa: ASYNC110
            await asyncio.sleep(0.02)

    async def operate(order: str, number: int) -> None:
        if order in CANCELLED_INSIDE + CANCELLED_ANYWHERE:
            await until_it_has_read(order if order in CANCELLED_INSIDE else "order/5")
            with suppress(NotAsked):  # it has finished
                await cancel(store, order)
        ended = await result(store, order, wait=PATIENCE)
        if order in FAILING:
            orders.mended(order).touch()
            assert await revive(store, order), ended
        elif number % 10 == 0:
            await fork(store, order, f"{order}f", before="write")
            order = f"{order}f"
        await result(store, order, wait=PATIENCE)

    async with place.open() as store, asyncio.timeout(PATIENCE.seconds), asyncio.TaskGroup() as tg:
        for number in range(ORDERS):
            await start(store, f"order/{number}", number)
        workers = [tg.create_task(keep_a_worker(place)) for _ in range(2)]
        await asyncio.gather(*(operate(f"order/{number}", number) for number in range(ORDERS)))
        assert await store.limits() == []
        for worker in workers:
            worker.cancel()

    assert len(list(place.at.folder.glob("killed *"))) == len(KILLED_AT)
    lines = orders.lines()
    mailed = {order for _, order, step in lines if step == "mail"}
    assert mailed >= {*FAILING, "order/0f", "order/4", "order/11"}
    for lock in map(str, range(LOCKS)):
        inside = [line[1:] for line in lines if line[0] == lock and line[2] != "mail"]
        for order, of_order in groupby(inside, key=lambda line: line[0]):
            steps = [step for _, step in of_order]
            assert steps[-1] in ("book", "undo", "failure"), f"{order} is not alone: {inside}"


if __name__ == "__main__":
    asyncio.run(work(Place.told(sys.argv[1])))
