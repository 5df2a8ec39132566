"""Guarded: what a pass writes to another workflow is fenced as its own records are."""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial

from durable_conformance._models.programs.model import find, has_method
from durable_conformance._suite._common import for_each, require, together
from durable_conformance._suite._crossings import (
    cross,
    crossings_of,
    guarded_stage,
    is_refused,
    one_of_each_call,
    other_fenced_senders,
    rightful_senders,
    running_turn,
    stale_senders,
    take_over,
)
from durable_conformance._suite._edges import LARGE_CALL
from durable_conformance._suite._footing import ENDS, HEARTBEATS, RECORDS, WAITS, require_footing
from durable_conformance._suite._full_batches import MOST_STARTS, sample_of, with_largest_batch
from durable_conformance._suite._interrupting import hold_at, in_time, intruding, largest, paths_of
from durable_conformance._suite._plays import Outcome, Play, Stage
from durable_conformance._suite._subjects import Subject
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import (
    Broken,
    NotApplicable,
    answers,
    fenced,
    good_time,
    holds,
    same,
)
from durable_conformance._support.progress import allowing
from durable_conformance._support.suspensions import Waits
from durable_core.backend.crossings import Sender, on_behalf_of
from durable_core.backend.footing import Footing, Footings
from durable_core.contract import Pass, Recorded, Start, Starter, Turn
from durable_core.errors import Fenced
from durable_core.keys import INPUT


async def _outcome(stage: Stage, subject: Subject, *senders: Sender | None) -> Outcome:
    """Returns what becomes of a workflow after a call for each sender. `None` is a client."""
    async with stage.play(subject) as play:
        for sender in senders:
            await (cross(play, sender) if sender else play.call())
        return await play.outcome()


async def _all_are_refused(
    stage: Stage, subjects: Sequence[Subject], senders: Mapping[str, Sender]
) -> None:
    async def check(subject: Subject) -> None:
        untouched = await _outcome(stage, subject)
        async with stage.play(subject) as play:
            for state, sender in senders.items():
                await cross(play, sender)
                same(play.answer, Fenced.__name__, f"{subject}, for a pass that {state}")
            play.answer = untouched["answer"]
            same(await play.outcome(), untouched, f"the workflow after a refused {subject}")

    for subject in in_time(stage.bench, subjects):
        await answers(check(subject), f"{subject}, for passes that are fenced", times=12)


@shows("DUR-GUARD")
async def a_stale_pass_writes_to_no_other_workflow(bench: Bench) -> None:
    """A superseded pass's writes to other workflows are fenced, with any options and size."""
    stage = await guarded_stage(bench)
    senders = await stale_senders(stage)
    await _all_are_refused(stage, crossings_of(bench), senders)
    larger = [await largest(stage, one) for one in one_of_each_call(bench) if any(one.larger())]
    await _all_are_refused(stage, larger, {"is superseded": senders["is superseded"]})


@shows("DUR-GUARD")
async def nor_does_any_pass_that_cannot_record(bench: Bench) -> None:
    """A pass that released its claim, or never had one, is fenced just as its records are."""
    stage = await guarded_stage(bench)
    await _all_are_refused(stage, one_of_each_call(bench), await other_fenced_senders(stage))


@shows("DUR-GUARD")
async def nor_through_a_view_of_a_queue(bench: Bench) -> None:
    """A superseded pass is also fenced through a view, which workers with several queues use."""
    stage = await guarded_stage(bench)
    if not has_method(bench, "put_back"):
        raise NotApplicable("the store does not offer QueueViews")
    view, holder = find(stage.store, "in_queue")("away"), (await running_turn(stage)).holder
    await take_over(stage, holder)
    for method in (one.method for one in one_of_each_call(bench) if one.method != "revive"):
        await bench.checkpointer.supply(workflow := bench.workflow(), "earlier", 1)
        what = f"whether a view refuses {method} for a superseded pass"
        same(await answers(is_refused(view, holder, method, workflow), method), True, what)


