"""Footed: a pass is fenced once the server has lost a record that it has seen, and only then."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager, suppress

from durable_conformance._suite._common import (
    begun,
    interleaves,
    require,
    together,
    transacts,
    unchanged,
)
from durable_conformance._suite._footing import (
    ENDS,
    HEARTBEATS,
    KEY,
    RECORDS,
    WAITS,
    Call,
    Sight,
    own_turn,
    require_footing,
    sights,
)
from durable_conformance._suite._lossy_connection import Unanswered, line
from durable_conformance._suite.guest import apply, host_of, in_plain_thread
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import NotShown, answers, fenced, holds, same
from durable_conformance._support.suspensions import MOST_WAITS, interpose
from durable_core import keys
from durable_core.contract import Durable, Host, Turn
from durable_core.errors import Fenced


@asynccontextmanager
async def _after_loss(bench: Bench, see: Sight) -> AsyncGenerator[Turn]:
    """Yields a turn whose last seen records the server has lost.

    Each call gets a turn of its own, because a store may remember its first refusal.
    """
    async with own_turn(bench) as turn:
        count = await see(bench, turn.holder)
        await bench.harness.lose_records(bench.at, turn.holder.workflow, count)
        yield turn


async def _is_refused(bench: Bench, turn: Turn, call: Call, what: str) -> None:
    """Checks that a call raises `Fenced`, changes no record, and leaves the claim held."""
    workflow = turn.holder.workflow
    async with unchanged(bench, workflow, what):
        await fenced(call(bench.durable, turn), what)
    same(await bench.durable.result(workflow), None, f"the result after {what}")
    same(await bench.checkpointer.claim(workflow, LONG, LONG), None, f"a claim after {what}")


async def _all_are_refused(bench: Bench, calls: Mapping[str, Call]) -> None:
    require_footing(bench)
    for seen, see in sights(bench).items():
        for name, call in calls.items():
            async with _after_loss(bench, see) as turn:
                await _is_refused(bench, turn, call, f"{name}, after the loss of {seen}")


async def _all_report_a_lost_claim(bench: Bench, calls: Mapping[str, Call]) -> None:
    """Checks that each call reports a lost claim after a loss, and that the pass stays fenced."""
    require_footing(bench)
    for seen, see in sights(bench).items():
        for name, call in calls.items():
            async with _after_loss(bench, see) as turn:
                what = f"{name}, after the loss of {seen}"
                answer = await answers(call(bench.durable, turn), what)
                holds(not answer, f"{what}: reports a lost claim", answer)
                await _is_refused(bench, turn, RECORDS["record"], f"record after {what}")


async def _goes_on(store: Durable[object], turn: Turn, when: str) -> None:
    """Checks that the turn's heartbeats and records still work."""
    for name, call in {**HEARTBEATS, **RECORDS}.items():
        answer = await answers(call(store, turn), f"{name} {when}")
        holds(bool(answer), f"{name} {when}: the claim is held", answer)


# ------------------------------------------------------------------------------------- after a loss


@shows("CKP-FOOTING")
async def nothing_is_recorded_over_a_gap(bench: Bench) -> None:
    """`record` is fenced after the loss of a record that the pass wrote, loaded or found."""
    await _all_are_refused(bench, RECORDS)


@shows("CKP-FOOTING")
async def the_run_does_not_end(bench: Bench) -> None:
    """`finish` and `restart` are fenced after the loss of a record that the pass has seen."""
    await _all_are_refused(bench, ENDS)


@shows("CKP-FOOTING")
async def the_workflow_does_not_wait_or_fail(bench: Bench) -> None:
    """`pause` and `fail` are fenced after a loss, or the workflow would wait at the wrong step."""
    await _all_are_refused(bench, WAITS)


@shows("CKP-FOOTING", when=transacts)
async def no_effect_runs(bench: Bench) -> None:
    """After a loss, `transact` is fenced before its effect begins."""
    require_footing(bench)
    require(bench, "effects")
    runs = list[None]()
    watched = bench.effects.inside("refused", lambda: runs.append(None))
    effect = bench.effects.add("refused", 1) if watched is None else watched
    await _all_are_refused(
        bench,
        {"transact": lambda store, turn: store.checkpointer.transact(turn.holder, "next", effect)},
    )
    same(len(runs), 0, "how often the effect of a refused transact began")
    same(await bench.effects.applied("refused"), 0, "how often it was applied")


@shows("CKP-FOOTING", of=Host)
async def a_guest_does_no_work(bench: Bench) -> None:
    """After a loss, `Guest.apply` is fenced before its work begins, so a commit stores nothing."""
    require_footing(bench)
    require(bench, "joined")
    guest = await host_of(bench).guest()
    runs = list[None]()

    async def work() -> object:
        runs.append(None)
        return 1

    async def call(_: Durable[object], turn: Turn) -> object:
        try:
            applying = guest.apply(application.connection, turn.holder, "next", work)
            return await in_plain_thread(applying)
        finally:
            application.commit()

    with bench.harness.blocking_application(bench.at) as application:
        await _all_are_refused(bench, {"a guest's apply": call})
    same(len(runs), 0, "how often the work of a refused apply began")


