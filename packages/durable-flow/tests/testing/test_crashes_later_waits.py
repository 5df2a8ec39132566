"""`crash_everywhere` on a workflow that waits for one signal again."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_flow.runtime import Run


async def remind() -> None: ...


async def expense(run: Run) -> int | None:
    for number in range(3):
        if await run.awaiting("approved", bool, timeout=timedelta(days=1), default=False):
            return number
        await run.step(f"remind {number}", remind)
    return None


@pytest.mark.parametrize(
    ("answers", "value"),
    [({}, None), ({"approved": False}, None), ({"approved (durable:wait 3)": True}, 2)],
)
async def test_each_wait_is_crashed(answers, value):
    survived = await crash_everywhere(expense, answers)
    assert survived.value == value


@pytest.mark.parametrize("during_steps", [False, True])
async def test_a_late_answer_reaches_the_second_wait(during_steps):
    runs = []
    await crash_everywhere(
        expense,
        {"approved": True},
        explore=True,
        during_steps=during_steps,
        check=runs.append,
    )
    finished = [run for run in runs if isinstance(run.result, Finished)]
    assert {run.result.value for run in finished} == {0, 1}
    reminded = {run.result.value for run in finished if run.arrived_during}
    assert reminded == ({1} if during_steps else set())


@pytest.mark.slow
async def test_a_late_answer_reaches_the_wait_after_an_asyncio_timeout():
    async def limited(run: Run) -> int | None:
        for number in range(3):
            try:
                await asyncio.wait_for(run.awaiting("approved", bool), 3600)
            except TimeoutError:
                await run.step(f"remind {number}", remind, cancellable=True)
            else:
                return number
        return None

    runs = []
    await crash_everywhere(limited, {"approved": True}, during_steps=True, check=runs.append)
    assert {run.result.value for run in runs if isinstance(run.result, Finished)} == {0, 1}
