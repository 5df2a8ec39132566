"""What a fork keeps of its source's tags, read answers and refused requests."""

import asyncio

import pytest
from shop import Shop

from durable_core import Finished, NotAsked
from durable_flow.fork import fork
from durable_flow.runtime import Again, Run, answer, ask, send, signal, start


async def work() -> None:
    pass


async def order(run: Run):
    await run.step("look", work)
    await run.tag("packed", {"stage": "packed", "hold": None})
    await run.awaiting("picked up", bool)
    await run.tag("shipped", {"stage": "shipped", "carrier": "post", "customer": None})
    await run.step("bill", work)


AT_START = {"stage": "new", "hold": "yes", "customer": "7"}
PACKED = {"stage": "packed", "customer": "7"}
SHIPPED = {"stage": "shipped", "carrier": "post"}


async def shipped():
    shop = Shop()
    await start(shop.store, "a", tags=AT_START)
    await signal(shop.store, "a", "picked up", True)
    await shop.settle(order)
    return shop


@pytest.mark.parametrize(
    ("before", "tags"),
    [
        ("look", AT_START),
        ("packed", AT_START),
        ("picked up", PACKED),
        ("shipped", PACKED),
        ("bill", SHIPPED),
    ],
)
async def test_a_fork_has_the_tags_of_the_fork_point(before, tags):
    """RUN-FORK-OPTIONS: also those that were replaced or removed later, and in a fork of a fork."""
    shop = await shipped()
    await fork(shop.store, "a", "c", before="bill")
    await shop.settle(order)
    await fork(shop.store, "c", "d", before=before)
    await fork(shop.store, "a", "e", before=before)
    assert await shop.store.tags_of("d") == await shop.store.tags_of("e") == tags
    assert await shop.store.tags_of("a") == await shop.store.tags_of("c") == SHIPPED


async def test_a_fork_has_the_tags_of_earlier_iterations():
    """RUN-FORK-OPTIONS: and takes no step's result for tags."""
    shop = Shop()

    async def look() -> dict:
        return {"round": "a result"}

    async def body(run: Run):
        number = await run.input(int)
        await run.step("look", look)
        await run.tag("tag", {"round": number})
        return Again(2) if number == 1 else None

    await start(shop.store, "a", 1)
    await shop.settle(body)
    await fork(shop.store, "a", "b", before="tag")
    assert await shop.store.tags_of("b") == {"round": "1"}


async def test_a_fork_is_past_the_answers_that_its_source_had_read():
    """RUN-FORK-ORDER: for `run.patched`."""
    shop = Shop()

    async def old(run: Run):
        await run.awaiting("approved", bool)
        await run.awaiting("receipt", bool)

    async def new(run: Run):
        return await run.patched("manager first")

    await start(shop.store, "a")
    for key in ("approved", "receipt"):
        await shop.settle(old)
        await answer(shop.store, "a", key, True)
    await shop.settle(old)
    for key in ("approved", "receipt"):
        await fork(shop.store, "a", key, before=key)
    await shop.settle(new)
    assert await shop.result("approved") == Finished(True)
    assert await shop.result("receipt") == Finished(False)


@pytest.mark.parametrize("has_finished", [False, True])
@pytest.mark.parametrize("is_early", [False, True])
async def test_a_fork_before_a_step_is_past_the_answer_that_led_to_it(is_early, has_finished):
    """RUN-FORK-ORDER: for `run.patched`, also in a fork of the fork, and not before its wait."""
    shop = Shop()

    async def old(run: Run):
        await run.step("look", work)
        await run.awaiting("approved", bool)
        await run.step("pay", work)
        if not has_finished:
            await run.awaiting("receipt", bool)

    async def new(run: Run):
        await run.step("look", work)
        return await run.patched("manager first")

    await start(shop.store, "a")
    if not is_early:
        await shop.settle(old)
    await shop.store.arrive("a", "approved", True)
    await shop.settle(old)
    await fork(shop.store, "a", "b", before="pay")
    await shop.settle(old)
    for source in "ab":
        for key in ("look", "pay"):
            await fork(shop.store, source, f"{key} {source}", before=key)
    await shop.settle(new)
    for source in "ab":
        assert await shop.result(f"pay {source}") == Finished(False)
        assert await shop.result(f"look {source}") == Finished(True)


async def test_a_fork_skips_the_requests_that_its_source_refused():
    """RUN-FORK-ORDER: in a read that it has copied."""
    shop = Shop()

    async def body(run: Run):
        entries = await run.receive("read", int, after=None)
        await run.step("after", work)
        return [entry.value for entry in entries]

    asking = asyncio.ensure_future(ask(shop.store, "a", "text", start=None))
    while not asking.done():
        await shop.settle(body)
        await asyncio.sleep(0)
    assert isinstance(asking.exception(), NotAsked)
    await send(shop.store, "a", 1)
    await shop.settle(body)
    await fork(shop.store, "a", "b", before="after")
    await shop.settle(body)
    assert await shop.result("b") == Finished([1])
