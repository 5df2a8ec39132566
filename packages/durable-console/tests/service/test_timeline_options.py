"""The timeline of a workflow with a delay, a deadline, a checkpoint and a wrapped message."""

from shop import HOUR, Shop

from durable_console._service.timeline import build_timeline
from durable_core import Retry, Run, checkpoint, send, start, status


async def test_the_timeline_shows_options_the_last_checkpoint_and_plain_messages():
    shop = Shop()

    async def copy() -> None:
        await checkpoint(1)
        await checkpoint(2)
        raise ConnectionError

    async def body(run: Run):
        await run.step("copy", copy, retry=Retry(first=HOUR, most=HOUR))

    async def timeline():
        history = await shop.store.checkpointer.history("w")
        return build_timeline(await status(shop.store, "w"), history, None, shop.clock.now())

    await start(shop.store, "w", delay=HOUR, deadline=5 * HOUR)
    await send(shop.store, "w", "hello", start=None)
    await shop.settle(body)
    early = await timeline()
    assert [row.name for row in early.rows] == ["delayed start", "deadline of the workflow"]
    assert [message.value for message in early.messages] == ["hello"]
    await shop.settle(body, HOUR)
    rows = {row.name: row for row in (await timeline()).rows}
    assert rows.keys() == {"delayed start", "deadline of the workflow", "copy", "copy: checkpoint"}
    assert rows["copy: checkpoint"].written.value == 2
