"""The remedies for branches, children, holds and values."""

import asyncio
from contextvars import Context
from dataclasses import dataclass
from enum import Enum
from itertools import count
from typing import Literal

import pytest
from limitation_bench import policy as policy
from limitation_bench import shop as shop
from shop import HOUR

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, StepFailed
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import revive


@pytest.fixture
def trip(shop):
    """The first trip's flight fails, beside a branch that polls and one that awaits a signal."""

    async def fly(trip: str) -> None:
        if trip == "trip/1":
            raise LookupError("sold out")
        shop.log.append("fly")

    @workflow
    async def trip(run):
        state = "open"

        async def flight():
            nonlocal state
            try:
                await run.step("flight", fly, run.workflow, failures=(LookupError,))
                state = "booked"
            except StepFailed:
                state = "failed"
                await run.step("refund", shop.note, "refund")

        async def poll():
            for number in count():
                await run.sleep(f"poll {number}", HOUR)
                if state != "open":
                    return

        async def hotel():
            await run.awaiting("room", bool)
            await run.step("hotel", shop.note, "hotel")

        try:
            await asyncio.gather(flight(), poll(), hotel())
        except Cancelled:
            if state != "failed":
                await run.step("cancel flight", shop.note, "refund")
            raise
        if state == "failed":
            raise GiveUp("no flight")

    return trip


async def travel(shop, trip, key, policy):
    await trip.start(shop.store, key)
    await shop.settle(trip, cache=policy)
    await shop.settle(trip, HOUR, cache=policy)
    await trip.signal(shop.store, key, "room", True)
    await shop.settle(trip, cache=policy)
    return await trip.result(shop.store, key)


async def test_branches_that_catch_their_failures_do_not_swallow_a_cancel(shop, trip, policy):
    await trip.start(shop.store, 1)
    await shop.settle(trip, cache=policy)
    await trip.cancel(shop.store, 1)
    await shop.settle(trip, cache=policy)
    assert (await trip.result(shop.store, 1)).cancelled
    assert shop.log == ["refund"]


async def test_a_caught_failure_ends_a_poll_and_drops_no_wait(shop, trip, policy):
    assert await travel(shop, trip, 1, policy) == Failed("no flight")
    assert shop.log == ["refund", "hotel"]


async def test_a_refund_in_the_failed_branch_stays_the_only_one(shop, trip, policy):
    await travel(shop, trip, 1, policy)
    await revive(shop.store, trip.id(1))
    await shop.settle(trip, cache=policy)
    await trip.cancel(shop.store, 1)
    await shop.settle(trip, cache=policy)
    assert await travel(shop, trip, 2, policy) == Finished(None)
    assert shop.log == ["refund", "hotel", "fly", "hotel"]


@pytest.mark.parametrize("has_failed", [True, False], ids=["failed", "waiting"])
@pytest.mark.parametrize(
    "options",
    [{"retry": Retry(attempts=1)}, {"failures": (LookupError,)}],
    ids=["retry", "listed"],
)
async def test_a_trip_that_gives_up_refunds_once_in_finally(shop, policy, options, has_failed):
    """The failure is final, so `cancel` would skip an `except Cancelled`."""

    async def fly() -> None:
        raise LookupError("sold out")

    @workflow
    async def trip(run):
        async def flight():
            try:
                await run.step("flight", fly, **options)
            except StepFailed as failed:
                return failed

        async def hotel():
            await run.sleep("process", HOUR)
            await run.step("hotel", shop.note, "hotel")

        is_complete = False
        try:
            outcomes = await asyncio.gather(flight(), hotel())
            if any(isinstance(one, StepFailed) for one in outcomes):
                raise GiveUp("no flight")
            is_complete = True
        finally:
            if not is_complete:
                await run.step("refund", shop.note, "refund")

    await trip.start(shop.store, 1)
    await shop.settle(trip, cache=policy)
    if has_failed:
        await shop.settle(trip, HOUR, cache=policy)
        assert await trip.result(shop.store, 1) == Failed("no flight")
    await trip.cancel(shop.store, 1)
    await shop.settle(trip, cache=policy)
    assert (await trip.result(shop.store, 1)).cancelled
    assert shop.log == (["hotel", "refund"] if has_failed else ["refund"])


async def test_a_look_at_pending_messages_starts_no_superseded_child(shop, policy):
    @workflow
    async def booking(run, room: str):
        await run.step("book", shop.note, room)
        await run.awaiting("confirmed", bool)

    @workflow
    async def trip(run):
        latest = last = None
        for number in count():
            [edit] = await run.receive(f"edit {number}", str, after=last, limit=1)
            last = edit.key
            if latest:
                latest.cancel()
            if not await run.pending(f"newer {number}", str, after=last):
                child = run.child(f"room {number}", booking, number, edit.value, cancellable=True)
                latest = asyncio.create_task(child)

    for backlog in ["single", "twin", "suite"], ["loft", "double"]:
        for room in backlog:
            await trip.send(shop.store, 1, room, start=None)
        await shop.settle([trip, booking], cache=policy)
    assert shop.log == ["suite", "double"]
    assert (await booking.result(shop.store, 2)).cancelled


async def test_a_cancelled_holder_keeps_its_slot_until_its_step_has_ended(shop):
    def other_worker():
        return asyncio.create_task(shop.settle(migration), context=Context())

    async def migrate(key: int) -> None:
        shop.log.append(f"begin {key}")
        if key == 1:
            await migration.cancel(shop.store, 1)
            await migration.start(shop.store, 2, 2)
            await other_worker()
        shop.log.append(f"end {key}")

    @workflow
    async def migration(run, key: int):
        async with run.hold("lock", Limit("schema", at_once=1)):
            await run.step("migrate", migrate, key)

    await migration.start(shop.store, 1, 1)
    await shop.settle(migration, limit=1)
    assert shop.log == ["begin 1", "end 1", "begin 2", "end 2"]


@dataclass
class Payment:
    kind: Literal["payment"]


@dataclass
class Refund(Payment):
    kind: Literal["refund"]
    reason: str


class Door(Enum):
    OPEN = "door open"


class Ticket(Enum):
    OPEN = "ticket open"


@pytest.mark.parametrize(
    ("value", "declared"),
    [
        (Refund("refund", "late"), Refund),
        (Refund("refund", "late"), Payment | Refund),
        (Ticket.OPEN, Door | Ticket),
    ],
)
async def test_a_value_whose_type_is_unambiguous_comes_back_whole(shop, value, declared, caplog):
    @workflow
    async def reader(run):
        await run.step("note", shop.note, await run.awaiting("value", declared))

    await reader.start(shop.store, 1)
    await reader.signal(shop.store, 1, "value", value)
    await shop.settle(reader)
    assert (shop.log, caplog.messages) == ([value], [])
