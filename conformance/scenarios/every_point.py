"""Workers that meet a fault before each callback of their event loop.

Run as `python -m conformance.scenarios.every_point PLACE FAULT`.

Each point has its own process, workflow and queue. The program prints how many points it tried.
"""

import asyncio
import os
import signal
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import timedelta

from conformance.scenarios.place import Place
from durable_flow.runtime import Run, Worker, start


class Order:
    """A workflow with steps, branches, transactions, a clock, a sleep, an answer and a message."""

    def __init__(self, place: Place, point: int) -> None:
        self.place = replace(place, at=replace(place.at, queue=f"q{point}"))
        self.workflow = f"order/{point}"
        self.ran: list[str] = []
        self.struck = place.at.folder / f"struck {point}"  # written when the fault happens

    async def _effect(self, key: str) -> str:
        self.ran.append(key)
        await asyncio.sleep(0)
        return key

    async def body(self, run: Run[object]) -> list[str]:
        reserve = self.place.effects.add(self.workflow, 1)
        found = [await run.input(str), await run.step("quoted", self._effect, "quoted")]
        await run.transact("reserved", reserve, int)
        async with asyncio.TaskGroup() as group:
            branches = [
                group.create_task(run.step(key, self._effect, key)) for key in ("left", "right")
            ]
        found += [branch.result() for branch in branches]
        await run.now("noted")
        await run.sleep("nap", timedelta(microseconds=1))
        found.append(await run.awaiting("answer", str))
        (entry,) = await run.receive("read", str, after=None)
        await run.transact("reserved again", reserve, int)
        await run.step("sent", self._effect, "sent", failures=(ValueError,))
        return [*found, entry.value]

    def kill(self) -> None:
        """Notes the steps that have run, and kills this process."""
        self.struck.write_text(" ".join(self.ran))
        os.kill(os.getpid(), signal.SIGKILL)

    def delete(self) -> None:
        """Deletes the workflow while the worker's event loop stands still.

        Notes how many records and effects it had.
        """

        async def delete(place: Place) -> str:
            async with place.open() as durable:
                return (
                    f"{await durable.delete(self.workflow)} "
                    f"{await place.effects.applied(self.workflow)}"
                )

        with ThreadPoolExecutor() as thread:
            self.struck.write_text(
                thread.submit(asyncio.run, delete(Place.told(self.place.words))).result()
            )


def strike_at(point: int, fault: Callable[[], None]) -> Callable[[], None]:
    """Calls `fault` before the event loop's callback of that number.

    Returns a function that calls it off.
    """
    left, original = point, asyncio.Handle._run

    def call_off() -> None:
        asyncio.Handle._run = original  # type: ignore[method-assign]

    def run(self: asyncio.Handle) -> None:
        nonlocal left
        left -= 1
        if left < 0:
            call_off()
            fault()
        original(self)

    asyncio.Handle._run = run  # type: ignore[method-assign]
    return call_off


async def work(order: Order, point: int, fault: str) -> None:
    """Starts the workflow, and works until nothing is due."""
    async with order.place.open() as durable:
        await start(durable, order.workflow, "piano")
        await durable.arrive(order.workflow, "answer", "yes")
        await durable.deliver(order.workflow, "hello")
        call_off = strike_at(point, order.kill if fault == "kill" else order.delete)
        await Worker(durable).settle({"order": order.body})
        call_off()


def everywhere(place: Place, fault: str) -> int:
    """Tries one point after the other.

    The number of callbacks varies, so it ends when three workers in a row met no fault.
    """
    point = missed = 0
    while missed < 3:
        order = Order(place, point)
        if not (pid := os.fork()):
            try:
                asyncio.run(work(order, point, fault))
                os._exit(0)
            except BaseException:
                traceback.print_exc()
                os._exit(1)
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) in (0, -signal.SIGKILL), point
        point, missed = point + 1, 0 if order.struck.exists() else missed + 1
    return point


if __name__ == "__main__":
    print(everywhere(Place.told(sys.argv[1]), sys.argv[2]))
