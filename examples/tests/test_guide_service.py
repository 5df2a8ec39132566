"""A service and its tests, written from the README and the guides, with three imports of ours."""

from datetime import datetime, timedelta

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere, skip_time
from durable_flow import BlockingClient, Finished, Retry, Run, eager, workflow
from durable_flow.schedule import schedule

client = BlockingClient("sqlite:///shop.db")


@client.job(name="pack", retry=Retry(attempts=3))
def pack(item: str) -> str:
    return f"{item} in a box"


@workflow
async def order(run: Run, items: list[str]) -> list[str]:
    boxes = await run.each("pack", pack, items, at_once=4, retry=Retry(attempts=3))
    is_paid = await run.awaiting("paid", bool, timeout=timedelta(days=2), default=False)
    return boxes if is_paid else []


@workflow
async def sample(run: Run, due: datetime) -> str:
    return await run.step("pack", pack, f"the sample of {due:%A}")


def test_the_job_runs():
    with eager():
        assert pack.delay("tea").result() == Finished("tea in a box")


async def test_an_order_survives_every_crash():
    survived = await crash_everywhere(order, {"paid": True}, value=["tea", "jam"])
    assert survived.value == ["tea in a box", "jam in a box"]


async def test_a_paid_order_ends_beside_the_schedule():
    store = MemoryDurable(clock=ManualClock())
    await schedule(store, sample, "0 8 * * *", missed="last")
    await order.start(store, 42, ["tea"])
    await skip_time(store, [order, sample], until=timedelta(days=1))
    assert [info.status for info in await sample.runs(store)] == ["succeeded"]

    await order.signal(store, 42, "paid", True)
    await skip_time(store, [order, sample], until=order.id(42))
    assert await order.result(store, 42) == Finished(["tea in a box"])
