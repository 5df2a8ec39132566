"""`start_many` with as many starts as a client sends: each is whole, and the first one wins."""

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial

from durable_conformance._models.programs.examples import AT_ONCE
from durable_conformance._models.programs.model import find, has_method
from durable_conformance._suite._common import for_each, unencodable
from durable_conformance._suite._edges import LARGE_CALL, OVER_A_PAGE
from durable_conformance._suite._ever_later import cancellations
from durable_conformance._suite._full_batches import MOST_STARTS, sample_of, with_largest_batch
from durable_conformance._suite._interrupting import hold_at, intruding, some_waits
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, raises, same
from durable_conformance._support.progress import note_milestone
from durable_conformance._support.suspensions import Waits
from durable_core.contract import Recorded, Start, Starter
from durable_core.errors import NotEncodable
from durable_core.keys import INPUT, STARTED


def _starts(bench: Bench, count: int) -> list[Start]:
    """Returns a batch of starts. All but a sample are delayed, so that few have to be taken."""
    starts = [Start(bench.workflow(), number, delay=LONG) for number in range(count)]
    for number in sample_of(range(count)):
        starts[number] = Start(starts[number].workflow, number, tags={"of": "batch"}, note="batch")
    return starts


def _rival_of(start: Start) -> Start:
    return Start(start.workflow, "rival", delay=LONG, tags={"by": "rival"}, note="rival")


async def _check_they_are_whole(bench: Bench, starts: Sequence[Start], what: str) -> None:
    """Checks the records, tags and wakeups of starts that were made."""
    for start in starts:
        records = await bench.checkpointer.load(start.workflow)
        same(records, {STARTED: start.note, INPUT: start.value}, f"the records of a start, {what}")
        if has_method(bench, "tag"):
            tags = await find(bench.durable, "tags_of")(start.workflow)
            same(dict(tags), dict(start.tags), f"the tags of a start, {what}")
    due = {start.workflow for start in starts if not start.delay}
    delayed = {start.workflow for start in starts} - due
    await bench.elapse(AT_ONCE)
    while turns := await bench.durable.begin(
        EVENTUALLY if due and not bench.manual else NOW, LONG, limit=len(starts)
    ):
        taken = {turn.holder.workflow for turn in turns}
        holds(not taken & delayed, f"a start that has lost wakes nothing, {what}", taken & delayed)
        due -= taken
    holds(not due, f"each start has its wakeup, {what}", f"{len(due)} have none")


async def _cancel(bench: Bench, count: int) -> None:
    starts = _starts(bench, count)
    sample = sample_of(starts)
    name = f"start_many of {count}"
    series = cancellations(bench, lambda store: find(store, "start_many")(starts), name, "")
    async with aclosing(series):
        async for what in series:
            note_milestone()
            histories = await for_each([one.workflow for one in sample], bench.checkpointer.load)
            if made := [one for one, records in zip(sample, histories, strict=True) if records]:
                await _check_they_are_whole(bench, made, f"after {name} was {what}")
                return


@shows("STA-ATOMIC", of=Starter)
async def a_full_batch_is_cancelled(bench: Bench) -> None:
    """A start that has a record also has its input, its tags and its wakeup."""
    await with_largest_batch(bench, "start_many", MOST_STARTS, partial(_cancel, bench))


async def _spoil_the_last(bench: Bench, count: int) -> None:
    """Checks that a batch with an invalid last start raises, and starts nothing."""
    *starts, last = _starts(bench, count)
    wrong: dict[type[Exception], Start] = {
        NotEncodable: replace(last, value=unencodable(bench)),
        ValueError: replace(last, workflow=""),
    }

    # This wrapper is needed because a store may raise before its first `await`.
    async def start_with(last: Start) -> None:
        await bench.as_a(Starter).start_many([*starts, last])

    for error, start in wrong.items():
        promised = error if count <= MOST_STARTS else Exception
        what = f"start_many of {count}, of which the last is wrong"
        await raises(start_with(start), promised, what)
        made = await for_each([one.workflow for one in sample_of(starts)], bench.checkpointer.load)
        holds(not any(made), f"{what}, starts nothing", made)


@shows("STA-ATOMIC", of=Starter)
async def the_last_start_stops_a_full_batch(bench: Bench) -> None:
    """An invalid last start stops the batch: all are checked and encoded before any is written."""
    await with_largest_batch(bench, "start_many", MOST_STARTS, partial(_spoil_the_last, bench))
    await _spoil_the_last(bench, OVER_A_PAGE)


async def _race(bench: Bench, rival: Starter, count: int, wait: int) -> int:
    """Has a rival start some of the same ids during the call. Returns how often the call waited."""
    starts = _starts(bench, count)
    starts[-2] = _rival_of(starts[0])  # repeats the first id, so it loses within the batch
    numbers = sample_of(range(count))
    contested = numbers[:0:-2]
    replies: list[Recorded] = []
    rivals_replies: dict[int, Recorded] = {}

    async def call() -> None:
        replies.extend(await bench.as_a(Starter).start_many(starts))

    async def start_some() -> None:
        for number in contested:
            (rivals_replies[number],) = await rival.start_many([_rival_of(starts[number])])

    waits, what = Waits(), f"in a batch of {count} with rivals after {wait} waits"
    async with intruding(start_some) as intruder:
        if not wait:
            await intruder.finish()
        await answers(waits.follow(hold_at(wait, call(), intruder)), what, times=LARGE_CALL)
    lost = {number for number, reply in rivals_replies.items() if reply.first}
    promised = [Recorded(start.value, True) for start in starts]
    promised[-2] = Recorded(starts[0].value, False)
    for number in lost:
        promised[number] = Recorded("rival", False)
    same(replies, promised, f"the replies {what}")
    winners = [_rival_of(starts[one]) if one in lost else starts[one] for one in numbers]
    await _check_they_are_whole(bench, [one for one in winners if one is not starts[-2]], what)
    return waits.count


@shows("STA-ONCE", of=Starter)
async def a_full_batch_has_winners_and_losers(bench: Bench) -> None:
    """When rivals win some ids of a large batch, each reply is still at its start's position."""
    rival = bench.as_a(Starter, await bench.open())

    async def check(count: int) -> None:
        waits = await _race(bench, rival, count, 0)
        for wait in some_waits(bench, waits):
            await _race(bench, rival, count, wait)

    await with_largest_batch(bench, "start_many", MOST_STARTS, check)
