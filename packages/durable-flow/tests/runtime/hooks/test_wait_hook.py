"""A library's own kind of waiting call, built on public names alone."""

import asyncio
from datetime import datetime, timedelta

import pytest
from workbench import Workbench

from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, keys
from durable_core.contract import Wait
from durable_flow.runtime import Run, cancel, signal, start, status
from durable_flow.runtime.hooks.wait import Found, Pause
from durable_flow.runtime.run.current import hooks_of

SECOND, HOUR = timedelta(seconds=1), timedelta(hours=1)
ID = "order/1"


def parcel_record(key):
    return f"{keys.ENDED}parcel/{key}"


async def wait_for_parcel(run, key, timeout, on_look=lambda: None):
    """Returns what has arrived under `parcel_record`, or `None` at the timeout."""
    hooks = hooks_of(run)
    notes, marker, record = hooks.notes, f"life:library:parcel:{key}", parcel_record(key)

    async def look():
        on_look()
        if marker not in notes:
            await notes.note(marker, (notes.claim.now() + timeout).isoformat())
        deadline = datetime.fromisoformat(notes[marker])
        if record in notes:
            return Found(notes[record], record)
        if deadline <= notes.claim.now():
            return Found(None, deadline)
        return Pause(Wait("time", key, deadline, "parcel"), record)

    return await hooks.waits.call(key, look)


class Depot(Workbench):
    async def begin(self, body):
        await start(self.store, ID)
        await self.settle(body)

    async def deliver(self, key, value):
        await self.store.arrive(ID, parcel_record(key), value)


@pytest.fixture
def depot():
    return Depot()


async def order(run: Run) -> object:
    return await wait_for_parcel(run, "parcel", 2 * HOUR)


async def test_a_record_ends_the_wait_which_shows_its_type(depot, policy):
    await depot.begin(order)
    [wait] = (await status(depot.store, ID)).waiting
    assert (wait.key, wait.type) == ("parcel", "parcel")
    await depot.deliver("parcel", "books")
    await depot.settle(order)
    assert await depot.result(ID) == Finished("books")


async def test_a_later_pass_keeps_the_deadline(depot, policy):
    await depot.begin(order)
    await depot.store.scheduler.make_due(ID)
    await depot.settle(order, HOUR)
    assert await depot.result(ID) is None
    await depot.settle(order, HOUR + SECOND)
    assert await depot.result(ID) == Finished(None)


async def test_a_replay_returns_the_record_without_a_look(depot):
    looks = []

    async def late(run: Run) -> object:
        found = await wait_for_parcel(run, "parcel", HOUR, lambda: looks.append(1))
        await run.awaiting("go", bool)
        return found

    await depot.begin(late)
    await depot.settle(late, HOUR + SECOND)
    looks.clear()
    await depot.deliver("parcel", "too late")
    await signal(depot.store, ID, "go", True)
    await depot.settle(late)
    assert (await depot.result(ID), looks) == (Finished(None), [])


@pytest.mark.parametrize("arrivals", ["ab", "ba"])
async def test_the_earlier_cause_wins_a_race(depot, arrivals):
    async def race(run: Run) -> object:
        tasks = [asyncio.create_task(wait_for_parcel(run, key, HOUR)) for key in "ab"]
        [first], _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await run.sleep("replay", SECOND)
        return first.result()

    await depot.begin(race)
    for key in arrivals:
        await depot.deliver(key, key)
        depot.clock.advance(SECOND)
    await depot.settle_rounds(race, 2, 2 * SECOND)
    assert await depot.result(ID) == Finished(arrivals[0])


async def test_a_cancellation_ends_the_wait_also_in_a_cleanup(depot):
    async def careful(run: Run) -> None:
        try:
            await run.now("begin")
        finally:
            await wait_for_parcel(run, "return", HOUR)

    await depot.begin(careful)
    await cancel(depot.store, ID, "stop")
    await depot.settle(careful)
    assert await depot.result(ID) == Failed("stop", cancelled=True)


async def test_the_wait_survives_a_crash_after_each_record():
    async def patient(run: Run) -> list[object]:
        return [await wait_for_parcel(run, key, HOUR) for key in "ab"]

    assert (await crash_everywhere(patient)).value == [None, None]
