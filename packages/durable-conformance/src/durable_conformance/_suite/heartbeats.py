"""A turn runs for more than two leases, on each kind of heartbeat."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite._common import free, held, require, started
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import Broken, answers, same
from durable_core.contract import Durable, Pass, Places, Slot, Turn, Wait, WaitList
from durable_core.errors import Fenced

type _Heartbeat = Callable[[Durable[object], Turn], Awaitable[Turn | None]]

_BEATS = 9
_MANY_BEATS = 100
_PER_LEASE = 4


class _LongTurn:
    """One try at keeping a turn alive with heartbeats for over two leases."""

    def __init__(self, bench: Bench, worker: Durable[object], workflow: str) -> None:
        self._bench = bench
        self._worker = worker
        self._workflow = workflow
        self._lease = worker.scheduler.lease
        self._since_heartbeat = bench.stopwatch()
        self._longest_gap = NOW

    @property
    def was_late(self) -> bool:
        """Whether the machine was so slow that a correct store may have let the lease expire."""
        return max(self._longest_gap, self._since_heartbeat()) >= self._lease / 2

    async def run(self, heartbeat: _Heartbeat) -> None:
        """Runs the turn, and raises `Broken` if it loses its claim, delivery, slots or counts."""
        bench, workflow = self._bench, self._workflow
        rival = await bench.claim(bench.workflow("rival"))
        first = await bench.take(workflow)
        await bench.scheduler.wake_at(first, first.due, attempt=3, lapses=1)
        self._since_heartbeat = bench.stopwatch()
        (turn,) = await answers(self._worker.begin(EVENTUALLY, LONG), "begin")
        slots = await self._take_slots(turn.holder)
        await bench.durable.arrive(workflow, "signal", 1)
        for _ in range(_BEATS):
            turn = await self._beat(heartbeat, turn)
            await bench.elapse(self._lease / _PER_LEASE)

        await held(bench, workflow, "after two leases with heartbeats")
        await bench.nothing_due("after two leases with heartbeats")
        # The slot with `keep` has ended, since no heartbeat prolongs it.
        ended = [name for name in slots if name == "enter with keep"]
        same(await self._take_slots(rival), ended, "the slots that a rival gets after two leases")
        counts = turn.delivery.attempt, turn.delivery.lapses
        same(counts, (3, 1), "the attempt and the lapses of the renewed delivery")
        await self._worker.pause(turn, None)

    async def _beat(self, heartbeat: _Heartbeat, turn: Turn) -> Turn:
        since_this_one = self._bench.stopwatch()
        renewed = await answers(heartbeat(self._worker, turn), "a heartbeat")
        if renewed is None:
            raise Broken("a heartbeat within the lease keeps the turn", "the turn is lost")
        self._longest_gap = max(self._longest_gap, self._since_heartbeat())
        self._since_heartbeat = since_this_one
        return renewed

    async def _take_slots(self, holder: Pass) -> list[str]:
        """Asks for the only slot of a limit of each kind, and returns the kinds that it got."""
        bench, name = self._bench, self._workflow
        refusals: dict[str, object] = {}
        if has_method(bench, "checkpointer.enter"):
            enter = bench.as_a(Places, self._worker.checkpointer).enter
            refusals["enter"] = await enter(holder, f"{name}.a", "a", most=1)
            refusals["enter of another step"] = await enter(holder, f"{name}.d", "d", most=1)
            refusals["enter with keep"] = await enter(
                holder, f"{name}.b", "b", most=1, keep=self._lease
            )
        if has_method(bench, "acquire"):
            acquire = bench.as_a(WaitList, self._worker).acquire
            refusals["acquire"] = await acquire(holder, [Slot(f"{name}.c", "c", 1)], LONG)
        return [kind for kind, refusal in refusals.items() if refusal is None]


async def _outlasts_its_lease(bench: Bench, heartbeat: _Heartbeat) -> None:
    for lease in bench.windows():
        workflow = await started(bench)
        long_turn = _LongTurn(bench, await bench.open(lease=lease), workflow)
        try:
            await long_turn.run(heartbeat)
        except Broken, Fenced:
            if not long_turn.was_late:
                raise
            await bench.durable.delete(workflow)
        else:
            what = "next_delivery, after a signal, heartbeats and a pause"
            delivery = await answers(bench.scheduler.next_delivery(EVENTUALLY), what)
            same(delivery and delivery.workflow, workflow, what)
            await bench.durable.delete(workflow)
            return


@shows("DUR-KEEP-LONG")
async def by_renew(bench: Bench) -> None:
    """The turn keeps its claim, its delivery and its slots, and an early signal wakes it again."""
    await _outlasts_its_lease(bench, lambda worker, turn: worker.renew(turn))


@shows("DUR-KEEP-LONG")
async def by_renew_with_waits(bench: Bench) -> None:
    """A long turn loses nothing if each heartbeat also reports what the workflow waits for."""
    waits = [Wait("value", "other", None)]
    await _outlasts_its_lease(bench, lambda worker, turn: worker.renew(turn, waiting=waits))


@shows("DUR-KEEP-LONG")
async def by_the_heartbeats_of_each_half(bench: Bench) -> None:
    """A long turn loses nothing if its claim and its delivery are renewed by separate calls."""

    async def renew(worker: Durable[object], turn: Turn) -> Turn | None:
        is_held = await worker.checkpointer.renew(turn.holder, worker.scheduler.lease)
        return await _renew_delivery(worker, turn) if is_held else None

    async def extend(worker: Durable[object], turn: Turn) -> Turn | None:
        is_held = await worker.checkpointer.extend(turn.holder, LONG, worker.scheduler.lease)
        return await _renew_delivery(worker, turn) if is_held else None

    for heartbeat in (renew, extend):
        await _outlasts_its_lease(bench, heartbeat)


@shows("DUR-KEEP-LONG")
async def by_records(bench: Bench) -> None:
    """A long turn keeps its slots even if only its records keep the claim alive."""
    require(bench, "places")

    async def record(worker: Durable[object], turn: Turn) -> Turn:
        await worker.checkpointer.record(turn.holder, bench.workflow("step"), 1)
        return await _renew_delivery(worker, turn)

    await _outlasts_its_lease(bench, record)


@shows("DUR-KEEP-LONG")
async def not_beyond_the_budget(bench: Bench) -> None:
    """Heartbeats do not keep a turn alive beyond its budget, so one that hangs is ended."""
    lease = bench.window
    worker = await bench.open(lease=lease)
    await started(bench)
    (turn,) = await answers(worker.begin(EVENTUALLY, lease), "begin")
    for _ in range(_BEATS):
        await bench.elapse(lease / _PER_LEASE)
        renewed = await answers(worker.renew(turn), "renew")
        if renewed is None:
            return
        turn = renewed
    raise Broken("renew returns None once the budget is spent", "a turn, after twice the budget")


@shows("DUR-KEEP-LONG")
async def nor_beyond_a_lease_after_the_last(bench: Bench) -> None:
    """Heartbeats do not add up: a turn expires one lease after the last, however many came."""
    worker = await bench.open(lease=bench.window)
    workflow = await started(bench)
    (turn,) = await answers(worker.begin(EVENTUALLY, LONG), "begin")
    for _ in range(_MANY_BEATS):
        renewed = await answers(worker.renew(turn), "renew")
        if renewed is not None:  # on a busy machine the lease may have expired
            turn = renewed
    await bench.elapse(bench.window)
    when = f"one lease after the last of {_MANY_BEATS} heartbeats"
    delivery = await answers(worker.scheduler.next_delivery(EVENTUALLY), f"next_delivery, {when}")
    same(delivery and delivery.workflow, workflow, f"the workflow that is delivered {when}")
    await free(bench, workflow, when)


async def _renew_delivery(worker: Durable[object], turn: Turn) -> Turn:
    return replace(turn, delivery=await worker.scheduler.renew(turn.delivery))
