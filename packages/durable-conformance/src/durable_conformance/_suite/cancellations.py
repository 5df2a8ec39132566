"""Every call is cancelled at each turn of the event loop, and must not harm any other."""

import time
from asyncio.tasks import sleep
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from enum import IntEnum
from functools import partial
from itertools import product

from durable_conformance._models.programs.examples import AT_ONCE
from durable_conformance._models.programs.table import BRIEF
from durable_conformance._store_clauses import level_of, member_of
from durable_conformance._suite._batch_writes import Purge, all_come_back, prepare_takes
from durable_conformance._suite._common import for_each, lists, started
from durable_conformance._suite._last_steps import LastStep
from durable_conformance._suite._later_writes import write_and_read
from durable_conformance._suite._reads import Call, Reads, prepare_reads
from durable_conformance._suite._renewals import RENEWALS, Renewal
from durable_conformance._suite._trials import (
    Controls,
    Trial,
    observe,
    prepare_trials,
    settling_time,
)
from durable_conformance._suite._writes import Write, one_of_each_method, writes_of
from durable_conformance._support.cancelling import Cancellation, at_each_turn, cancellations
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, checking, holds, same
from durable_conformance._support.progress import note_milestone
from durable_core.contract import CountEstimator, Durable, Finisher, QueueEstimator, offers

_SHORT_WAIT = timedelta(milliseconds=10)
_PATIENCES = 3  # a quick run's time limit, as a multiple of the harness's `patience`


class _Position(IntEnum):
    """Which of three concurrent calls is cancelled. Any may send a batch for the others."""

    FIRST = 0
    MIDDLE = 1
    LAST = 2

    def describe(self, cancellation: Cancellation) -> str:
        """Says what has happened to the other two calls."""
        return f"while the {self.name.lower()} of three concurrent calls was {cancellation}"


def _rounds[T](
    bench: Bench,
    calls: Iterable[T],
    series_of: Callable[[T], Iterator[Cancellation]] = lambda _: cancellations(),
) -> Iterator[dict[T, Cancellation]]:
    """Yields the next cancellation of each call, until none is left or the time is up."""
    is_time_up = bench.allow(_PATIENCES * bench.harness.patience.total_seconds())
    series = {call: series_of(call) for call in calls}
    while due := {call: one for call in series if (one := next(series[call], None))}:
        if is_time_up():
            bench.leave_out(f"the later cancellations of {len(due)} of {len(series)} calls")
            return
        note_milestone()
        yield due


def _one_by_one(bench: Bench, names: Iterable[str]) -> Iterator[tuple[str, Cancellation]]:
    for due in _rounds(bench, names):
        yield from due.items()


def _rounds_at_positions[T](
    bench: Bench, plans: Iterable[tuple[T, _Position]]
) -> Iterator[dict[tuple[T, _Position], Cancellation]]:
    """Like `_rounds`, for pairs of a call and its `_Position` among three concurrent ones."""

    def series_of(plan: tuple[T, _Position]) -> Iterator[Cancellation]:
        _, position = plan
        # Each cancellation may cost a new connection, so only one position is cancelled repeatedly.
        return cancellations() if position is _Position.MIDDLE or bench.long else at_each_turn()

    return _rounds(bench, plans, series_of)


async def _cancel(name: str, call: Call, cancellation: Cancellation) -> None:
    await answers(cancellation.interrupt(call), f"{name}, {cancellation}", times=3)


@dataclass(frozen=True)
class _Clients:
    """The instance whose calls are cancelled, and one that sees only what is committed."""

    bench: Bench
    caller: Durable[object]
    observer: Durable[object]

    async def cancel_and_write(self, name: str, call: Call, cancellation: Cancellation) -> None:
        """Cancels a call, and checks the next writes."""
        await _cancel(name, call, cancellation)
        when = f"after {name} was {cancellation}"
        writing = write_and_read(self.caller, self.observer, self.bench.workflow(), when)
        await answers(writing, f"each write {when}", times=4)