@shows("DUR-GUARD", of=Starter)
async def nor_starts_any_of_a_full_batch(bench: Bench) -> None:
    """A large `start_many` starts nothing once its pass is superseded, even during the call."""
    stage = await guarded_stage(bench)

    async def check(wait: int, count: int) -> None:
        holder = (await running_turn(stage)).holder
        starts = [Start(bench.workflow(), 1, delay=LONG) for _ in range(count)]
        sample = [one.workflow for one in sample_of(starts)]
        at_the_takeover: list[object] = []

        async def supersede() -> None:
            if await take_over(stage, holder):
                at_the_takeover.extend(await for_each(sample, stage.other.checkpointer.load))

        async def start() -> None:
            try:
                with on_behalf_of(bench.checkpointer, holder):
                    await bench.as_a(Starter).start_many(starts)
            except Fenced:
                return
            holds(bool(wait), f"{count} starts for a superseded pass are refused", "they are not")

        async with intruding(supersede) as successor:
            if not wait:
                await successor.finish()
            await hold_at(wait, start(), successor)
        if at_the_takeover:
            what = f"some of {count} starts, whose pass was superseded after {wait} waits"
            same(await for_each(sample, bench.checkpointer.load), at_the_takeover, what)

    for wait in (0, 1, 2):
        await with_largest_batch(bench, "start_many", MOST_STARTS, partial(check, wait))


async def _written_by(play: Play) -> object:
    other, workflow = play.stage.other, play.on.workflow
    histories = [list(await other.checkpointer.load(one)) for one in (workflow, *play.neighbours)]
    return histories, await other.scheduler.given_up(workflow)


async def _supersede_at(wait: int, stage: Stage, subject: Subject, what: str) -> None:
    bench = stage.bench
    holder = await bench.claim(bench.workflow())
    async with stage.play(subject) as play:
        at_the_takeover: list[object] = []

        async def supersede() -> None:
            if await take_over(stage, holder):
                at_the_takeover.append(await _written_by(play))

        async with intruding(supersede) as successor:
            await hold_at(wait, cross(play, Sender(holder, has_ended=False)), successor)
        for written in at_the_takeover:
            same(await _written_by(play), written, f"what the successor has read, after {what}")


@shows("DUR-GUARD")
async def nothing_is_written_after_a_takeover(bench: Bench) -> None:
    """A takeover at any `await` of a call stops it, so the check must be in the write's commit."""
    stage = await guarded_stage(bench)
    for subject in in_time(bench, one_of_each_call(bench)):
        for path in await paths_of(stage, subject):
            if path.is_known and path.is_plain and not bench.long:
                continue
            # The guard may make requests that the call of a client does not.
            holder, waits = await bench.claim(bench.workflow()), Waits()
            async with stage.play(path.subject) as play:
                await waits.follow(cross(play, Sender(holder, has_ended=False)))
            for wait in sorted({*path.waits, *range(1, min(waits.count, 8) + 1)}):
                what = f"{path.subject}, whose pass was superseded after wait {wait}"
                await answers(_supersede_at(wait, stage, path.subject, what), what, times=12)


@shows("DUR-GUARD")
async def of_concurrent_senders_only_the_stale_one_is_refused(bench: Bench) -> None:
    """Of concurrent calls, which a store may batch, only that of the superseded pass is fenced."""
    stage = await guarded_stage(bench)
    holders = [(await running_turn(stage)).holder for _ in range(3)]
    await take_over(stage, stale := holders.pop())
    for method in (one.method for one in one_of_each_call(bench) if one.method != "revive"):
        for position in range(3):
            senders = [*holders[:position], stale, *holders[position:]]
            calls = [is_refused(stage.store, one, method, bench.workflow()) for one in senders]
            what = f"which of three concurrent calls of {method} is fenced"
            refused = await answers(together(*calls), what, times=3)
            # A store need not fence a `delete` that has nothing to delete.
            if method != "delete" or any(refused):
                same(refused, [one is stale for one in senders], what)


@shows("DUR-GUARD-KEPT")
async def a_rightful_pass_writes_as_a_client_does(bench: Bench) -> None:
    """A running, expired or ended pass that is not superseded writes to others as a client does."""
    stage = await guarded_stage(bench)
    turn, others = await running_turn(stage), await rightful_senders(stage)
    subjects = crossings_of(bench) if bench.long else one_of_each_call(bench)

    async def check(subject: Subject) -> None:
        of_a_client = await _outcome(stage, subject, None)
        senders = {"is running": Sender(turn.holder, has_ended=False)}
        # The engine reports a workflow's end with `arrive`, so that is tried in every state.
        if bench.long or subject.method == "arrive":
            senders |= others
        for state, sender in senders.items():
            what = f"{subject}, for a pass that {state}"
            same(await _outcome(stage, subject, sender), of_a_client, what)

    for subject in in_time(bench, subjects):
        await answers(check(subject), f"{subject}, for passes that may write", times=30)
    for name, call in {**HEARTBEATS, **RECORDS, "finish": ENDS["finish"]}.items():
        what = f"{name} after writes to other workflows"
        holds(bool(await answers(call(stage.store, turn), what)), f"{what} works", "a lost claim")


