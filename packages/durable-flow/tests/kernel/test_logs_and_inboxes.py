"""`is_repeat` where one pass replays the function, and an `Inbox` that outlasts the function."""

import asyncio
from contextlib import suppress

from hold_bench import HOUR, Shop

from durable_core import Again, Finished, Run, send
from durable_flow.inbox import Inbox
from durable_flow.logs import is_repeat


async def test_the_workers_retry_repeats_only_the_lines_about_the_exception():
    """RUN-REPEAT-FAILED"""
    shop = Shop()
    lines = []

    def log(line):
        if not is_repeat(line):
            lines.append(line)

    @shop.add
    async def order(run: Run) -> None:
        log("begins")
        await shop.step(run, "read")
        log("has read")
        try:
            await shop.step(run, "write")
        except OSError:
            log("not written")
            raise
        log("begins")

    shop.broken = {"write"}
    await shop.start("order/1")
    await shop.settle(HOUR)
    shop.broken.clear()
    await shop.settle(HOUR)
    assert lines == ["begins", "has read", "not written", "not written", "begins"]


async def test_again_keeps_what_an_inbox_reads_after_the_function_has_returned():
    shop = Shop()

    @shop.add
    async def order(run: Run) -> object:
        if await run.input(bool | None):
            return [one.value for one in await run.pending("rest", str, after=None)]
        handled = []

        async def collect() -> None:
            try:
                await run.sleep("never", HOUR)
            finally:
                with suppress(asyncio.CancelledError):
                    await Inbox(run, "names", str, handled.append).read()

        collecting = asyncio.create_task(collect())
        await run.awaiting("go", bool)
        return Again(not collecting.done())

    await shop.start("order/1")
    await send(shop.store, "order/1", "ada")
    await shop.go("order/1")
    assert await shop.result("order/1") == Finished(["ada"])
