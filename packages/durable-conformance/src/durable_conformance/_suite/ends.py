"""How a turn continues and ends: renew, finish, pause, fail, hand_back."""

from durable_conformance._suite._common import (
    SECOND,
    begun,
    free,
    held,
    lapse,
    started,
    unchanged,
    unencodable,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, raises, same
from durable_core.contract import Failed, Finished, Recorded
from durable_core.errors import NotEncodable


@shows("DUR-KEEP", short=True)
async def it_renews_both(bench: Bench) -> None:
    """`renew` every half lease keeps claim and delivery. Both expire a lease after the last."""
    for window in bench.windows():
        store = await bench.open(lease=window)
        workflow = await started(bench)
        (turn,) = await answers(store.begin(NOW, LONG), "begin")
        for _ in range(5):
            watch = bench.stopwatch()
            kept = await answers(store.renew(turn), "renew")
            if kept is None or watch() >= window:
                break
            turn = kept
            await bench.elapse(window / 2)
            rival, delivery = (
                await bench.checkpointer.claim(workflow, LONG, window),
                await bench.scheduler.next_delivery(NOW),
            )
            if watch() >= window:
                break
            same(
                (rival, delivery),
                (None, None),
                "a rival's claim and delivery, half a lease after a renewal",
            )
        else:
            await bench.elapse(window)
            (again,) = await answers(store.begin(LONG, LONG), "begin when the renewals have ended")
            same(
                (again.delivery.attempt, again.delivery.lapses),
                (2, 1),
                "attempt and lapses when the renewals ended",
            )
            return
        holds(bench.manual is False, "renew of a turn that is current gives a turn", "None")
        await bench.durable.delete(workflow)


@shows("DUR-KEEP", short=True)
async def a_lost_claim_leaves_the_delivery(bench: Bench) -> None:
    """`renew` returns None for a lost or released claim, and prolongs nobody's lease."""
    old = await begun(bench)
    await bench.checkpointer.discard(old.holder.workflow)
    await bench.elapse(bench.scheduler.lease / 2)
    same(
        await answers(bench.durable.renew(old), "renew of a turn whose claim is lost"),
        None,
        "what it gives",
    )
    await bench.elapse(bench.scheduler.lease / 2)
    new = await bench.turn(old.holder.workflow)
    same(new.delivery.lapses, 1, "the lapses of a delivery whose turn had lost its claim")
    same(
        await answers(bench.durable.renew(old), "renew of a turn that was taken over"),
        None,
        "what it gives",
    )
    await bench.checkpointer.release(new.holder)
    same(
        await answers(bench.durable.renew(new), "renew of a turn whose claim was released"),
        None,
        "what it gives",
    )


@shows("DUR-FINISH", short=True)
async def it_records_releases_and_answers(bench: Bench) -> None:
    """The outcome is recorded under `outcome:`, the claim is free, and the workflow does not run
    again.
    """
    for value in (("a", 1), None):
        turn = await begun(bench)
        workflow = turn.holder.workflow
        crossed = bench.checkpointer.roundtrip(value)
        same(
            await answers(bench.durable.finish(turn, value), "finish"),
            Recorded(crossed, True),
            "what finish gives",
        )
        same(
            (await bench.checkpointer.load(workflow)).get("outcome:", "nothing"),
            crossed,
            "what is recorded under outcome:",
        )
        same(await bench.durable.result(workflow), Finished(crossed), "result")
        await bench.no_turn("it is finished")
        await free(bench, workflow, "it is finished")
        await lapse(bench)
        await bench.no_turn("it is finished, and the lease is over")


@shows("DUR-FINISH")
async def what_cannot_be_stored_changes_nothing(bench: Bench) -> None:
    """After a `finish` whose value the codec refuses, the turn is intact and can end otherwise."""
    turn, wrong = await begun(bench), unencodable(bench)
    async with unchanged(bench, turn.holder.workflow, "a refused finish"):
        refused = await raises(
            bench.durable.finish(turn, wrong), NotEncodable, "finish with what the codec refuses"
        )
    same(
        (refused.workflow, refused.key),
        (turn.holder.workflow, "outcome:"),
        "the workflow and the key that the error names",
    )
    await held(bench, turn.holder.workflow, "finish was refused")
    same(
        await answers(
            bench.checkpointer.record(turn.holder, "k", 1), "a record after a refused finish"
        ),
        Recorded(1, True),
        "what it gets",
    )
    same(
        (await answers(bench.durable.finish(turn, "right"), "finish")).first,
        True,
        "`first` of the second finish",
    )


@shows("DUR-FINISH")
async def a_newer_wakeup_runs_nothing_more(bench: Bench) -> None:
    """A message that arrived during the last turn does not wake the finished workflow."""
    turn = await begun(bench)
    await bench.durable.deliver(turn.holder.workflow, "late")
    await bench.durable.finish(turn, "done")
    await bench.no_turn("it is finished, though a message came before")


@shows("DUR-PAUSE", short=True)
async def it_releases_and_answers(bench: Bench) -> None:
    """`pause` without a due time releases the claim, and the next wakeup comes as attempt one."""
    workflow = await started(bench)
    await bench.durable.fail(await bench.turn(workflow), "once", SECOND / 100)
    await bench.elapse(SECOND / 50)
    await answers(bench.durable.pause(await bench.turn(workflow), None), "pause")
    await bench.no_turn("it is paused without a due time")
    await bench.checkpointer.release(await free(bench, workflow, "it is paused"))
    await lapse(bench)
    await bench.no_turn("it is paused without a due time, and the lease is over")
    await bench.durable.arrive(workflow, "k", 1)
    same((await bench.turn(workflow)).delivery.attempt, 1, "the attempt after a pause")


@shows("DUR-PAUSE", short=True)
async def it_wakes_when_it_is_due(bench: Bench) -> None:
    """`pause` with a due time wakes the workflow then, or immediately after a newer wakeup."""
    turn = await begun(bench)
    due = await bench.scheduler.now() + bench.window
    await bench.durable.pause(turn, due)
    given = await bench.durable.begin(NOW, LONG)
    holds(not given or await bench.scheduler.now() >= due, f"no turn before {due}", given)
    if not given:
        await bench.checkpointer.release(await free(bench, turn.holder.workflow, "it is paused"))
        await bench.elapse(bench.window)
        given = [await bench.turn(turn.holder.workflow)]
    same(
        (given[0].delivery.attempt, given[0].delivery.lapses),
        (1, 0),
        "attempt and lapses of a sleeper",
    )
    await bench.durable.arrive(turn.holder.workflow, "k", 1)
    await bench.durable.pause(given[0], await bench.scheduler.now() + LONG)
    await bench.turn(turn.holder.workflow)


@shows("DUR-FAIL")
async def or_with_the_attempt_that_is_given(bench: Bench) -> None:
    """`fail` uses the attempt number that is passed, for a worker that counts in its own way."""
    turn = await begun(bench)
    for attempt in (7, 1):
        await answers(
            bench.durable.fail(turn, "broken", LONG, attempt=attempt),
            f"fail with attempt={attempt}",
        )
        await bench.scheduler.make_due(turn.holder.workflow)
        turn = await bench.turn(turn.holder.workflow)
        same(
            (turn.delivery.attempt, turn.delivery.lapses),
            (attempt, 0),
            "attempt and lapses of the next turn",
        )


@shows("DUR-FAIL", short=True)
async def it_comes_back_with_the_attempt_one_higher(bench: Bench) -> None:
    """`fail` releases the claim, and after the delay the next attempt comes, with no lapses."""
    turn = await begun(bench)
    for attempt in (2, 3):
        again_in = bench.window
        watch = bench.stopwatch()
        await answers(bench.durable.fail(turn, "broken", again_in), "fail")
        given = await bench.durable.begin(NOW, LONG)
        holds(not given or watch() >= again_in, f"no turn before {again_in} is over", given)
        same(
            await bench.durable.result(turn.holder.workflow),
            None,
            "result of a workflow that is retrying",
        )
        if not given:
            await bench.checkpointer.release(
                await free(bench, turn.holder.workflow, "its pass failed")
            )
            await bench.elapse(again_in)
            given = [await bench.turn(turn.holder.workflow)]
        turn = given[0]
        same(
            (turn.delivery.attempt, turn.delivery.lapses),
            (attempt, 0),
            "attempt and lapses after a failure",
        )


@shows("DUR-FAIL")
async def without_a_delay_it_is_given_up(bench: Bench) -> None:
    """`fail` without a delay is permanent: the reason is readable, and only a revival reruns it."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await answers(bench.durable.fail(turn, "hopeless: \u00e9", None), "fail without a delay")
    same(await bench.durable.result(workflow), Failed("hopeless: \u00e9"), "result")
    same(await bench.scheduler.given_up(workflow), "hopeless: \u00e9", "given_up")
    await bench.durable.arrive(workflow, "k", 1)
    await bench.no_turn("it has failed")
    await bench.checkpointer.release(await free(bench, workflow, "it has failed"))
    await bench.scheduler.make_due(workflow, revive=True)
    same((await bench.turn(workflow)).delivery.attempt, 1, "the attempt of a revived workflow")
    same(await bench.durable.result(workflow), None, "result of a revived workflow")


@shows("DUR-HAND-BACK", short=True)
async def nothing_is_counted(bench: Bench) -> None:
    """`hand_back` releases the claim, and redelivers after the delay with the same counts."""
    workflow = await started(bench)
    await bench.scheduler.wake_at(
        await bench.take(workflow), await bench.scheduler.now(), attempt=5, lapses=2
    )
    turn = await bench.turn(workflow)
    for again_in in (NOW, bench.window):
        watch = bench.stopwatch()
        await answers(bench.durable.hand_back(turn, again_in), "hand_back")
        given = await bench.durable.begin(NOW, LONG)
        holds(not given or watch() >= again_in, f"no turn before {again_in} is over", given)
        if not given:
            await bench.checkpointer.release(await free(bench, workflow, "it was requeued"))
            if again_in:
                await bench.elapse(again_in)
            given = [await bench.turn(workflow)]
        turn = given[0]
        same(
            (turn.delivery.attempt, turn.delivery.lapses),
            (5, 2),
            "attempt and lapses of what was requeued",
        )


@shows("DUR-HAND-BACK")
async def also_when_the_claim_was_lost(bench: Bench) -> None:
    """A turn whose claim is gone still acknowledges its delivery, immediately and without counting
    an attempt.
    """
    turn = await begun(bench)
    await bench.checkpointer.discard(turn.holder.workflow)
    await bench.durable.hand_back(turn, NOW)
    again = await bench.turn(turn.holder.workflow)
    same(
        (again.delivery.attempt, again.delivery.lapses),
        (1, 0),
        "attempt and lapses of what was requeued",
    )