async def _cancel_among(
    calls: Sequence[Call], position: _Position, name: str, cancellation: Cancellation
) -> None:
    what = f"the calls beside {name}, {position.describe(cancellation)}"
    await answers(cancellation.interrupt_among(calls, position), what, times=4)


# ------------------------------------------------------------------------------------------- writes


@dataclass(frozen=True)
class _Plan:
    """A write, and whether its caller repeats it after the cancellation."""

    write: Write
    is_repeated: bool


async def _repeat(trial: Trial) -> None:
    await answers(trial.run(), f"a repeat of {trial.write.name}", times=3)


def _positions_of(bench: Bench, write: Write) -> Iterable[_Position]:
    """Returns the positions to cancel a write in: only one for an optional write on a server."""
    is_required = level_of(member_of(write.method)) == 1
    return _Position if is_required or bench.manual or bench.long else [_Position.MIDDLE]


async def _clear_away(trials: Sequence[Trial], through: Durable[object]) -> None:
    """Deletes the trials' workflows that later checks would list. `limits` gives only one page."""
    await for_each([one.target.workflow for one in trials if one.write.inspect], through.delete)


@shows("ANY-WHOLE")
async def a_cancelled_write_is_whole_or_absent(bench: Bench) -> None:
    """Wherever a write is cancelled, others see all of it or nothing, and all after a repeat."""
    writes = writes_of(bench)
    controls = await Controls.measure(bench, writes)
    clients = _Clients(bench, bench.durable, await bench.open())
    plans = [_Plan(write, is_repeated=False) for write in writes]
    plans += [_Plan(write, is_repeated=True) for write in writes if write.is_repeatable]
    for due in _rounds(bench, plans):
        trials = await prepare_trials(bench, [plan.write for plan in due])
        planned = list(zip(due, trials, strict=True))
        for plan, trial in planned:
            # A repeated write needs no extra one to show that the store still works.
            cancel = _cancel if plan.is_repeated else clients.cancel_and_write
            await cancel(plan.write.name, trial.run, due[plan])
        await sleep(settling_time().total_seconds())
        await for_each([trial for plan, trial in planned if plan.is_repeated], _repeat)
        await observe(bench, trials, clients.observer)
        for plan, trial in planned:
            controls.judge(trial, f"{due[plan]}{' and repeated' if plan.is_repeated else ''}")
        await _clear_away(trials, clients.observer)


@shows("ANY-WHOLE")
async def a_cancelled_write_spares_concurrent_ones(bench: Bench) -> None:
    """Writes that may share a batch with a cancelled one get their replies, and are stored."""
    writes = one_of_each_method(writes_of(bench))
    controls = await Controls.measure(bench, writes)
    observer = await bench.open()
    plans = [(write, position) for write in writes for position in _positions_of(bench, write)]
    for due in _rounds_at_positions(bench, plans):
        columns = [await prepare_trials(bench, [write for write, _ in due]) for _ in _Position]
        spared: list[tuple[Trial, str]] = []
        for (write, position), *trials in zip(due, *columns, strict=True):
            cancellation = due[write, position]
            with checking(write.method):
                await _cancel_among([one.run for one in trials], position, write.name, cancellation)
            del trials[position]
            spared += [(one, position.describe(cancellation)) for one in trials]
        await observe(bench, [trial for trial, _ in spared], observer)
        for trial, when in spared:
            controls.judge(trial, when)
        await _clear_away([trial for column in columns for trial in column], observer)


