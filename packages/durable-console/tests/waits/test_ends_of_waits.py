"""`durable show` and the page say that a wait has timed out, or was cancelled."""

import re
from datetime import timedelta

from desk import Desk

from durable_flow import workflow
from durable_flow.runtime import Run, Worker

HOUR = timedelta(hours=1)


@workflow
async def rental(run: Run) -> None:
    await run.receive("extras", str, after=None, timeout=HOUR)
    await run.sleep("term", 100 * HOUR)


async def test_each_row_says_how_its_wait_has_ended(monkeypatch):
    desk = Desk(monkeypatch)
    await rental.start(desk.store, 1)
    for _ in range(2):
        await Worker(desk.store).settle(rental)
        desk.clock.advance(2 * HOUR)
    await rental.cancel(desk.store, 1)
    await Worker(desk.store).settle(rental)
    assert re.search(r"extras .* timed out\nterm .* cancelled", await desk.cli("show", "rental/1"))
    page = await desk.page("workflow?id=rental/1")
    assert re.findall(r'class="number">([a-z ]+)', page) == ["timed out", "cancelled"]
