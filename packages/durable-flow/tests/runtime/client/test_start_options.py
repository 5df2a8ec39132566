"""Starts with a delay, a deadline, a queue, a priority and tags; many starts at once."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from uuid import UUID

import pytest
from shop import HOUR, SECOND, Shop, Without

from durable_conformance.testing import crash_everywhere, replay
from durable_core import Cancelled, Failed, Finished, NotEncodable, Retry
from durable_core.errors import Misconfigured
from durable_flow.runtime import Again, Run, cancel, send, signal, start, start_many, workflows

OVERDUE = Failed("its deadline has passed", cancelled=True)


async def echo(run: Run):
    return await run.input(object)


async def test_nothing_but_a_cancellation_ends_a_delay():
    """RUN-START-DELAY: a message and a signal wait for the workflow."""
    shop = Shop()

    async def body(run: Run):
        await run.step("begin", shop.note, run.workflow)
        return await run.awaiting("paid", bool)

    for workflow in "a", "b":
        await start(shop.store, workflow, delay=HOUR)
    await send(shop.store, "a", "early")
    await signal(shop.store, "a", "paid", True)
    await cancel(shop.store, "b", "no")
    await shop.settle(body)
    assert await shop.result("b") == Failed("no", cancelled=True)
    await shop.settle(body, HOUR - SECOND)
    assert shop.log == []
    await shop.settle(body, 2 * SECOND)
    assert await shop.result("a") == Finished(True)


async def broken() -> None:
    raise ConnectionError


async def sleeps(run):
    await run.sleep("long", 100 * HOUR)


async def waits(run):
    await run.awaiting("never", bool)


async def retries(run):
    await run.step("call", broken, retry=Retry(first=100 * HOUR, most=100 * HOUR))


async def loops(run):
    await run.sleep("short", HOUR / 4)
    return Again(None)


@pytest.mark.parametrize("work", [sleeps, waits, retries, loops])
@pytest.mark.parametrize("is_instant", [False, True])
async def test_the_deadline_cancels_whatever_the_workflow_does(work, is_instant):
    """RUN-START-DEADLINE: the cleanup runs, and the history replays."""
    shop = Shop()

    async def body(run: Run):
        try:
            return await work(run)
        except Cancelled:
            await run.step("undo", shop.note, "undone")
            raise

    deadline = shop.clock.now() + 2 * HOUR if is_instant else HOUR
    await start(shop.store, "w", delay=HOUR, deadline=deadline)
    for passed in HOUR, HOUR / 2, HOUR / 2 - SECOND:
        await shop.settle(body, passed)
    assert await shop.result("w") is None
    await shop.settle(body, 2 * SECOND)
    assert (await shop.result("w"), shop.log) == (OVERDUE, ["undone"])
    assert await replay(shop.store, "w", body)


async def test_the_deadline_ends_the_backoff_of_a_failing_workflow():
    """RUN-START-DEADLINE: the worker's own retries do not outlast it."""
    shop = Shop()

    async def body(run: Run):
        await run.step("call", broken)

    slow = Retry(first=100 * HOUR, most=100 * HOUR)
    await start(shop.store, "w", deadline=HOUR)
    await shop.settle(body, retry=slow)
    await shop.settle(body, HOUR + SECOND, retry=slow)
    assert await shop.result("w") == OVERDUE


async def test_no_step_begins_after_the_deadline():
    """RUN-START-DEADLINE: also within one pass."""
    shop = Shop()

    async def slow() -> None:
        shop.clock.advance(2 * SECOND)

    async def body(run: Run):
        await run.step("slow", slow)
        await run.step("late", shop.note, "late")

    await start(shop.store, "w", deadline=SECOND)
    await shop.settle(body)
    assert (await shop.result("w"), shop.log) == (OVERDUE, [])


async def test_a_child_has_the_priority_of_its_parent():
    """RUN-START-AHEAD: so has its own child, and all overtake the backlog."""
    shop = Shop()

    async def body(run: Run):
        await run.step("note", shop.note, run.workflow)
        if depth := await run.input(int):
            await run.child("child", f"urgent {depth - 1}", depth - 1, returns=object)

    await start_many(shop.store, {f"backlog {number}": 0 for number in range(5)})
    shop.clock.advance(10 * SECOND)
    await start(shop.store, "urgent 2", 2, ahead=HOUR)
    await shop.settle(body, limit=1)
    assert shop.log[:3] == ["urgent 2", "urgent 1", "urgent 0"]