@shows("ANY-WHOLE")
async def a_cancelled_take_spares_concurrent_ones(bench: Bench) -> None:
    """Takes that may share a batch with a cancelled one return, and keep what they return."""
    observer = await bench.open()
    taken: list[str] = []

    async def next_delivery(store: Durable[object] = bench.durable) -> None:
        if delivery := await store.scheduler.next_delivery(NOW):
            taken.append(delivery.workflow)

    async def begin() -> None:
        taken.extend(turn.holder.workflow for turn in await bench.durable.begin(NOW, LONG))

    takes: dict[str, Call] = {"next_delivery": next_delivery, "begin": begin}
    for due in _rounds_at_positions(bench, product(takes, _Position)):
        for (name, position), cancellation in due.items():
            await for_each(_Position, lambda _: started(bench))
            await _cancel_among([takes[name]] * len(_Position), position, name, cancellation)
            for _ in _Position:
                await next_delivery(observer)
            promised = f"{name}, {position.describe(cancellation)}, keeps what it returns"
            holds(len(taken) == len(set(taken)), promised, "a workflow is delivered twice")


async def _rehearse_renewals(bench: Bench) -> list[tuple[str, _Position, Cancellation]]:
    """Cancels each heartbeat at each turn that it takes, and returns those cancellations."""
    store = await bench.open(lease=LONG)
    plans: list[tuple[str, _Position, Cancellation]] = []
    for due in _rounds_at_positions(bench, product(RENEWALS, _Position)):
        for (name, position), cancellation in due.items():
            renewals = [await RENEWALS[name](bench, store) for _ in _Position]
            await _cancel_among([one.run for one in renewals], position, name, cancellation)
            await for_each([one.workflow for one in renewals], store.delete)
            plans.append((name, position, cancellation.again()))
    return plans


@shows("ANY-WHOLE", short=True)
async def a_cancelled_renewal_spares_concurrent_ones(bench: Bench) -> None:
    """Heartbeats that may share a batch with a cancelled one return, and prolong their leases."""
    began = time.monotonic()
    plans = await _rehearse_renewals(bench)
    # All the calls must fit into less than half a lease, however slow the store is.
    lease = bench.window + timedelta(seconds=0 if bench.manual else 3 * (time.monotonic() - began))
    store = await bench.open(lease=lease)
    groups = [[await RENEWALS[name](bench, store) for _ in _Position] for name, _, _ in plans]
    await bench.elapse(lease * 0.5)
    spared: list[tuple[Renewal, str]] = []
    for (name, position, cancellation), renewals in zip(plans, groups, strict=True):
        await _cancel_among([one.run for one in renewals], position, name, cancellation)
        await bench.durable.delete(renewals.pop(position).workflow)
        spared += [(one, f"{name}, {position.describe(cancellation)}") for one in renewals]
    await bench.elapse(lease * 0.55)
    delivery = await bench.scheduler.next_delivery(NOW)
    for renewal, what in spared:
        is_delivered = delivery is not None and delivery.workflow == renewal.workflow
        holds(not is_delivered, f"{what}, prolongs the lease", "the workflow is delivered again")
        if renewal.has_a_claim:
            rival = await bench.checkpointer.claim(renewal.workflow, LONG, LONG)
            same(rival, None, f"another claim after {what}")


@shows("ANY-WHOLE", short=True)
async def a_cancelled_take_loses_no_wakeup(bench: Bench) -> None:
    """Wherever a take or its renewal is cancelled, the workflow is delivered again."""
    workflows = [await started(bench) for _ in range(2)]
    worker = await bench.open(lease=bench.window)
    clients = _Clients(bench, worker, bench.durable)
    calls = await prepare_takes(bench, worker)
    # Renewals come first, before the other calls take the deliveries that they renew.
    for name, call in reversed(calls.items()):
        for _, cancellation in _one_by_one(bench, [name]):
            workflows += [await started(bench) for _ in range(2)]
            await clients.cancel_and_write(name, call, cancellation)
    await all_come_back(bench, workflows, "after cancelled takes and renewals")


@shows("ANY-WHOLE", short=True)
async def a_cancelled_take_loses_no_expired_delivery(bench: Bench) -> None:
    """Wherever the take of a dead worker's workflow is cancelled, that is delivered again."""
    dying = await bench.open(lease=BRIEF)
    takes: dict[str, Call] = {
        "next_delivery": partial(bench.scheduler.next_delivery, NOW),
        "begin": partial(bench.durable.begin, NOW, LONG),
    }
    workflows: list[str] = []
    for name, cancellation in _one_by_one(bench, takes):
        workflows.append(await started(bench))
        await bench.elapse(AT_ONCE)
        await dying.begin(NOW, LONG, limit=len(workflows))  # takes everything that is due
        await bench.elapse(2 * BRIEF)
        await _cancel(name, takes[name], cancellation)
    await all_come_back(bench, workflows, "after cancelled takes of expired deliveries")


