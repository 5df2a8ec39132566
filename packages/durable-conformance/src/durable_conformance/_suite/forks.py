"""A process forks beside its open store, and the child opens a store of its own."""

import asyncio
from collections.abc import Awaitable, Mapping

from durable_conformance._suite._common import require
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, Bench
from durable_conformance._support.expect import Broken, answers, holds, told
from durable_conformance._support.processes import Process
from durable_conformance._support.progress import allowing, ticking
from durable_core.contract import Durable
from durable_core.keys import INPUT


class _Starts:
    """Starts workflows after a fork, where a store may fail, and notes the acknowledged starts."""

    def __init__(self, bench: Bench) -> None:
        self.returned: dict[str, str] = {}  # who has started each workflow, and when
        self._bench = bench
        self._failed: set[Process] = set()

    async def make(self, process: Process, who: str) -> None:
        """Starts a workflow, unless the process has failed."""
        if process not in self._failed:
            workflow = self._bench.workflow()
            call = process.durable.arrive(workflow, INPUT, 1)
            if await self.attempt(process, call, f"a start by {who}"):
                self.returned[workflow] = who

    async def close(self, process: Process, who: str) -> None:
        """Has the process close its store and exit, if it still runs."""
        await self.attempt(process, process.shut_down(), f"the closing of {who}'s store")

    async def attempt(self, process: Process, call: Awaitable[object], what: str) -> bool:
        """Returns whether a call has returned. A process that hangs is killed.

        Some drivers crash or hang in a fork. Like an error, that acknowledges nothing.
        """
        patience = self._bench.harness.patience
        limit = asyncio.timeout(None)
        try:
            with allowing(patience):
                async with ticking(limit, patience):
                    await call
        except Exception as raised:
            self._bench.leave_out(what, f"which failed with {told(raised)}")
            self._failed.add(process)
            if limit.expired():
                await process.kill()
            return False
        return True


@shows("ANY-FORK", real=True)
async def a_child_writes_after_its_parent_has_closed(bench: Bench) -> None:
    """Each start that has returned, in the parent, its child or a third process, is stored and due
    when the store is opened again.
    """
    require(bench, "processes")
    require(bench, "restart")
    await bench.close()  # an open client here could keep alive what the child depends on
    starts = _Starts(bench)

    parent = await answers(bench.process(may_fork=True), "a new process", times=6)
    first = bench.workflow()
    await answers(parent.durable.arrive(first, INPUT, 1), "a start", times=3)
    starts.returned[first] = "the parent, before the fork"

    child = await answers(parent.fork(), "a fork beside an open store", times=3)
    await starts.attempt(child, child.open(bench.at), "opening the store in a forked child")
    await starts.make(child, "the child, beside its parent")
    await starts.make(parent, "the parent, beside its child")
    await starts.close(parent, "the parent")
    await starts.make(child, "the child, after its parent has closed")

    third = await answers(bench.process(), "a third process", times=6)
    await starts.make(third, "a third process")
    await starts.make(child, "the child, beside a third process")
    await starts.close(third, "the third process")
    await starts.make(child, "the child, after a third process has closed")
    await starts.close(child, "the child")

    store = await answers(bench.open(), "opening the store again", times=6)
    await _check_stored(store, starts.returned)
    await _check_due(store, starts.returned)


async def _check_stored(store: Durable[object], starts: Mapping[str, str]) -> None:
    lost: list[str] = []
    for workflow, who in starts.items():
        if INPUT not in await answers(store.checkpointer.load(workflow), "load"):
            lost.append(who)
    holds(not lost, "each start that has returned is stored", f"lost those by {'; '.join(lost)}")


async def _check_due(store: Durable[object], starts: Mapping[str, str]) -> None:
    awaited = dict(starts)
    promised = "each start that has returned is delivered"
    while awaited:
        delivery = await answers(store.scheduler.next_delivery(EVENTUALLY), promised, times=6)
        if delivery is None:
            raise Broken(promised, f"not those by {'; '.join(awaited.values())}")
        awaited.pop(delivery.workflow, None)
        await store.scheduler.done(delivery)
