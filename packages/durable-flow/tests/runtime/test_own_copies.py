"""A workflow changes the values that it gets, and those that it has handed over."""

import asyncio
import pickle
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from shop import HOUR, Shop

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    answer,
    checkpoint,
    last_checkpoint,
    send,
    signal,
    start,
)
from durable_flow.runtime.execution import ALIVE, BUDGET, resume

MOMENT = datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))


@dataclass
class Basket:
    at: datetime
    items: list


class Pickling:
    def encode(self, value):
        return pickle.dumps(value).hex()

    def decode(self, encoded):
        return pickle.loads(bytes.fromhex(encoded))


async def test_a_changed_signal_is_delivered_once():
    """RUN-OWN-COPY: whether the workflow changes it or its parser does."""
    shop = Shop()

    def without_type(event):
        del event["type"]
        return event

    async def account(run: Run):
        event = await run.awaiting("payment", without_type)
        await run.step("credit", shop.note, event["lines"].pop())
        return Again(None) if len(shop.log) < 5 else None

    await start(shop.store, "a")
    await signal(shop.store, "a", "payment", {"type": "paid", "lines": [100]}, once="event")
    await shop.settle(account)
    assert shop.log == [100]


async def test_a_typed_message_is_read_again_as_it_was_sent(policy):
    """RUN-OWN-COPY: with its time zone."""
    shop = Shop()

    async def router(run: Run):
        (first,) = await run.receive("first", Basket, after=None)
        first.value.items.clear()
        await run.awaiting("go", bool)
        (second,) = await run.receive("second", Basket, after=None)
        return [second.value.items, str(second.value.at.tzinfo)]

    await start(shop.store, "r")
    await send(shop.store, "r", Basket(MOMENT, ["book"]))
    await signal(shop.store, "r", "go", True)
    await shop.settle(router, cache=policy)
    assert await shop.result("r") == Finished([["book"], "Europe/Berlin"])


@pytest.mark.parametrize("codec", [None, Pickling()], ids=["json", "pickle"])
async def test_a_step_that_a_retry_loop_repeats_returns_its_record(codec):
    """RUN-OWN-COPY: also an object of a custom codec."""
    shop = Shop()
    shop.store = MemoryDurable(clock=shop.clock, codec=codec)

    async def fetch() -> dict:
        return {"lines": [1, 2] if codec is None else {1, 2}}

    async def flaky(count: int) -> None:
        shop.log.append(count)
        if len(shop.log) < 3:
            raise ConnectionError

    async def body(run: Run):
        while True:
            with suppress(ConnectionError):
                lines = (await run.step("fetch", fetch))["lines"]
                count = len(lines)
                lines.clear()
                return await run.step("send", flaky, count)

    await start(shop.store, "w")
    await shop.settle(body)
    assert shop.log == [2, 2, 2]


async def test_a_changed_checkpoint_is_not_what_the_next_attempt_gets():
    """RUN-OWN-COPY: nor what the same attempt gets again."""
    shop = Shop()

    async def work() -> None:
        if last_checkpoint(list) is None:
            await checkpoint([1, 2])
        last_checkpoint(list).pop()
        shop.log.append(last_checkpoint(list))
        if len(shop.log) < 3:
            raise ConnectionError

    async def body(run: Run):
        await run.step("work", work, retry=Retry())

    await start(shop.store, "w")
    for _ in range(3):
        await shop.settle(body, HOUR)
    assert shop.log == 3 * [[1, 2]]


async def test_resume_leaves_the_records_that_it_is_given_unchanged():
    """RUN-OWN-COPY: an input and an answer."""
    checkpointer = MemoryDurable().checkpointer
    records = {"input": {"items": [1]}, "more": [[2]]}

    async def body(run: Run):
        (await run.input(dict))["items"].clear()
        (await run.awaiting("more", list))[0].clear()

    await resume(checkpointer, await checkpointer.claim("w", BUDGET, ALIVE), body, records=records)
    assert records == {"input": {"items": [1]}, "more": [[2]]}


@pytest.mark.parametrize("count", [3, 60])
async def test_children_get_their_items_as_they_were_at_the_call(count):
    """RUN-OWN-COPY: also those that start in a later pass."""
    shop = Shop()

    async def echo(run: Run):
        return await run.input(list)

    async def parent(run: Run):
        items = [[number] for number in range(count)]
        many = asyncio.create_task(run.children("many", "echo", items, returns=list, at_once=1))
        one = asyncio.create_task(run.child("one", "echo/one", items[0], returns=list))
        await run.awaiting("go", bool)
        for item in items:
            item.clear()
        return [await one, *await many]

    await start(shop.store, "parent")
    await signal(shop.store, "parent", "go", True)
    await shop.settle([parent, echo])
    assert await shop.result("parent") == Finished([[0], *([number] for number in range(count))])


async def test_a_default_counts_as_it_was_at_the_call(policy):
    """RUN-OWN-COPY: another branch changes it during the wait, or while a replay defers that."""
    shop = Shop()

    async def body(run: Run):
        default = ["nobody"]
        waiting = asyncio.create_task(run.awaiting("who", list, timeout=HOUR, default=default))
        await run.awaiting("go", bool)
        default.clear()
        await run.step("note", shop.note, "changed")
        return await waiting

    worker = Worker(shop.store, cache=policy)
    await start(shop.store, "w")
    await worker.settle(body)
    await answer(shop.store, "w", "go", True)
    await worker.settle(body)
    shop.clock.advance(2 * HOUR)
    await worker.settle(body)
    assert await shop.result("w") == Finished(["nobody"])