@shows("ANY-WHOLE", when=lists)
async def a_cancelled_sweep_leaves_no_half(bench: Bench) -> None:
    """Wherever sweep is cancelled, a workflow has all its records or none."""
    clients = _Clients(bench, bench.durable, await bench.open())
    for name, cancellation in _one_by_one(bench, ["sweep"]):
        purge = await Purge.prepare(bench)
        await clients.cancel_and_write(name, purge.run, cancellation)
        await purge.judge(str(cancellation))


@shows("ANY-WHOLE", of=Finisher)
async def a_cancelled_finish_with_leaves_no_half(bench: Bench) -> None:
    """Wherever it is cancelled, the turn has ended with both records, or goes on with neither."""
    observer = await bench.open()
    for name, cancellation in _one_by_one(bench, ["finish_with"]):
        for step in await LastStep.prepare(bench, 1):
            await _cancel(name, step.run, cancellation)
            await step.judge(observer, f"that was {cancellation}")


# -------------------------------------------------------------------------------------------- reads


def _unchecked_reads(bench: Bench, reads: Reads) -> dict[str, Call]:
    """Returns the reads that `Reads` lacks: estimates, and waits that time out."""
    durable, (idle,) = bench.durable, reads.due
    calls: dict[str, Call] = {}
    if offers(durable, CountEstimator):
        calls["estimate_counts"] = durable.estimate_counts
    if offers(durable, QueueEstimator):
        calls["estimate_queues"] = durable.estimate_queues
    if not bench.manual:  # a wait does not end while a manual clock stands still
        calls["watch with a wait"] = partial(durable.watch, idle, _SHORT_WAIT)
        if "streams" in bench.harness.offers:
            calls["published with a wait"] = partial(
                bench.streams.published, idle, wait=_SHORT_WAIT
            )
    return calls


def _another_read(name: str) -> str:
    """Returns the name of a read whose result differs from that of the given one."""
    return "load with skip" if name == "load" else "load"


@shows("ANY-WHOLE")
async def a_cancelled_read_costs_no_later_write(bench: Bench) -> None:
    """Wherever a read or a listing is cancelled, another client sees each write that follows."""
    writes = writes_of(bench)
    controls = await Controls.measure(bench, writes)
    clients = _Clients(bench, bench.durable, await bench.open())
    reads = await prepare_reads(bench)
    calls = {**reads.calls, **_unchecked_reads(bench, reads)}
    for name, cancellation in _one_by_one(bench, calls):
        await clients.cancel_and_write(name, calls[name], cancellation)

    trials = await prepare_trials(bench, writes)
    await for_each(trials, Trial.run)
    await observe(bench, trials, clients.observer)
    for trial in trials:
        controls.judge(trial, "after cancelled reads")


@shows("ANY-WHOLE")
async def a_cancelled_read_disturbs_no_other(bench: Bench) -> None:
    """Later and concurrent reads get a connection, and not the reply to the cancelled call."""
    reads = await prepare_reads(bench)
    for name, cancellation in _one_by_one(bench, reads.calls):
        await _cancel(name, reads.calls[name], cancellation)
        when = f"after {name} was {cancellation}"
        for read in (_another_read(name), name):
            await answers(reads.check(read, when), f"{read} {when}")
    for name, cancellation in _one_by_one(bench, reads.calls):
        when = f"while {name} was {cancellation}"
        before = partial(reads.check, _another_read(name), when)
        after = partial(reads.check, name, when)
        await _cancel_among(
            [before, reads.calls[name], after], _Position.MIDDLE, name, cancellation
        )
