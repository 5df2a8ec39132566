"""Lost replies: the store's client repeats the call, gets the same result, and writes once."""

from contextlib import suppress
from dataclasses import replace

from durable_conformance._models.programs.model import has_method
from durable_conformance._suite._common import started, transacts
from durable_conformance._suite._lossy_connection import Line, Unanswered, line
from durable_conformance._suite._lost_replies import (
    lose_each_reply,
    lose_replies_of_sweep,
    writes_named,
)
from durable_conformance._suite._scenes import Target
from durable_conformance._suite._writes import writes_of
from durable_conformance._suite.transact import effect
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, same
from durable_core.contract import Recorded, Streams


@shows("ANY-REPEAT", "wire")
async def a_lost_reply_changes_no_answer(bench: Bench) -> None:
    """Whichever reply of a write is lost, it raises, or returns and writes as usual."""
    if has_method(bench, "sweep"):
        async with line(bench) as wire:
            await lose_replies_of_sweep(bench, wire)
    elsewhere = ("scheduler.", "checkpointer.publish", "checkpointer.transact", "deliver_or_start")
    writes = [one for one in writes_of(bench) if not one.method.startswith(elsewhere)]
    await lose_each_reply(bench, writes)
    # Unlike `attempt`, `lossy` requires the store to retry instead of raising.
    make = Line.attempt if "repeat" in bench.harness.absent else Line.lossy
    # The checks above ignore the count of removed records, which a caller's repeat changes.
    async with line(bench) as wire:
        for remove in (wire.durable.checkpointer.discard, wire.durable.delete):
            with suppress(Unanswered):
                count = await make(wire, remove(await started(bench)), "a removal", 0)
                same(count, 1, "the count of a discard or a delete whose first reply was lost")


@shows("ANY-REPEAT", "wire")
async def nor_a_wakeup(bench: Bench) -> None:
    """Whichever reply a write of the scheduler loses, it leaves the same wakeup."""
    await lose_each_reply(bench, writes_named(bench, "scheduler."))


@shows("ANY-REPEAT", "wire", "streams")
async def nor_publishes_twice(bench: Bench) -> None:
    """Whichever reply publish loses, it adds its entries once, and returns their last number."""

    async def returns_the_last_number(on: Target) -> bool:
        number = await on.as_a(Streams).publish(on.holder, "step", [1, 2])
        entries = await bench.streams.published(on.workflow)
        same([one.value for one in entries], [1, 2], "what is published")
        return number == entries[-1].number

    writes = writes_named(bench, "checkpointer.publish")
    await lose_each_reply(bench, [replace(one, call=returns_the_last_number) for one in writes])


@shows("ANY-REPEAT", "wire", "effects", when=transacts)
async def nor_applies_an_effect_twice(bench: Bench) -> None:
    """Whichever reply transact loses, it applies its effect once and returns its value."""
    await lose_each_reply(bench, writes_named(bench, "checkpointer.transact"))


@shows("CKP-TRANSACT-DECIDED", "wire", "effects", when=transacts)
async def a_commit_without_an_answer_is_not_called_decided(bench: Bench) -> None:
    """If transact raises after it has lost the reply to its commit, the error does not have
    `durable_decided`.
    """
    async with line(bench) as wire:
        for position in wire.positions():
            holder = await bench.claim(bench.workflow())
            call = wire.durable.checkpointer.transact(holder, "k", effect(bench, "c"))
            try:
                await wire.attempt(call, "transact", position)
            except Unanswered as raised:
                if "k" in await bench.checkpointer.load(holder.workflow):
                    is_decided = getattr(raised.__cause__, "durable_decided", False) is True
                    same(is_decided, False, "`durable_decided` of a commit without an answer")


