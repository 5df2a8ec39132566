"""Writes with as many items as the engine sends must be atomic: interrupted, raced or refused.

A database limits the size of a transaction, which invites a store to divide such a write.
"""

from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from functools import partial

from durable_conformance._models.programs.model import has_method
from durable_conformance._models.programs.table import FILINGS
from durable_conformance._suite._common import require, survives_kill, unencodable
from durable_conformance._suite._crossings import take_over
from durable_conformance._suite._edges import LARGE_CALL, OVER_A_PAGE
from durable_conformance._suite._ever_later import Interruptions, cancellations, kills
from durable_conformance._suite._full_batches import (
    Batch,
    Prepare,
    check_other_batches,
    filing,
    filings_of,
)
from durable_conformance._suite._interrupting import break_at, hold_at, intruding, some_waits
from durable_conformance._suite._lossy_connection import Line, Unanswered, line
from durable_conformance._suite._plays import Stage
from durable_conformance._suite._trials import settling_time
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, NotApplicable, answers, holds, raises, same
from durable_conformance._support.progress import note_milestone
from durable_conformance._support.protocols import can_file
from durable_conformance._support.suspensions import Waits
from durable_core.errors import Fenced, NotEncodable
from durable_core.keys import INPUT, OUTCOME

_MOST_POSITIONS = 6  # how many replies of one call are lost in turn: each costs a new connection
_LOOKS = 100  # how often a batch is counted, since a late commit may land during a count


def _require_filer(bench: Bench) -> None:
    if not can_file(bench.durable):
        raise NotApplicable("the store cannot file")


def _require_other_batches(bench: Bench) -> None:
    if not any(has_method(bench, one) for one in ("tag", "checkpointer.publish", "workflows")):
        raise NotApplicable("the store has no tags, streams or lists of waits")


async def _is_stored(batch: Batch, what: str) -> bool:
    """Returns whether a batch is stored in full. Raises `Broken` if only a part of it is."""
    counts: list[int] = []
    for _ in range(_LOOKS):
        counts = await answers(batch.count(), f"the reads after {batch.name}", times=LARGE_CALL)
        if counts == batch.whole or not any(counts):
            return any(counts)
        await sleep(settling_time().total_seconds())
    raise Broken(f"{batch.name}, {what}, leaves nothing or the counts {batch.whole}", str(counts))


# ------------------------------------------------------------------------------------ interruptions


async def _interrupt(bench: Bench, interruptions: Interruptions, prepare: Prepare) -> None:
    batch = await prepare()
    series = interruptions(bench, batch.call, batch.name, batch.turn.holder.workflow)
    async with aclosing(series):
        async for what in series:
            note_milestone()
            if await _is_stored(batch, what):
                break
    await bench.durable.delete(batch.turn.holder.workflow)


@shows("FIL-ATOMIC")
async def a_full_batch_is_cancelled(bench: Bench) -> None:
    """Many workflows, or several megabytes, are filed together or not at all."""
    _require_filer(bench)
    for prepare in filings_of(bench):
        await _interrupt(bench, cancellations, prepare)


@shows("FIL-ATOMIC", real=True, when=survives_kill)
async def a_full_batch_is_killed(bench: Bench) -> None:
    """A large filing is atomic under a kill, which also reaches a call that never suspends."""
    _require_filer(bench)
    require(bench, "processes")
    for prepare in filings_of(bench) if bench.long else filings_of(bench, [0])[:1]:
        await _interrupt(bench, kills, prepare)


async def _end_at_each_wait(bench: Bench, prepare: Prepare) -> None:
    """Aborts a new batch at each `await`. It must be new, because `publish` is not idempotent."""
    for wait in await _waits_of(bench, prepare):
        batch = await prepare()
        await answers(break_at(wait, batch.call(bench.durable)), batch.name, times=LARGE_CALL)
        await _is_stored(batch, f"ended at wait {wait}")


@shows("ANY-WHOLE")
async def a_full_batch_ends_at_each_wait(bench: Bench) -> None:
    """An aborted batch of tags, stream entries or waits is stored in full or not at all."""
    _require_other_batches(bench)
    await check_other_batches(bench, partial(_end_at_each_wait, bench), with_a_pause=True)


async def _lose_each_reply(bench: Bench, wire: Line, prepare: Prepare) -> None:
    for position in wire.positions():
        batch = await prepare()
        what = f"with a reply lost at position {position}"
        try:
            answer = await wire.attempt(batch.call(wire.durable), batch.name, position)
        except Unanswered:
            await _is_stored(batch, what)
        else:
            same(await _is_stored(batch, what), True, f"whether {batch.name}, {what}, is stored")
            same(answer is False, False, f"whether {batch.name}, {what}, is declined")
        await bench.durable.delete(batch.turn.holder.workflow)
        if position == _MOST_POSITIONS:
            return


