"""Helpers for the writes that pick their own workflows: takes, their renewals, and `sweep`.

A caller who loses the reply knows neither the workflow nor the current receipt. So these writes are
judged by what becomes of a whole batch of workflows.
"""

import time
from asyncio.tasks import sleep
from collections.abc import (
    Sequence,
)
from dataclasses import dataclass
from datetime import datetime

from durable_conformance._suite._common import (
    SECOND,
    begun,
    for_each,
)
from durable_conformance._suite._reads import Call
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    answers,
    good_time,
    holds,
    same,
)
from durable_core.contract import (
    Durable,
    Turn,
)
from durable_core.keys import (
    INPUT,
    OUTCOME,
)


async def prepare_takes(bench: Bench, worker: Durable[object]) -> dict[str, Call]:
    """Returns the calls with which a store object takes or renews a wakeup. Two must be due."""
    delivery = await bench.take(by=worker.scheduler)
    (turn,) = await answers(worker.begin(EVENTUALLY, LONG), "begin")

    async def begin() -> None:
        for one in await worker.begin(NOW, LONG, limit=2):
            _has_its_input(one)

    return {
        "next_delivery": lambda: worker.scheduler.next_delivery(NOW),
        "begin": begin,
        "renew of a delivery": lambda: worker.scheduler.renew(delivery),
        "renew of a turn": lambda: worker.renew(turn),
    }


def _has_its_input(turn: Turn) -> None:
    if turn.records is not None:
        same(dict(turn.records), {INPUT: 1}, "the records of a turn")


async def all_come_back(bench: Bench, workflows: Sequence[str], what: str) -> None:
    """Checks that each workflow gets a turn once the short leases have expired."""
    worker = await bench.open(lease=bench.window)
    left = set(workflows)
    idle = NOW
    while left:
        turns = await worker.begin(NOW, LONG, limit=16)
        for turn in turns:
            _has_its_input(turn)
            left.discard(turn.holder.workflow)
            await worker.delete(turn.holder.workflow)
        if not turns:
            is_in_time = idle < 3 * bench.window + good_time.get()
            holds(is_in_time, f"{what}, every workflow is delivered", f"{len(left)} are lost")
            await bench.elapse(bench.window / 2)
            idle += bench.window / 2


@dataclass
class Purge:
    """Some finished workflows, and a `sweep` that removes them and none that finishes later."""

    bench: Bench
    workflows: Sequence[str]
    before: datetime

    @classmethod
    async def prepare(cls, bench: Bench) -> Purge:
        """Creates and finishes the workflows to be purged."""
        turns = [await begun(bench) for _ in range(3)]
        await for_each(turns, lambda turn: bench.durable.finish(turn, 1))
        await bench.elapse(SECOND if bench.manual else SECOND / 100)
        before = await bench.scheduler.now()
        # Wait again, since a store may round a later workflow's finish time down.
        await bench.elapse(SECOND if bench.manual else SECOND / 100)
        return cls(bench, [turn.holder.workflow for turn in turns], before)

    async def run(self) -> None:
        """Calls `sweep`."""
        await self.bench.catalog.sweep(self.before)

    async def judge(self, what: str) -> None:
        """Checks that no workflow is half removed, and that further calls remove them all."""
        bench = self.bench
        for workflow in self.workflows:
            keys = list(await bench.checkpointer.load(workflow))
            holds(keys in ([], [INPUT, OUTCOME]), f"sweep, {what}, leaves all or no records", keys)
        began = time.monotonic()
        while any(left := await for_each(self.workflows, bench.checkpointer.load)):
            # The interrupted `sweep` may still have the rows locked, so allow some time.
            is_in_time = time.monotonic() - began < good_time.get().total_seconds()
            holds(is_in_time, f"sweep, {what}, is completed by further calls", left)
            await bench.catalog.sweep(self.before + LONG)
            await sleep(0.01)
