"""What the workers are doing."""

import asyncio
import re
from datetime import timedelta

import pytest
from office_views import (
    ids_on,
    text_of,
)
from troubles import HOUR

from durable_flow.runtime import Worker

pytestmark = pytest.mark.slow

NOW = timedelta(0)


class WithoutProtocols:
    """A store that neither counts by name nor has a roster."""

    def __init__(self, store):
        for name in (
            "checkpointer",
            "scheduler",
            "counts",
            "workflows",
            "workers",
            "due",
            "recent",
        ):
            setattr(self, name, getattr(store, name))
        for name in ("ended", "failure", "result", "queues", "pause_queue", "resume_queue"):
            setattr(self, name, getattr(store, name))


async def test_the_longest_work_comes_first(office, cli):
    await office.start_worker("default", "a-web", 5)
    await office.start_worker("mail", "z-mail", 2)
    for queue, workflow in ("mail", "convert/9"), ("default", "convert/5"), ("mail", "convert/1"):
        await office.run(queue, workflow)
        office.clock.advance(timedelta(seconds=10))
    assert re.findall(r"(\d+) s +(convert/\d)", await cli("workers")) == [
        ("30", "convert/9"),
        ("10", "convert/1"),
        ("20", "convert/5"),
    ]
    fields = "worker", "queue", "status", "in_use", "concurrency"
    assert [tuple(map(one.get, fields)) for one in await cli("workers --json")] == [
        ("z-mail", "mail", "full", 2, 2),
        ("a-web", "default", "active", 1, 5),
    ]
    assert await ids_on(office.store, "workers?queue=default") == ["convert/5"]
    old = WithoutProtocols(office.store)
    assert await ids_on(old, "workers") == ["convert/9", "convert/1", "convert/5"]
    assert "Queuemail Slots in use2 Last" in await text_of(old, "workers")


async def test_one_name_in_two_queues_has_the_slots_of_each(office, cli):
    for store in office.stores.values():
        await store.announce("web-1", 1, None, HOUR)
    await office.enqueue("mail", "send/1")
    assert await office.stores["mail"].begin(NOW, HOUR, worker="web-1")
    found = [(one["queue"], one["status"]) for one in await cli("workers --json")]
    assert found == [("mail", "full"), ("default", "active")]


@pytest.mark.parametrize("names", [["send"], None])
async def test_a_worker_of_several_queues_counts_once(office, cli, names):
    began = asyncio.Event()

    async def hang() -> None:
        began.set()
        await asyncio.Event().wait()

    async def send(run):
        await run.step("hang", hang)

    await office.enqueue("mail", "send/1")
    await office.enqueue("default", "send/2")
    worker = Worker(
        office.store, queues=["mail", "default"], limit=1, name="w", grace=NOW, budget=HOUR
    )
    async with worker.running([send] if names else send):
        await began.wait()
        while len(await office.store.roster()) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        (one,) = await cli("workers --json")
        assert (one["queues"], one["names"]) == (["default", "mail"], names)
        assert "w: full, queues default,mail, 1 of 1 slot in use" in await cli("workers")
        assert "the workers of the queue default are full" in await cli("show send/2")
        for page in ("workers", "workers?queue=mail", "workers?queue=default"):
            assert (await text_of(office.store, page)).count("Queuesdefault, mail") == 1
        assert "default and 1 more" in await text_of(office.store, "overview")
