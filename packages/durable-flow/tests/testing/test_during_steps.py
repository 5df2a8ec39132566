"""`crash_everywhere(..., during_steps=True)` lets each answer arrive while each step runs."""

import asyncio
from collections import Counter
from datetime import timedelta

import pytest

from durable_conformance.testing import Ended, Messages, crash_everywhere
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run

DAY = timedelta(days=1)
WAITS = {
    "signal": (lambda run: run.awaiting("stop", bool), True),
    "message": (lambda run: run.receive("stop", str, after=None), Messages("enough")),
    "child": (lambda run: run.child("stop", "watchdog/1", returns=int), 1),
}


async def do() -> None:
    pass


def campaign(wait, *, looks=True):
    async def body(run: Run) -> int:
        stop = asyncio.ensure_future(wait(run))
        try:
            for number in range(2):
                if looks and stop.done():
                    return number
                await run.step(f"mail {number}", do)
            return 2
        finally:
            stop.cancel()

    return body


async def results_by_step(body, answers, **options) -> dict[str, set[object]]:
    found = {}

    def note(ended: Ended) -> None:
        for step in ended.arrived_during.values():
            found.setdefault(step, set()).add(ended.result)

    await crash_everywhere(body, answers, during_steps=True, check=note, **options)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("kind", WAITS)
async def test_a_waiting_branch_hears_the_answer_during_each_step(kind):
    """RUN-SETTLE-DURING"""
    wait, answer = WAITS[kind]
    assert await results_by_step(campaign(wait), {"stop": answer}) == {
        "mail 0": {Finished(1)},
        "mail 1": {Finished(2)},
    }


@pytest.mark.slow
async def test_a_loop_that_ignores_its_stop_signal_is_found_only_with_the_option():
    """RUN-SETTLE-DURING"""

    def nothing_follows_the_stop(ended: Ended) -> None:
        if "stop" in ended.arrived_during:
            assert ended.steps[-1] == ended.arrived_during["stop"]

    deaf = campaign(WAITS["signal"][0], looks=False)
    await crash_everywhere(deaf, {"stop": True}, check=nothing_follows_the_stop)
    with pytest.raises(AssertionError, match="with 'stop' arriving while 'mail 0' runs"):
        await crash_everywhere(
            deaf, {"stop": True}, check=nothing_follows_the_stop, during_steps=True
        )


def export(tidy, slipped=None):
    async def body(run: Run) -> str:
        await run.step("prepare", do)
        work = asyncio.create_task(run.step("export", do))
        abort = asyncio.create_task(run.awaiting("abort", bool))
        done, _ = await asyncio.wait([work, abort], return_when=asyncio.FIRST_COMPLETED)
        work.cancel()
        abort.cancel()
        if work in done:
            return "exported"
        if slipped is not None:
            slipped.append("oops")
        await run.step("tidy", tidy)
        return "aborted"

    return body


@pytest.mark.slow
async def test_a_signal_interrupts_the_step_that_it_races():
    found = await results_by_step(export(do), {"abort": True})
    assert found["export"] == {Finished("aborted")}


async def test_the_workflow_is_crashed_on_the_path_of_the_signal():
    with pytest.raises(AssertionError, match=r"'abort' arriving while 'export' runs.*slipped"):
        await crash_everywhere(export(do, []), {"abort": True}, during_steps=True)


async def test_a_step_that_several_arrivals_lead_to_runs_once():
    calls = Counter()

    async def count(what: str) -> None:
        calls[what] += 1

    async def body(run: Run) -> None:
        await run.step("first", count, "first")
        await run.step("second", count, "second")
        if await run.pending("news", str, after=None):
            await run.step("react", count, "react")

    await crash_everywhere(body, {"news": Messages("hello")}, during_steps=True)
    assert calls == {"first": 1, "second": 1, "react": 1}


async def test_an_answer_also_arrives_during_a_step_that_only_a_timeout_leads_to():
    """RUN-SETTLE-DURING: and is not sent a second time."""

    async def expense(run: Run) -> str:
        if await run.awaiting("approved", bool, timeout=DAY, default=False):
            return "approved"
        await run.step("remind", do)
        return "gave up"

    assert await results_by_step(expense, {"approved": True}) == {"remind": {Finished("gave up")}}


async def test_a_def_workflow_finds_the_signal_after_its_step():
    @workflow
    def order(run: BlockingRun) -> bool:
        run.step("pack", do)
        return run.awaiting("paid", bool)

    assert await results_by_step(order, {"paid": True}) == {"pack": {Finished(True)}}