@shows("DUR-GUARD-KEPT", of=Starter)
async def also_with_a_full_batch(bench: Bench) -> None:
    """A running pass makes all starts of a large batch, gets replies in order, and continues."""
    stage = await guarded_stage(bench)

    async def check(count: int) -> None:
        holder, what = (await running_turn(stage)).holder, f"{count} starts of a running pass"
        starts = [Start(bench.workflow(), number, delay=LONG) for number in range(count)]
        try:
            with on_behalf_of(bench.checkpointer, holder), allowing(good_time.get() * LARGE_CALL):
                replies = await bench.as_a(Starter).start_many(starts)
            await bench.checkpointer.record(holder, "next", 1)
        except Fenced:
            raise Broken(f"{what}, and its next record, are accepted", "Fenced") from None
        same(list(replies), [Recorded(one.value, True) for one in starts], f"the replies to {what}")
        for start in sample_of(starts):
            records = await bench.checkpointer.load(start.workflow)
            same(records, {INPUT: start.value}, f"the records of one of {what}")

    await with_largest_batch(bench, "start_many", MOST_STARTS, check)


@shows("DUR-GUARD-KEPT")
async def other_callers_are_not_guarded(bench: Bench) -> None:
    """`on_behalf_of` fences no other task or store object, and no call after its block."""
    stage = await guarded_stage(bench)
    store, holder = stage.store, (await running_turn(stage)).holder
    await take_over(stage, holder)
    workflow = bench.workflow()
    with on_behalf_of(store.checkpointer, holder):
        beside = asyncio.create_task(store.deliver(workflow, "task"))
        try:
            await fenced(store.deliver(workflow, "pass"), "a message of a superseded pass")
        finally:
            await asyncio.wait([beside])
        await answers(beside, "a message of another task")
        await answers(stage.other.deliver(workflow, "object"), "a message of another store object")
    await answers(store.deliver(workflow, "later"), "a message after the block")
    messages = list((await store.checkpointer.load(workflow)).values())
    same(messages, ["task", "object", "later"], "the messages")


@shows("DUR-GUARD-LOSS")
async def nothing_is_written_over_a_gap(bench: Bench) -> None:
    """A pass cannot write to other workflows once the server has lost its record or its end."""
    require_footing(bench, loses=False)
    stage = await guarded_stage(bench)
    require(bench, "rewind")
    # Each call gets new passes, since a store may remember its first refusal.
    for subject in one_of_each_call(bench):
        lost, unended = [(await running_turn(stage)).holder for _ in range(2)]
        await bench.checkpointer.record(lost, "seen", 1)
        await bench.harness.lose_records(bench.at, lost.workflow, 1)
        senders = {
            "has lost a record": Sender(lost, has_ended=False),
            "has lost its end": Sender(unended, has_ended=True),
        }
        await _all_are_refused(stage, [subject], senders)
        await fenced(bench.checkpointer.record(lost, "next", 1), f"a record after {subject}")


def _footing_of(bench: Bench, holder: Pass) -> Footing:
    footings: Footings = find(bench.checkpointer, "footings")
    return footings.of(holder)


@shows("DUR-GUARD-LOSS")
async def a_pass_builds_on_its_crossings(bench: Bench) -> None:
    """A pass is fenced if the server has lost its latest write to another workflow."""
    require_footing(bench, loses=False)
    stage = await guarded_stage(bench)
    holder = (await running_turn(stage)).holder
    for subject in one_of_each_call(bench):
        before = set(_footing_of(bench, holder).marks)
        async with stage.play(subject) as play:
            await cross(play, Sender(holder, has_ended=False))
        new = _footing_of(bench, holder).marks - before
        holds(any(not key for key, _ in new), f"{subject} is noted with `Footing.crossed`", new)

    async def after_a_lost_crossing() -> Turn:
        turn = await running_turn(stage)
        footing = _footing_of(bench, turn.holder)
        # Simulates a write that the server has acknowledged and then lost.
        footing.crossed(*footing.begin_crossing())
        return turn

    for name, call in {**RECORDS, **ENDS, **WAITS}.items():
        what = f"{name} after the loss of a write to another workflow"
        await fenced(call(stage.store, await after_a_lost_crossing()), what)
    holder = (await after_a_lost_crossing()).holder
    what = "whether a write to another workflow is refused after the loss of an earlier one"
    same(await is_refused(stage.store, holder, "deliver", bench.workflow()), True, what)
