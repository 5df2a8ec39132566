"""Who holds the slots of a limit, and since when."""

import json
from datetime import timedelta

import pytest
from desk import text_of

from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, start

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
STOCK = Limit("warehouse", at_once=1)


async def test_a_holder_names_its_limit_and_has_held_it_since_it_got_the_slot(desk):
    async def stocktake(run: Run) -> None:
        async with run.hold("lock", STOCK):
            await run.sleep("settle", 3 * HOUR)

    for key in 1, 2:
        await start(desk.store, f"stocktake/{key}")
        await Worker(desk.store).settle({"stocktake": stocktake})
    waiter = await desk.cli("show", "stocktake/2")
    assert "holds" not in waiter
    assert waiter.startswith("stocktake/2 sleeping in step lock; the limit warehouse is taken\n")
    for time in 3 * HOUR, MINUTE:
        desk.clock.advance(time)
        await Worker(desk.store).settle({"stocktake": stocktake})
    assert "holds" not in await desk.cli("show", "stocktake/1")
    assert "holds   the limit warehouse, for 1 min\n" in await desk.cli("show", "stocktake/2")
    assert "holds  stocktake/2, in hold lock, for 1 min\n" in await desk.cli("limits")
    assert "warehouse, at once: 1 of 1 taken" in await desk.cli("limits")
    assert "warehouse for 60 s" in text_of(await desk.page("workflow?id=stocktake/2"))
    limits = text_of(await desk.page("limits"))
    assert "1 of 1 slot taken" in limits
    assert "hold lock, for 60 s" in limits


async def test_a_limit_that_was_raised_is_not_shown_as_exceeded(desk):
    async def stocktake(run: Run) -> None:
        async with run.hold("lock", Limit("warehouse", at_once=await run.input(int))):
            await run.sleep("settle", HOUR)

    for slots in 1, 2:
        await start(desk.store, f"stocktake/{slots}", slots)
        await Worker(desk.store).settle([stocktake])
    assert "at once: 2 taken" in await desk.cli("limits")
    assert "2 slots taken" in await desk.page("limits")
    assert "taken when it was 1 and 2" in await desk.page("limits")


@pytest.mark.parametrize(("step", "size"), [("scan", 5), ("s" * 995, None)], ids=["short", "long"])
async def test_a_step_tells_the_sizes_of_its_concurrency_and_its_rate(desk, step, size):
    printed = []

    async def look() -> None:
        printed.extend(map(json.loads, (await desk.cli("limits", "--json")).splitlines()))

    async def page(run: Run) -> None:
        await run.step(step, look, limit=Limit("ocr", at_once=5, per_hour=100))

    await start(desk.store, "page/1")
    await Worker(desk.store).settle([page])
    assert [(one["name"], one["size"], one["holders"][0]["step"]) for one in printed] == [
        ("ocr, an hour", 100, ""),
        ("ocr, at once", size, step),
    ]
