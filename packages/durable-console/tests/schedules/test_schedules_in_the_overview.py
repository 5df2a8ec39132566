"""The overview reports a schedule that keeps skipping, and not one that only sleeps."""

import json
from datetime import timedelta

import pytest
from desk import text_of

from durable_flow.runtime import Run, Worker, cancel
from durable_flow.schedule import schedule

HOUR = timedelta(hours=1)


@pytest.mark.parametrize("how", ["sleeps", "waits"])
async def test_a_schedule_needs_attention_while_it_keeps_skipping(desk, how):
    async def prices(run: Run) -> None:
        await (run.sleep("hang", 99 * HOUR) if how == "sleeps" else run.awaiting("go", bool))

    async def pass_by(hours):
        for _ in range(hours):
            desk.clock.advance(HOUR)
            await Worker(desk.store).settle({"prices": prices})

    await schedule(desk.store, "prices", "@hourly", overlap="skip")
    await pass_by(3)
    assert "has skipped 2 runs in a row, the first " in await desk.cli("schedules")
    assert await desk.verdicts("has skipped") == []
    await pass_by(2)
    for path in "overview", "schedules":
        text = text_of(await desk.page(path))
        assert "1 schedule keeps skipping runs" in text
        assert "has skipped 4 runs in a row" in text
    assert await desk.verdicts("has skipped 4 runs") == ["bad"]
    await cancel(desk.store, json.loads(await desk.cli("schedules", "--json"))["last_run"])
    await Worker(desk.store).settle({"prices": prices})
    assert await desk.verdicts("has skipped") == []


async def test_a_sleeping_schedule_with_a_key_is_no_name(desk):
    await schedule(desk.store, "statement", "@monthly", key="acme")
    await Worker(desk.store).settle({"statement": lambda run: run.input(object)})
    assert "schedule:" not in await desk.cli("names") + await desk.page("overview")
