"""The fencing of a superseded turn, and the result of a workflow."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Callable, Coroutine

from durable_conformance._suite._common import (
    SECOND,
    begun,
    held,
    lapse,
    started,
    taken_over,
    unchanged,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, fenced, holds, same
from durable_core.contract import Failed, Finished, Recorded, Turn


@shows("DUR-TURN-FENCED", short=True)
async def finish_by_a_superseded_pass_changes_neither_half(bench: Bench) -> None:
    """`finish` by a superseded pass is fenced, and leaves the successor's claim and delivery."""
    old, new = await taken_over(bench)
    workflow = new.holder.workflow
    async with unchanged(bench, workflow, "a fenced finish"):
        await fenced(bench.durable.finish(old, "old"), "finish by a superseded pass")
    same(await bench.durable.result(workflow), None, "result after a fenced finish")
    await held(bench, workflow, "the rival's turn is out")
    await bench.nothing_due("the rival's delivery is out")
    await lapse(bench)
    third = await bench.turn(workflow)
    same(
        third.delivery.lapses,
        new.delivery.lapses + 1,
        "the lapses when the rival's delivery expired in its turn",
    )
    same(
        (await answers(bench.durable.finish(third, "new"), "finish by the third")).value,
        "new",
        "what the third's finish gives",
    )


@shows("DUR-TURN-FENCED", short=True)
async def the_other_ends_change_nothing_of_the_rivals(bench: Bench) -> None:
    """pause, fail and hand_back by a superseded pass raise nothing, release nothing and acknowledge
    nothing.
    """
    ends: dict[str, Callable[[Turn], Coroutine[object, object, None]]] = {
        "pause": lambda turn: bench.durable.pause(turn, None),
        "fail": lambda turn: bench.durable.fail(turn, "stale", SECOND),
        "give_up": lambda turn: bench.durable.fail(turn, "stale", None),
        "hand_back": lambda turn: bench.durable.hand_back(turn, NOW),
    }
    for name, end in ends.items():
        old, new = await taken_over(bench)
        await answers(end(old), f"{name} by a superseded pass")
        await held(bench, new.holder.workflow, f"{name} by a superseded pass")
        await bench.nothing_due(f"{name} by a superseded pass")
        same(
            await bench.durable.result(new.holder.workflow),
            None,
            f"result after {name} by a superseded pass",
        )
        holds(
            await bench.durable.renew(new) is not None,
            f"the rival's turn is renewed after {name} by a superseded pass",
            "None",
        )
        await bench.durable.delete(new.holder.workflow)


@shows("DUR-TURN-FENCED", short=True)
async def they_answer_while_the_receipt_is_current(bench: Bench) -> None:
    """A turn that has lost only its claim still acknowledges its delivery, and releases nothing."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.checkpointer.discard(workflow)
    rival = await bench.claim(workflow)
    await answers(bench.durable.pause(turn, None), "pause by a pass whose claim was lost")
    await held(bench, workflow, "the rival's claim")
    await lapse(bench)
    await bench.checkpointer.release(rival)
    await bench.no_turn("its delivery was acknowledged")


@shows("DUR-TURN-FENCED")
async def a_repeated_finish_is_not_fenced(bench: Bench) -> None:
    """Repeated after it committed, finish returns the stored outcome; with another value, `first`
    is false.
    """
    turn = await begun(bench)
    await bench.durable.finish(turn, "done")
    for _ in range(2):
        same(
            await answers(bench.durable.finish(turn, "done"), "a repeated finish"),
            Recorded("done", True),
            "what a repeated finish gives",
        )
    same(
        await answers(bench.durable.finish(turn, "other"), "a finish with another value"),
        Recorded("done", False),
        "what it gives",
    )


@shows("DUR-TURN-FENCED")
async def a_finish_after_another_end_is(bench: Bench) -> None:
    """After pause, fail or hand_back of the same turn finish is Fenced and records nothing."""
    for name in ("pause", "fail", "give_up", "hand_back"):
        turn = await begun(bench)
        if name == "pause":
            await bench.durable.pause(turn, None)
        elif name == "hand_back":
            await bench.durable.hand_back(turn, LONG)
        else:
            await bench.durable.fail(turn, "broken", LONG if name == "fail" else None)
        await fenced(bench.durable.finish(turn, "late"), f"finish after {name} of the same turn")
        same(
            "outcome:" in await bench.checkpointer.load(turn.holder.workflow),
            False,
            f"whether an outcome is recorded after {name}",
        )


# ------------------------------------------------------------------------------------------- result


@shows("DUR-RESULT")
async def it_says_how_the_workflow_ended(bench: Bench) -> None:
    """`result` is None while a workflow runs, and then Finished (also for None) or Failed."""
    other, workflow = await bench.open(), await started(bench)
    for store in (bench.durable, other):
        same(await store.result(workflow), None, "result of a workflow that has not run")
        same(await store.result("nobody's"), None, "result of an unknown id")
    turn = await bench.turn(workflow)
    same(await bench.durable.result(workflow), None, "result of a workflow that runs")
    await bench.durable.finish(turn, None)
    failed = await begun(bench)
    await bench.durable.fail(failed, "reason", None)
    for store in (bench.durable, other):
        same(
            await store.result(workflow),
            Finished(None),
            "result of a workflow that finished with None",
        )
        same(
            await store.result(failed.holder.workflow),
            Failed("reason"),
            "result of a failed workflow",
        )


@shows("DUR-RESULT", real=True)
async def watch_returns_when_it_has_one(bench: Bench) -> None:
    """`watch` returns as soon as there is a result, whoever wrote it, or else after its wait."""
    other = await bench.open()
    for ending in ("finish", "give_up"):
        turn = await begun(bench)
        waiting = asyncio.create_task(other.watch(turn.holder.workflow, LONG))
        await sleep(0.03)
        await (
            bench.durable.finish(turn, 1)
            if ending == "finish"
            else bench.durable.fail(turn, "reason", None)
        )
        await answers(waiting, f"watch, when a {ending} came during its wait")
        await answers(
            other.watch(turn.holder.workflow, LONG), "watch of a workflow that has a result"
        )
    await answers(other.watch(await started(bench), SECOND / 20), "watch whose wait is over")


@shows("DUR-RESULT", "meter", real=True)
async def and_does_not_spin(bench: Bench) -> None:
    """While nothing changes, `watch` makes few requests."""
    workflow, poll = await started(bench), bench.description.poll.total_seconds()
    allowed = 20 + (0.4 / poll if poll else 4)
    async with bench.harness.meter(bench.at, bench.durable) as meter:
        await answers(bench.durable.watch(workflow, SECOND * 0.4), "watch")
        asked = meter.asked
    holds(
        asked <= allowed,
        f"at most {allowed:g} requests in 0.4 s, with a poll interval of {poll:g} s",
        asked,
    )
