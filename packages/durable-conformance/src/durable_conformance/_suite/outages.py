"""Every read and every write goes through an outage, and data survives a long idle time."""

import asyncio
from asyncio.tasks import sleep
from datetime import timedelta
from functools import partial
from itertools import chain

from durable_conformance._suite._batch_writes import Purge, all_come_back, prepare_takes
from durable_conformance._suite._common import (
    for_each,
    require,
    started,
    superseded,
    survives_kill,
    together,
)
from durable_conformance._suite._last_steps import LastStep
from durable_conformance._suite._outage import (
    EARLY_WAVES,
    Outage,
    eventually,
    go_through,
    outages_of,
)
from durable_conformance._suite._reads import Call, Reads, prepare_reads
from durable_conformance._suite._trials import (
    Controls,
    Trial,
    observe,
    prepare_trials,
    settling_time,
)
from durable_conformance._suite._writes import writes_of
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import (
    NotApplicable,
    fenced,
    good_time,
    holds,
)
from durable_core.contract import (
    Durable,
)

_BACKLOG = 30  # more due workflows than all the takes of one case consume


async def _use_new_instance(bench: Bench) -> None:
    """Opens a new store object. ANY-RECOVER checks whether the old one still works."""
    await eventually(bench, bench.begin, "the store can be opened after an outage")


def _checks(reads: Reads, when: str) -> list[Call]:
    return [partial(reads.check, name, when) for name in reads.calls]


async def _read_through(bench: Bench, outage: Outage) -> None:
    require(bench, outage)
    what = f"during a {outage}"
    purge = await Purge.prepare(bench) if bench.description.lists else None
    reads = await prepare_reads(bench, due=_BACKLOG)
    takes = await prepare_takes(bench, await bench.open(lease=bench.window))
    calls = [*_checks(reads, what), *takes.values()]
    if purge:
        calls.append(purge.run)
    await go_through(bench, outage, early=[calls] * EARLY_WAVES, during=calls, after=calls)
    await _use_new_instance(bench)
    await all_come_back(bench, reads.due, f"after takes {what}")
    if purge:
        await purge.judge(what)


async def _write_through(bench: Bench, outage: Outage) -> None:
    require(bench, outage)
    last_steps = [await LastStep.prepare(bench, 1) for _ in range(EARLY_WAVES + 2)]
    writes = writes_of(bench)
    controls = await Controls.measure(bench, writes)
    (witness,) = await prepare_trials(bench, writes[:1])
    waves = [await prepare_trials(bench, writes) for _ in range(EARLY_WAVES + 2)]
    *early, during, after = [
        [trial.run for trial in wave] + [step.run for step in steps]
        for wave, steps in zip(waves, last_steps, strict=True)
    ]
    await go_through(bench, outage, early=early, during=during, after=after)

    await _use_new_instance(bench)
    await sleep(settling_time().total_seconds())
    trials = [trial for wave in waves for trial in wave]
    await observe(bench, [witness, *trials], bench.durable)
    keeps_turns = witness.state == controls.absent[witness.write.name].state
    judge = controls.judge if keeps_turns else controls.judge_records
    for trial in trials:
        judge(trial, f"during a {outage}")
    for step in chain(*last_steps):
        await step.judge(bench.durable, f"during a {outage}", keeps_turns=keeps_turns)


@shows("ANY-OUTAGE", real=True, when=survives_kill)
async def reads_and_takes_during_a_kill(bench: Bench) -> None:
    """While the server crashes and restarts, a read raises or is right, and no wakeup is lost."""
    await _read_through(bench, "kill")


@shows("ANY-OUTAGE", real=True)
async def reads_and_takes_during_a_stall(bench: Bench) -> None:
    """While the server does not answer, a read raises or is right, and no wakeup is lost."""
    await _read_through(bench, "stall")


@shows("ANY-OUTAGE", real=True, when=survives_kill)
async def writes_during_a_kill(bench: Bench) -> None:
    """While the server crashes and restarts, a write is whole, or raises and is absent."""
    await _write_through(bench, "kill")


@shows("ANY-OUTAGE", real=True)
async def writes_during_a_stall(bench: Bench) -> None:
    """While the server does not answer, a write is whole, or raises and is absent."""
    await _write_through(bench, "stall")


# One case covers both outages, so that passing one does not "close" a gap declared for the other.
@shows("ANY-RECOVER", real=True)
async def the_same_instance_works_again(bench: Bench) -> None:
    """After an outage every read and every write works, and a waiting worker is woken."""
    if not outages_of(bench):
        raise NotApplicable("the harness offers neither stall nor a kill that the data survives")
    writes = writes_of(bench)
    controls = await Controls.measure(bench, writes)
    reads = await prepare_reads(bench)

    async def read_all(when: str) -> None:
        await started(bench)  # gives the read `due` something to list
        await for_each(_checks(reads, when), lambda check: check())

    async def write_all(when: str, observer: Durable[object]) -> None:
        trials = await prepare_trials(bench, writes)
        await for_each(trials, Trial.run)
        await observe(bench, trials, observer)
        for trial in trials:
            controls.judge(trial, when)

    for outage in outages_of(bench):
        failing = await prepare_trials(bench, writes)
        # Lets a store that uses notifications subscribe before the outage.
        await _is_woken(bench, bench.durable)
        calls = [*reads.calls.values(), *(trial.run for trial in failing)]
        await go_through(bench, outage, during=calls)
        when = f"after a {outage}"
        await eventually(bench, partial(read_all, when), f"the same instance reads {when}")
        other = await eventually(bench, bench.open, f"the store can be opened {when}")
        await eventually(bench, partial(write_all, when, other), f"the same instance writes {when}")
        await eventually(bench, partial(_is_woken, bench, other), f"a waiting take is woken {when}")


async def _is_woken(bench: Bench, by: Durable[object]) -> None:
    """Makes a workflow due while the first instance waits. Raises: `TimeoutError`."""
    workflow = bench.workflow()

    async def wake() -> None:
        await sleep(0.1)
        await by.scheduler.make_due(workflow)

    async def take() -> None:
        delivery = None
        while delivery is None or delivery.workflow != workflow:
            delivery = await bench.scheduler.next_delivery(LONG)
            await sleep(0)

    async with asyncio.timeout((3 * good_time.get() + bench.description.poll).total_seconds()):
        await together(take(), wake())


@shows("ANY-RANGE")
async def nothing_unfinished_expires(bench: Bench) -> None:
    """After two years an unfinished workflow has its records, message ids, fence and wakeup."""
    require(bench, "clock")
    reads = await prepare_reads(bench)
    old, last = await superseded(bench, reads.due[0])
    await bench.elapse(timedelta(days=730))
    await bench.checkpointer.append(reads.failed, "text", once="once")
    may_expire = ("result of a finished workflow", "workers", "roster", "ended", "recent")
    for name in reads.calls:
        if name not in may_expire:
            await reads.check(name, "after two years")
    await fenced(bench.checkpointer.record(old, "k", 1), "record by a pass of two years ago")
    holder = (await bench.turn(last.workflow)).holder
    holds(holder.token > last.token, f"after two years, a token above {last.token}", holder)
