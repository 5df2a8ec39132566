"""What a pass reports when it ends: its waits, its failure and the last message it has read."""

from asyncio.tasks import sleep

from durable_conformance._suite._common import (
    SECOND,
    begun,
    co_commits,
    held,
    lists,
    taken_over,
    together,
    unchanged,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, holds, raises, same
from durable_core.contract import Failure, Recorded, Turn, Wait
from durable_core.errors import Unread


@shows("DUR-FINISH-UNREAD")
async def a_message_that_the_pass_has_not_seen_stops_it(bench: Bench) -> None:
    """With an unread message, `finish` with `seen` raises Unread, and works once that is read."""
    turn = await begun(bench)
    workflow, seen = turn.holder.workflow, ""
    for number in range(2):
        entry = await bench.durable.deliver(workflow, number)
        async with unchanged(bench, workflow, "a finish with an unread message"):
            refused = await raises(
                bench.durable.finish(turn, 1, seen=seen), Unread, "finish with an unread message"
            )
        same(refused.workflow, workflow, "the workflow that the error names")
        await held(bench, workflow, "its finish was refused")
        holds(
            await bench.durable.renew(turn) is not None,
            "the turn continues after a refused finish",
            "lost",
        )
        seen = entry.key
    same(
        await answers(bench.durable.finish(turn, 1, seen=seen), "finish"),
        Recorded(1, True),
        "what finish gives",
    )
    await bench.no_turn("it is finished")


@shows("DUR-FINISH-UNREAD")
async def finish_without_seen_ignores_unread_messages(bench: Bench) -> None:
    """A pass that does not say what it has seen finishes, whatever is in the inbox."""
    turn = await begun(bench)
    await bench.durable.deliver(turn.holder.workflow, "late")
    same(
        await answers(bench.durable.finish(turn, 1), "finish without `seen`"),
        Recorded(1, True),
        "what it gives",
    )


@shows("DUR-FINISH-UNREAD")
async def nor_when_it_is_repeated(bench: Bench) -> None:
    """Repeating a finish that committed returns its outcome, though a message came since."""
    turn = await begun(bench)
    await bench.durable.finish(turn, "done", seen="")
    await bench.durable.deliver(turn.holder.workflow, "late")
    again = await answers(bench.durable.finish(turn, "done", seen=""), "a repeated finish")
    same(again, Recorded("done", True), "what a repeated finish gives")


@shows("DUR-FINISH-UNREAD", when=co_commits)
async def no_message_slips_between(bench: Bench) -> None:
    """However a message and a finish fall together, the message comes after the outcome, or the
    finish is refused.
    """
    other = await bench.open()
    for turns_of_the_loop in range(20):
        turn = await begun(bench)

        async def finish(turn: Turn = turn, wait: int = turns_of_the_loop % 5) -> bool:
            for _ in range(wait):
                await sleep(0)
            try:
                await bench.durable.finish(turn, "done", seen="")
            except Unread:
                return False
            return True

        async def send(workflow: str = turn.holder.workflow) -> bool:
            await other.deliver(workflow, "message")
            return True

        finished, _ = await answers(together(finish(), send()), "finish beside a message")
        keys = list(await bench.checkpointer.load(turn.holder.workflow))
        same(
            keys.index("outcome:") if finished else len(keys),
            1 if finished else 2,
            f"the position of the outcome in {keys}",
        )
        await bench.durable.delete(turn.holder.workflow)


# --------------------------------------------------------------------------------- what a pass says


async def told(
    bench: Bench, workflow: str, promised: tuple[tuple[Wait, ...], Failure | None], when: str
) -> None:
    """Checks the waits and the failure that the catalog shows for a workflow."""
    waiting, failure = promised
    (listed,) = await answers(bench.catalog.workflows(prefix=workflow), "workflows")
    same(listed.waiting, waiting, f"what it waits for, {when}")
    seen = await answers(bench.catalog.failure(workflow), "failure")
    same(
        seen and (seen.reason, seen.trace),
        failure and (failure.reason, failure.trace),
        f"its last failure, {when}",
    )
    same(
        (listed.reason, listed.failed_at),
        (seen and seen.reason, seen and seen.at),
        f"the failure in its line, {when}",
    )
    if seen is not None and failure is not None:
        now = await bench.scheduler.now()
        holds(
            failure.at <= seen.at <= now,
            f"the failure has the store's time, between {failure.at} and {now}",
            seen,
        )


async def until_the_next_end(
    bench: Bench, workflow: str, promised: tuple[tuple[Wait, ...], Failure | None]
) -> None:
    """Checks that the catalog shows a report while the workflow waits, reruns and is requeued."""
    await told(bench, workflow, promised, "while it waits")
    await bench.scheduler.make_due(workflow, revive=True)
    turn = await bench.turn(workflow)
    await told(bench, workflow, promised, "while it runs again")
    await bench.durable.hand_back(turn, NOW)
    await told(bench, workflow, promised, "after it was requeued")


@shows("DUR-PAUSE-SAID", when=lists)
async def the_catalog_shows_what_it_waits_for(bench: Bench) -> None:
    """Waits and failure are shown until another pass pauses, fails or finishes; each end replaces
    all of it.
    """
    turn = await begun(bench)
    workflow, at = turn.holder.workflow, turn.holder.at
    answers = r'bool|"not\u0020now"'
    waits = (
        Wait("value", "is approved", None, answers),
        Wait("time", "until:tea", at + LONG),
        Wait("message", "inbox", None),
    )
    same(
        (await bench.catalog.workflows(prefix=workflow))[0].waiting,
        (),
        "what a workflow waits for whose first pass runs",
    )
    await bench.durable.pause(
        turn, at + LONG, waiting=waits, reason="it broke", trace="line 1\nline 2"
    )
    await until_the_next_end(bench, workflow, (waits, Failure("it broke", at, "line 1\nline 2")))
    await bench.durable.pause(await bench.turn(workflow), None, waiting=list(waits[:1]))
    await until_the_next_end(bench, workflow, (waits[:1], None))
    await bench.durable.finish(await bench.turn(workflow), "done")
    await told(bench, workflow, ((), None), "when it is finished")


@shows("DUR-KEEP-SAID", when=lists)
async def what_a_turn_waits_for_can_be_answered(bench: Bench) -> None:
    """Waits that a heartbeat reports can be signalled during the turn. The last failure stays."""
    turn = await begun(bench)
    workflow, at = turn.holder.workflow, turn.holder.at
    await bench.durable.fail(turn, "it broke", SECOND / 100)
    await bench.elapse(SECOND / 50)
    turn = await bench.turn(workflow)
    waits = (Wait("value", "approved", None, "bool"), Wait("value", "shipped", at + LONG))
    for waiting in (waits, waits[1:]):
        same(
            await bench.durable.renew(turn, waiting=waiting) is None,
            False,
            "whether renew with waits gives nothing",
        )
        (shown,) = await bench.catalog.workflows(prefix=workflow)
        same(
            (shown.state, shown.waiting, shown.reason),
            ("running", waiting, "it broke"),
            "what is shown of a turn that waits",
        )
        await answers(
            bench.durable.arrive(workflow, waiting[0].key, True, asked=True),
            "an answer to a turn that waits",
        )
    await bench.durable.renew(turn, waiting=())
    same(
        (await bench.catalog.workflows(prefix=workflow))[0].waiting,
        (),
        "what a turn waits for that waits for nothing more",
    )


@shows("DUR-FAIL-SAID", when=lists)
async def and_why_it_failed(bench: Bench) -> None:
    """Reason, traceback and time are shown while it is retrying or failed, until
    another pass ends otherwise.

    What it waited for before is shown as well, and can be answered.
    """
    turn = await begun(bench)
    workflow, at = turn.holder.workflow, turn.holder.at
    waits = (Wait("value", "approved", None),)
    await bench.durable.pause(turn, at, waiting=waits)
    turn = await bench.turn(workflow)
    for again_in in (LONG, None):
        await bench.durable.fail(turn, "it broke", again_in, trace="line 1")
        await until_the_next_end(bench, workflow, (waits, Failure("it broke", at, "line 1")))
        turn = await bench.turn(workflow)
    await bench.durable.pause(turn, None)
    await told(bench, workflow, ((), None), "after a pass without a failure")
    await bench.durable.delete(workflow)
    same(await bench.catalog.failure(workflow), None, "the failure of an unknown workflow")


@shows("DUR-FAIL-SAID", when=lists, short=True)
async def a_superseded_pass_has_nothing_to_say(bench: Bench) -> None:
    """Neither pause nor fail by a pass that lost its workflow changes what is shown."""
    old, new = await taken_over(bench)
    await bench.durable.fail(old, "stale", LONG, trace="stale")
    await bench.durable.pause(old, None, waiting=[Wait("value", "stale", None)])
    await told(bench, new.holder.workflow, ((), None), "after the ends of a superseded pass")
