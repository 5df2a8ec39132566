"""A worker that falls silent is late before it is gone, and its last heartbeat stays the same."""

import json
from datetime import timedelta

from desk import text_of

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import start

SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)


async def statuses(desk):
    lines = (await desk.cli("workers", "--json")).splitlines()
    return [(one["queue"], one["status"]) for one in map(json.loads, lines)]


async def test_a_killed_worker_is_late_and_then_gone(desk):
    await desk.store.begin(0 * SECOND, MINUTE, worker="web-1")
    desk.clock.advance(50 * SECOND)
    await desk.store.announce("web-1", 4, None, MINUTE)
    desk.clock.advance(25 * SECOND)
    assert await statuses(desk) == [("default", "active")]

    desk.clock.advance(10 * SECOND)
    assert "web-1: late, " in await desk.cli("workers")
    assert "late heartbeat" in await desk.cli("queues")
    assert "web-1 late Its heartbeat is overdue" in text_of(await desk.page("workers"))
    assert "web-1, late" in text_of(await desk.page("overview"))

    desk.clock.advance(30 * SECOND)
    assert await statuses(desk) == [("default", "gone")]
    assert "Worker seen65 s ago" in text_of(await desk.page("queues"))
    assert "65 s ago" in await desk.cli("queues")


async def test_a_namesake_in_another_queue_does_not_hide_the_silence(desk):
    mail = MemoryDurable(queue="mail", memory=desk.store.memory)
    await mail.announce("web-1", 4, None, MINUTE)
    desk.clock.advance(40 * SECOND)
    await desk.store.announce("web-1", 4, None, MINUTE)
    await desk.store.begin(0 * SECOND, MINUTE, worker="web-1")
    assert sorted(await statuses(desk)) == [("default", "active"), ("mail", "late")]


async def test_a_worker_without_a_profile_is_late_after_half_of_its_lease(desk):
    await start(desk.store, "convert/1")
    assert await desk.store.begin(0 * SECOND, 60 * MINUTE, worker="web-1")
    desk.clock.advance(4 * MINUTE)
    assert await statuses(desk) == [("default", "active")]
    desk.clock.advance(2 * MINUTE)
    assert await statuses(desk) == [("default", "late")]
