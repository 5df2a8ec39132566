"""Forks and typed workflows, with start options, checkpoints and many children."""

from datetime import datetime
from zoneinfo import ZoneInfo

from shop import HOUR, Shop

from durable_core import Finished
from durable_flow import workflow
from durable_flow.fork import fork
from durable_flow.runtime import Run, checkpoint, last_checkpoint, result, start


async def test_a_fork_has_the_tags_and_no_other_option():
    """RUN-FORK-OPTIONS: it begins at once, after the deadline, and without the checkpoint."""
    shop = Shop()

    async def work() -> int:
        first = last_checkpoint(int, 0)
        await checkpoint(5)
        return first

    async def body(run: Run):
        await run.tag("tag", {"stage": "working"})
        return await run.step("work", work)

    await start(shop.store, "a", delay=HOUR, deadline=HOUR, tags={"customer": 7})
    await shop.settle(body, HOUR)
    shop.clock.advance(2 * HOUR)
    await fork(shop.store, "a", "b", before="work")
    await shop.settle(body)
    assert await shop.result("b") == await shop.result("a") == Finished(0)
    assert await shop.store.tags_of("b") == {"customer": "7", "stage": "working"}


async def test_typed_children_keep_their_types_through_groups(tune):
    tune(children_without_group=2)
    tune(children_in_sequence=2)
    days = [datetime(2030, 1, day, tzinfo=ZoneInfo("Asia/Tokyo")) for day in range(1, 6)]

    @workflow
    async def echo(run: Run, day: datetime) -> datetime:
        return day

    @workflow
    async def week(run: Run) -> list[datetime]:
        return await run.children("day", echo, days, at_once=1)

    shop = Shop()
    await week.start(shop.store, 1)
    await shop.settle([week, echo])
    ended = await result(shop.store, week.id(1), list[datetime])
    assert [(day, day.tzinfo) for day in ended.value] == [(day, day.tzinfo) for day in days]