@shows("ANY-REPEAT")
async def a_full_batch_loses_each_reply(bench: Bench) -> None:
    """A batch whose reply is lost is stored once, and its retry does not conflict with itself."""
    require(bench, "wire")
    if not can_file(bench.durable):
        _require_other_batches(bench)
    async with line(bench) as wire:
        for prepare in filings_of(bench, [0]) if can_file(bench.durable) else ():
            await _lose_each_reply(bench, wire, prepare)
        await check_other_batches(bench, partial(_lose_each_reply, bench, wire))


# ------------------------------------------------------------------------------------------- rivals


async def _waits_of(bench: Bench, prepare: Prepare) -> Iterable[int]:
    batch, waits = await prepare(), Waits()
    await answers(waits.follow(batch.call(bench.durable)), batch.name, times=LARGE_CALL)
    same(await batch.count(), batch.whole, f"how much is stored of {batch.name}")
    await bench.durable.delete(batch.turn.holder.workflow)
    return some_waits(bench, waits.count)


async def _call_beside(
    bench: Bench, batch: Batch, wait: int, rival: Callable[[], Awaitable[object]], what: str
) -> None:
    """Runs a rival after the call's `wait`-th suspension. With 0 it runs first, and must win."""
    is_accepted = False

    async def call() -> None:
        nonlocal is_accepted
        with suppress(Fenced):
            is_accepted = await batch.call(bench.durable) is not False

    async with intruding(rival) as intruder:
        if not wait:
            await intruder.finish()
        await answers(hold_at(wait, call(), intruder), batch.name, times=LARGE_CALL)
    promised = f"whether {batch.name}, {what}, is"
    if not wait:
        same(is_accepted, False, f"{promised} accepted")
    same(await _is_stored(batch, what), is_accepted, f"{promised} stored")


async def _take_over_at(wait: int, stage: Stage, batch: Batch) -> None:
    read: list[list[int]] = []

    async def rival() -> None:
        if await take_over(stage, batch.turn.holder):
            read.append(await batch.count())

    what = f"with a takeover after {wait} waits"
    await _call_beside(stage.bench, batch, wait, rival, what)
    for counts in read:
        same(await batch.count(), counts, f"what the successor has read of {batch.name}, {what}")
    await stage.store.delete(batch.turn.holder.workflow)


async def _meet_takeovers(stage: Stage, prepare: Prepare) -> None:
    for wait in (0, *await _waits_of(stage.bench, prepare)):
        await _take_over_at(wait, stage, await prepare())


@shows("FIL-FENCED")
async def a_full_batch_meets_a_takeover(bench: Bench) -> None:
    """No part of a large filing is stored after a takeover, before or during the call."""
    _require_filer(bench)
    stage = Stage(bench, bench.durable, await bench.open())
    for prepare in filings_of(bench):
        await _meet_takeovers(stage, prepare)


@shows("ANY-RACE")
async def any_full_batch_meets_a_takeover(bench: Bench) -> None:
    """No tag or stream entry of a large batch is stored after a takeover."""
    if not has_method(bench, "tag") and not has_method(bench, "checkpointer.publish"):
        raise NotApplicable("the store has no tags or streams")
    stage = Stage(bench, bench.durable, await bench.open())
    await check_other_batches(bench, partial(_meet_takeovers, stage))


@shows("FIL-TAKEN")
async def one_id_stops_a_full_batch(bench: Bench) -> None:
    """One taken id stops a large filing, wherever it is in the batch and whenever it is taken."""
    _require_filer(bench)
    rival = (await bench.open()).checkpointer
    for prepare in filings_of(bench):
        moments = [(0, 0), (0, 0.5), (0, 1)]
        moments += [(wait, 1) for wait in await _waits_of(bench, prepare)]
        for wait, place in moments:
            batch = await prepare()
            taken = batch.filed[round(place * (len(batch.filed) - 1))]
            what = f"with {taken!r} taken after {wait} waits"
            await _call_beside(bench, batch, wait, partial(rival.supply, taken, "k", 1), what)
            keys = list(await rival.load(taken))
            holds(keys in (["k"], [INPUT, OUTCOME, "k"]), f"{batch.name}, {what}, keeps it", keys)
            await bench.durable.delete(batch.turn.holder.workflow)


@shows("FIL-ATOMIC")
async def the_last_value_stops_a_full_batch(bench: Bench) -> None:
    """An unencodable last value stops a large filing: all are encoded before any is written."""
    _require_filer(bench)
    for method in FILINGS:
        batch = await filing(bench, method, most=OVER_A_PAGE, last=unencodable(bench))
        what = "with a refused value"
        await raises(batch.call(bench.durable), NotEncodable, f"{batch.name}, {what}")
        same(await _is_stored(batch, what), False, f"whether {batch.name}, {what}, is stored")