@shows("CKP-FOOTING")
async def a_heartbeat_reports_a_lost_claim(bench: Bench) -> None:
    """After a loss, `renew` reports a lost claim, or a long step could miss a cancellation."""
    await _all_report_a_lost_claim(bench, HEARTBEATS)


@shows("CKP-FOOTING")
async def so_does_extend(bench: Bench) -> None:
    """After a loss, `extend` reports a lost claim, or a step with a timeout would still begin."""
    await _all_report_a_lost_claim(
        bench, {"extend": lambda store, turn: store.checkpointer.extend(turn.holder, LONG, LONG)}
    )


@shows("CKP-FOOTING")
async def another_record_does_not_stand_in(bench: Bench) -> None:
    """A loss is still noticed after others have written as many records again, under any keys."""
    require_footing(bench)
    for seen, see in sights(bench).items():
        for under in ("the same key", "another key"):
            async with own_turn(bench) as turn:
                workflow = turn.holder.workflow
                count = await see(bench, turn.holder)
                lost = list(await bench.checkpointer.history(workflow))[-count:]
                await bench.harness.lose_records(bench.at, workflow, count)
                for key in lost:
                    if under == "another key":
                        await bench.checkpointer.supply(workflow, f"not {key}", "seen")
                    elif key.startswith(keys.INBOX):
                        await bench.checkpointer.append(workflow, "news")
                    else:
                        await bench.checkpointer.supply(workflow, key, "news")
                what = f"record, with a new record under {under} in place of {seen}"
                await _is_refused(bench, turn, RECORDS["record"], what)


@shows("CKP-FOOTING")
async def a_later_load_does_not_hide_the_loss(bench: Bench) -> None:
    """A pass stays fenced after a later `load`, since it has already acted on the lost record."""
    require_footing(bench)
    for seen, see in sights(bench).items():
        async with _after_loss(bench, see) as turn:
            await bench.checkpointer.supply(turn.holder.workflow, "news", 1)
            await bench.checkpointer.load(turn.holder.workflow)
            what = f"record, after the loss of {seen} and a load"
            await _is_refused(bench, turn, RECORDS["record"], what)


@shows("CKP-FOOTING")
async def a_write_in_flight_does_not_prove_another(bench: Bench) -> None:
    """A write that was in flight does not hide the loss of another record, written meanwhile."""
    require_footing(bench)
    losses = 0
    for wait in range(MOST_WAITS):
        async with own_turn(bench) as turn:
            is_reached, has_lost = await _lose_beside_a_write(bench, turn, wait)
            if has_lost:
                what = f"record, after the loss of one of two parallel writes (at wait {wait})"
                await _is_refused(bench, turn, RECORDS["record"], what)
                losses += 1
        if not is_reached:
            break
    if not losses:
        raise NotShown("the two writes may always have shared a commit")


async def _lose_beside_a_write(bench: Bench, turn: Turn, wait: int) -> tuple[bool, bool]:
    """Loses a record during a held write. Returns whether it was held, and whether one was lost."""
    checkpointer, workflow = bench.checkpointer, turn.holder.workflow
    has_lost = False

    async def write_slowly() -> None:
        with suppress(Fenced):
            await checkpointer.record(turn.holder, "slow", 1)

    async def write_and_lose() -> None:
        nonlocal has_lost
        is_earlier = "slow" in await checkpointer.history(workflow)
        await checkpointer.record(turn.holder, "quick", 1)
        is_later = "slow" not in await checkpointer.history(workflow)
        # Otherwise both records may be one commit, and no server loses half of a commit.
        if is_earlier or is_later:
            await bench.harness.lose_records(bench.at, workflow, 1)
            has_lost = True

    return await interpose(wait, write_slowly(), write_and_lose), has_lost


@shows("CKP-FOOTING", when=interleaves)
async def nor_does_an_effect_in_flight(bench: Bench) -> None:
    """The record of a running effect does not hide the loss of another one, written meanwhile."""
    require_footing(bench)
    require(bench, "effects")
    turn = await begun(bench)

    async def write_and_lose() -> None:
        await bench.checkpointer.record(turn.holder, "quick", 1)
        await bench.harness.lose_records(bench.at, turn.holder.workflow, 1)

    effect = bench.effects.meanwhile("slow", write_and_lose)
    if effect is None:
        raise NotShown("the harness has no effect that awaits a call")
    with suppress(Fenced):
        await bench.checkpointer.transact(turn.holder, "slow", effect)
    what = "record, after the loss of a record that was written during an effect"
    await _is_refused(bench, turn, RECORDS["record"], what)