@shows("CKP-CLAIM-REPEAT", "wire")
async def a_claim_whose_reply_was_lost_is_granted(bench: Bench) -> None:
    """The client gets the pass that the store granted, which is the current one; another is
    refused.
    """
    async with line(bench) as wire:
        for position in wire.positions():
            claim = wire.durable.checkpointer.claim(bench.workflow(), LONG, LONG)
            try:
                holder = await wire.lossy(claim, "claim", position)
            except Unanswered:
                continue
            holds(holder is not None, "a claim whose reply was lost is granted", holder)
            assert holder is not None
            given = await answers(
                bench.checkpointer.record(holder, "k", 1),
                "a record by the pass whose claim was repeated",
            )
            same(given, Recorded(1, True), "what it gets")
            same(await bench.checkpointer.claim(holder.workflow, LONG, LONG), None, "another claim")


@shows("CKP-CLAIM-REPEAT", "wire")
async def a_refusal_stays_one(bench: Bench) -> None:
    """A claim that was refused, and whose reply was lost, is refused."""
    async with line(bench) as wire:
        holder = await bench.claim(bench.workflow())
        same(
            await wire.lossy(
                wire.durable.checkpointer.claim(holder.workflow, LONG, LONG), "a refused claim"
            ),
            None,
            "what it gives",
        )


@shows("CKP-APPEND-REPEAT", "wire")
async def an_append_whose_reply_was_lost_is_one_entry(bench: Bench) -> None:
    """One entry, whose key the client gets, also after many others; two calls are still two."""
    async with line(bench) as wire:
        workflow, keys = bench.workflow(), list[str]()
        for number in range(40):
            call = wire.durable.checkpointer.append(workflow, "same")
            keys.append((await wire.lossy(call, "append") if number % 8 == 0 else await call).key)
        keys.append((await wire.lossy(wire.durable.deliver(workflow, "same"), "deliver")).key)
        same(
            list(await bench.checkpointer.load(workflow)),
            keys,
            "the keys of load, and what the calls gave",
        )


@shows("SCH-NEXT-REPEAT", "wire", short=True)
async def a_take_whose_reply_was_lost_is_no_lapse(bench: Bench) -> None:
    """The client gets the delivery that was taken, at attempt one, and can acknowledge it."""
    async with line(bench) as wire:
        scheduler = wire.durable.scheduler
        for position in wire.positions():
            workflow = bench.workflow()
            await scheduler.make_due(workflow)
            try:
                delivery = await wire.lossy(scheduler.next_delivery(NOW), "a take", position)
            except Unanswered:
                await scheduler.cancel(workflow)
                continue
            holds(delivery is not None, "a take whose reply was lost gives the delivery", delivery)
            assert delivery is not None
            same(
                (delivery.workflow, delivery.attempt, delivery.lapses),
                (workflow, 1, 0),
                "workflow, attempt and lapses",
            )
            await scheduler.done(delivery)
        await bench.elapse(scheduler.lease)
        await bench.nothing_due("each delivery was acknowledged")


@shows("DUR-BEGIN-REPEAT", "wire")
async def a_begin_whose_reply_was_lost_is_one_turn(bench: Bench) -> None:
    """The client gets the turn that was begun: its pass writes, its delivery is at attempt one, and
    no second one is out.
    """
    async with line(bench) as wire:
        for position in wire.positions():
            workflows = [await started(bench), await started(bench)]
            with suppress(Unanswered):
                turns = await wire.lossy(wire.durable.begin(NOW, LONG), "begin", position)
                same(len(turns), 1, "the number of turns")
                (turn,) = turns
                same((turn.delivery.attempt, turn.delivery.lapses), (1, 0), "attempt and lapses")
                record = bench.checkpointer.record(turn.holder, "r", 1)
                same(await answers(record, "a record of the turn"), Recorded(1, True), "its answer")
                both = [turn, *await answers(wire.durable.begin(NOW, LONG), "begin")]
                taken = {one.holder.workflow for one in both}
                same(taken, set(workflows), "the workflows of this turn and the next")
            for workflow in workflows:
                await bench.durable.delete(workflow)
