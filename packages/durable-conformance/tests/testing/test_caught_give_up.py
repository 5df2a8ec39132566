"""The crash test replays a step's `GiveUp` that the workflow has caught, as a worker does."""

from datetime import timedelta
from unittest.mock import AsyncMock

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere, skip_time
from durable_core import Finished
from durable_flow import GiveUp, Retry, Run, workflow


async def report() -> None: ...


def part_with(reserve, retry, days):
    @workflow
    async def part(run: Run) -> str:
        try:
            return await run.step("reserve", reserve, returns=str, retry=retry)
        except (GiveUp, KeyError):
            await run.step("report", report)
            for day in range(days):
                await run.sleep(f"day {day}", timedelta(days=1))
            return "failed"

    return part


@pytest.mark.parametrize("days", [0, 2])
@pytest.mark.parametrize(
    ("retry", "before"), [(None, []), (Retry(), []), (Retry(), [ConnectionError])]
)
async def test_the_step_runs_as_often_as_on_a_worker(retry, before, days):
    outcomes = [*before, GiveUp("sold out"), "reserved"]
    on_worker, in_test = AsyncMock(side_effect=outcomes), AsyncMock(side_effect=outcomes)

    part, store = part_with(on_worker, retry, days), MemoryDurable(clock=ManualClock())
    await part.start(store, 1)
    assert await skip_time(store, [part], until=part.id(1)) == Finished("failed")

    survived = await crash_everywhere(part_with(in_test, retry, days), raise_once=True)
    assert survived.value == "failed"
    assert in_test.await_count == on_worker.await_count == len(before) + 1


@pytest.mark.parametrize("days", [0, 2])
async def test_twin_another_exception_has_to_be_declared(days):
    with pytest.raises(AssertionError, match="declare what it raises"):
        await crash_everywhere(part_with(AsyncMock(side_effect=KeyError), None, days))
