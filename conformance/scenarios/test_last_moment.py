"""`datetime.max` is a common way to write "no deadline"."""

from datetime import UTC, datetime

from durable_flow.runtime import Run, Worker, start

LAST = datetime.max.replace(tzinfo=UTC)


async def test_a_workflow_that_sleeps_until_then_is_listed(durable):
    async def offer(run: Run) -> None:
        await run.sleep("expiry", LAST)

    await start(durable, "offer/1")
    await Worker(durable).settle(offer)
    [one] = await durable.workflows()
    assert (one.state, one.due.year) == ("sleeping", LAST.year)