async def test_a_repeated_start_moves_a_queued_workflow_ahead():
    """RUN-START-OPTIONS: but it ends no delay, and wakes nothing that has finished."""
    shop = Shop()

    async def body(run: Run):
        await run.step("note", shop.note, run.workflow)

    await start(shop.store, "delayed", delay=HOUR)
    for workflow in "abc":
        await start(shop.store, workflow)
        shop.clock.advance(10 * SECOND)
    for workflow in "c", "delayed":
        assert (await start(shop.store, workflow, ahead=HOUR)).first
    await shop.settle(body, limit=1)
    assert shop.log == ["c", "a", "b"]
    await start(shop.store, "c", ahead=HOUR)
    assert await shop.store.sweep(shop.clock.now() + HOUR) == 3


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"delay": 5}, "delay"),
        ({"delay": -HOUR}, "delay"),
        ({"deadline": 5}, "deadline"),
        ({"deadline": timedelta(0)}, "deadline"),
        ({"deadline": datetime(2030, 1, 1)}, "deadline"),
        ({"queue": ""}, "queue"),
        ({"ahead": 1}, "ahead"),
        ({"tags": ["a"]}, "tags"),
        ({"tags": {"a": 1.5}}, "tag 'a'"),
        ({"tags": {"a": None}}, "tag 'a'"),
        ({"tags": {1: "a"}}, "name of a tag"),
        ({"dealy": HOUR}, "dealy"),
    ],
)
async def test_a_bad_option_is_refused_by_name(options, named):
    """RUN-START-OPTIONS: by each call that takes it, and nothing is written."""
    store = Shop().store
    for call in (
        lambda: start(store, "w", **options),
        lambda: start_many(store, {"w": 1}, **options),
        lambda: send(store, "w", "hello", start=None, **options),
    ):
        with pytest.raises((TypeError, ValueError), match=named):
            await call()
    assert await workflows(store) == []


async def test_a_store_without_the_protocols_says_so():
    """RUN-START-OPTIONS: plain calls and `ahead` work on it."""
    shop = Shop()
    old = Without(shop.store)
    for option in {"delay": HOUR}, {"deadline": HOUR}, {"queue": "gpu"}, {"tags": {"a": 1}}:
        with pytest.raises(Misconfigured, match=f"{next(iter(option))}="):
            await start(old, "w", **option)
    with pytest.raises(Misconfigured, match="start="):
        await send(old, "w", 1, start=None)
    with pytest.raises(Misconfigured, match="tags"):
        await workflows(old, tags={"a": 1})
    with pytest.raises(Misconfigured, match="Catalog"):
        await workflows(shop.store.checkpointer)
    await start(old, "a", ahead=HOUR)
    await start_many(old, [("b", 1)])
    assert [listed.workflow for listed in await workflows(old)] == ["a", "b"]


async def test_start_many_is_all_or_nothing_for_bad_input():
    """RUN-START-MANY: also beyond the first chunk."""
    shop = Shop()
    inputs = {f"w/{number}": number for number in range(501)}
    with pytest.raises(NotEncodable, match="w/last"):
        await start_many(shop.store, {**inputs, "w/last": object()})
    with pytest.raises(TypeError, match="pairs"):
        await start_many(shop.store, ["ab"])
    assert await workflows(shop.store) == []
    await start(shop.store, "w/500", "another")
    recorded = await start_many(shop.store, inputs)
    assert [one.first for one in recorded] == [True] * 500 + [False]


@dataclass
class Item:
    name: str


@dataclass
class Book(Item):
    pages: int


@dataclass
class Parcel:
    item: Item


async def test_start_many_starts_none_if_a_late_input_would_come_back_changed():
    """RUN-START-MANY"""
    shop = Shop()
    inputs = {f"w/{number}": number for number in range(500)}
    with pytest.raises(NotEncodable, match=r"w/last.*would come back as Item"):
        await start_many(shop.store, {**inputs, "w/last": Parcel(Book("Emma", 1))})
    assert await workflows(shop.store) == []


class Stage(StrEnum):
    PAID = "paid"


async def tagged(run: Run):
    await run.tag("paid", {"stage": Stage.PAID, "order": UUID(int=7), "new": None})


async def test_tags_are_found_as_they_were_given():
    """RUN-TAG: an int, a UUID and an enum are their text, at the start and from inside."""
    shop = Shop()
    await start(shop.store, "a", tags={"customer": 42, "new": "yes"})
    await start(shop.store, "b", tags={"customer": 43})
    await shop.settle(tagged)

    async def found(**tags):
        return [listed.workflow for listed in await workflows(shop.store, tags=tags)]

    assert await found(customer=42) == await found(customer="42", stage="paid") == ["a"]
    assert await found(order=str(UUID(int=7))) == await found(order=UUID(int=7)) == ["a", "b"]
    assert await found(new="yes") == []
    assert await replay(shop.store, "a", tagged)
    await crash_everywhere(tagged)
