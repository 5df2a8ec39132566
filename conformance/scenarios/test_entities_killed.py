"""Entities keep their order, times and calls if a worker is killed or writes are lost."""

import asyncio
import sys
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import pytest
from polling import until

from conformance.scenarios import entity_worker
from conformance.scenarios.entity_worker import DELAY, audit, ledger
from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_store
from durable_flow import entity
from durable_flow.runtime import Worker, result

pytestmark = pytest.mark.slow

KEYS = "a", "b"
ROUNDS, EACH = 2, 10


@asynccontextmanager
async def killed_afterwards(place):
    command = sys.executable, "-m", entity_worker.__name__, place.words
    process = await asyncio.create_subprocess_exec(*command)
    try:
        yield
    finally:
        process.kill()
        await process.wait()


@on_store("redis")
async def test_workers_are_killed_amid_messages_and_timers(shared_place):
    place = shared_place.leased(timedelta(seconds=2))
    numbers = range(1, ROUNDS * EACH + 1)
    count = len(numbers) + len(numbers) // 5

    async def has_entries(key, least):
        return len(await ledger.state(store, key)) >= least

    async def is_audited():
        return min([len(await audit.state(store, key)) for key in KEYS]) >= count

    async with place.open() as store:
        for sent in range(0, len(numbers), EACH):
            async with killed_afterwards(place):
                for number in numbers[max(sent - 3, 0) : sent + EACH]:  # with repeats
                    for key in KEYS:
                        await ledger.send(store, key, number, once=number)
                await until(lambda least=sent + EACH // 2: has_entries(KEYS[0], least))
        async with killed_afterwards(place):
            await until(is_audited)
        for key in KEYS:
            entries = await ledger.state(store, key)
            handled, times = zip(*entries, strict=True)
            at = dict(entries)
            assert [number for number in handled if number > 0] == list(numbers)
            assert [-number for number in handled if number < 0] == list(numbers[4::5])
            assert list(times) == sorted(times)
            assert all(at[-number] == at[number] + DELAY for number in numbers[4::5])
            assert await audit.state(store, key) == list(handled)


@pytest.mark.parametrize(
    ("kind", "loser", "cause"),
    [
        ("postgres", "line", "message"),
        ("redis", "line", "timer"),
        ("redis", "request", "message"),
        ("postgres", "request", "timer"),
    ],
)
async def test_a_key_goes_on_if_the_latest_writes_are_lost(kind, loser, cause, started, tmp_path):
    """The line loses the running request's turn, or the request its steps."""
    place = Place.fresh(*started.given(kind), tmp_path).leased(timedelta(seconds=2))
    losses = []

    async def fail_over(request: str) -> None:
        if not losses:
            workflow = request if loser == "request" else basket.id(1)
            losses.append(await place.harness.lose_records(place.at, workflow, 1))

    def timers(items):
        if cause == "timer":
            yield datetime(2000, 1, 1, tzinfo=UTC), "tea"

    @entity(timers=timers)
    async def basket(run, item: str, items: list[str]) -> None:
        if item == "tea":
            for name in "look", "weigh":
                await run.step(name, asyncio.sleep, 0, returns=object)
            await run.step("fail over", fail_over, run.workflow)
        items.append(item)

    async with place.open() as store:
        for item in ("bread", "milk") if cause == "timer" else ("bread", "tea", "milk"):
            await basket.send(store, 1, item, once=item)
        await basket.send(store, 1, "jam", once="jam")
        async with Worker(store).running([basket]):
            await result(store, basket.id(1, "jam"), wait=timedelta(seconds=40))
        items = await basket.state(store, 1)
    assert items == ["bread", "tea", "milk", "jam"]