@shows("CKP-FOOTING")
async def the_workflow_is_given_back_and_goes_on(bench: Bench) -> None:
    """After a loss, `release` and `hand_back` work, and the next pass writes the lost record."""
    require_footing(bench)
    for seen, see in sights(bench).items():
        what = f"after the loss of {seen}"
        async with _after_loss(bench, see) as turn:
            await answers(bench.checkpointer.release(turn.holder), f"release {what}")
            holder = await bench.claim(turn.holder.workflow)
            await answers(bench.checkpointer.record(holder, KEY, 1), f"the next pass {what}")
        async with _after_loss(bench, see) as turn:
            with suppress(Fenced):
                await bench.durable.finish(turn, 1)
            await answers(bench.durable.hand_back(turn, NOW), f"hand_back {what}")
            later = await bench.turn(turn.holder.workflow)
            await _goes_on(bench.durable, later, f"in the next turn {what}")


# ----------------------------------------------------------------------------------- without a loss


@shows("CKP-FOOTING-KEPT")
async def every_call_works_without_a_loss(bench: Bench) -> None:
    """Without a loss no call is fenced, however the pass saw its records, whoever wrote since."""
    require_footing(bench, loses=False)
    for seen, see in sights(bench).items():
        for name, call in {**ENDS, **WAITS}.items():
            async with own_turn(bench) as turn:
                await see(bench, turn.holder)
                await bench.checkpointer.supply(turn.holder.workflow, "news", 1)
                await answers(call(bench.durable, turn), f"{name} after {seen}")
        async with own_turn(bench) as turn:
            await see(bench, turn.holder)
            await bench.checkpointer.supply(turn.holder.workflow, "news", 1)
            await _goes_on(bench.durable, turn, f"after {seen}")


@shows("CKP-FOOTING-KEPT")
async def the_loss_of_unseen_records_fences_nobody(bench: Bench) -> None:
    """The loss of a message and a signal that the pass has not read does not fence it."""
    require_footing(bench)
    for seen, see in sights(bench).items():
        async with own_turn(bench) as turn:
            workflow = turn.holder.workflow
            await see(bench, turn.holder)
            await bench.checkpointer.append(workflow, "unseen")
            await bench.checkpointer.supply(workflow, "unseen", 1)
            await bench.checkpointer.renew(turn.holder, LONG)
            await bench.harness.lose_records(bench.at, workflow, 2)
            when = f"after {seen}, and the loss of two later ones"
            await _goes_on(bench.durable, turn, when)
            await answers(bench.durable.finish(turn, 1), f"finish {when}")


@shows("CKP-FOOTING-KEPT")
async def parallel_branches_are_not_fenced(bench: Bench) -> None:
    """Concurrent writes, loads and heartbeats of one pass are never fenced, in any reply order."""
    require_footing(bench, loses=False)
    turn = await begun(bench)

    async def branch(name: int) -> None:
        for step in range(3):
            await bench.checkpointer.record(turn.holder, f"{name}/{step}", step)
            await bench.checkpointer.record(turn.holder, f"shared/{step}", name)
            await bench.checkpointer.append(turn.holder.workflow, name)
            await bench.checkpointer.load(turn.holder.workflow)
        await _goes_on(bench.durable, turn, "beside other branches")

    await answers(together(*map(branch, range(12))), "twelve branches", times=4)
    await answers(bench.durable.finish(turn, 1), "finish after the branches")


@shows("CKP-FOOTING-KEPT")
async def a_restart_is_no_loss(bench: Bench) -> None:
    """A restart removes records that the pass has seen, yet its repeat and the next pass work."""
    require_footing(bench, loses=False)
    turn = await begun(bench)
    await bench.checkpointer.record(turn.holder, KEY, 1)
    await bench.durable.restart(turn, 2)
    await answers(bench.durable.restart(turn, 2), "the repeat of a restart")
    await _goes_on(bench.durable, await bench.turn(turn.holder.workflow), "after a restart")


@shows("CKP-FOOTING-KEPT")
async def nor_is_a_lost_reply(bench: Bench) -> None:
    """A lost reply is not a lost record: a `record` or a `restart` can still be retried."""
    require_footing(bench, loses=False)
    require(bench, "wire")
    async with line(bench) as wire:
        store = wire.durable
        for name, call in (("record", RECORDS["record"]), ("restart", ENDS["restart"])):
            for position in wire.positions():
                workflow = bench.workflow()
                await store.arrive(workflow, "input", 1)
                (turn,) = await answers(store.begin(LONG, LONG), "begin")
                await store.checkpointer.record(turn.holder, KEY, 1)
                what = f"{name} with a reply lost at position {position}"
                try:
                    await wire.attempt(call(store, turn), name, position)
                except Unanswered as raised:
                    cause = raised.__cause__
                    holds(not isinstance(cause, Fenced), f"{what}: is not fenced", cause)
                    await answers(call(store, turn), f"the repeat of {what}")
                if name == "record":
                    await _goes_on(store, turn, f"after {what}")
                await bench.durable.delete(workflow)


@shows("CKP-FOOTING-KEPT", of=Host)
async def nor_is_a_rollback(bench: Bench) -> None:
    """A guest's record that the application has rolled back does not count as lost."""
    require_footing(bench, loses=False)
    require(bench, "joined")
    turn = await begun(bench)
    with bench.harness.blocking_application(bench.at) as application:
        await apply(bench, application, turn.holder)
        application.rollback()
    await _goes_on(bench.durable, turn, "after a guest's rollback")
