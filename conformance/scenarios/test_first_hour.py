"""What newcomers look for, on every store: crashed after each record, and by workers that are
killed with SIGKILL.
"""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import cast
from zoneinfo import ZoneInfo

import pytest

from conformance.scenarios import first_hour
from conformance.scenarios.first_hour import Offer, Order
from conformance.scenarios.place import Place
from conformance.scenarios.rotation import on_stores_in_turn
from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, NotAsked, Store
from durable_flow.runtime import Run, Worker, answer, cancel, result, start, status, told
from durable_flow.schedule import Plan, State

BERLIN = ZoneInfo("Europe/Berlin")
LEASE = timedelta(seconds=1)
PATIENCE = timedelta(seconds=100)
ORDER = Order(item="piano", due=date(2026, 10, 24))
OFFER = Offer(Decimal("12.50"), datetime(2026, 10, 24, 6, tzinfo=UTC))
READ = ["text 0", "text 1", "text 2", "nobody can read that", "text 4"]


@pytest.mark.parametrize(
    ("body", "value", "answers", "expected"),
    [
        (first_hour.retried, None, {}, ["hung up", "beside"]),
        (first_hour.pages, None, {}, READ),
        (first_hour.typed, ORDER, {}, OFFER),
        (first_hour.nightly, datetime(2026, 10, 25, 3, tzinfo=UTC), {}, None),
        (first_hour.loop, 3, {"child": Failed("no such page")}, "3: Failed"),
        (first_hour.asked, None, {"approved": True}, "paid"),
        (first_hour.telling, None, {}, 3),
        (first_hour.limited, "ada", {}, "ada"),
    ],
    ids=lambda given: getattr(given, "__name__", ""),
)
async def test_it_survives_a_crash_after_every_record(
    body: Callable[[Run], Awaitable[object]],
    value: object,
    answers: Mapping[str, object],
    expected: object,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """RUN-SETTLE: and is cancelled at each of these points as well."""
    monkeypatch.setenv("FOLDER", str(tmp_path))
    assert (await crash_everywhere(body, answers, value=value)).value == expected


async def test_status_says_where_a_workflow_stands(durable: Store) -> None:
    """It tells apart what `result` calls `None`; an id that only begins in the same way is another
    one.
    """
    worker = Worker(durable)
    await start(durable, "asked/10")
    assert await status(durable, "asked/1") is None
    await start(durable, "asked/1")
    seen = list[str]()
    for step in (None, "a pass", "an answer"):
        if step == "an answer":
            await answer(durable, "asked/1", "approved", False)
        if step is not None:
            await worker.settle(first_hour.asked)
        found = await status(durable, "asked/1")
        assert found is not None
        seen.append(found.state)
    assert seen == ["due", "waiting", "finished"]


# What is done from outside, while the workers are killed


async def ended(store: Store, workflow: str) -> Finished[object] | Failed | None:
    return await result(store, workflow, wait=PATIENCE)


async def until(store: Store, workflow: str, state: str) -> None:
    """Wait until a workflow is in a state."""
    async with asyncio.timeout(PATIENCE.total_seconds()):
        while (found := await status(store, workflow)) is None or found.state != state:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def a_retry_keeps_its_count(store: Store) -> None:
    await start(store, "retried/1")
    assert await ended(store, "retried/1") == Finished(["hung up", "beside"])
    records = await store.checkpointer.load("retried/1")
    assert [key for key in records if "ocr" in key] == ["again:1:ocr", "again:2:ocr", "again:3:ocr"]


async def a_schedule(store: Store) -> None:
    now = (await store.scheduler.now()).astimezone(BERLIN).replace(second=0, microsecond=0)
    missed = [now - timedelta(minutes=minutes) for minutes in (2, 1, 0)]
    await start(
        store, "schedule:nightly", State(Plan("* * * * *", "Europe/Berlin", "each"), missed[0])
    )
    for due in missed:
        run = f"nightly/{due.isoformat()}"
        assert await ended(store, run) == Finished(None)


async def a_cancellation(store: Store) -> None:
    await start(store, "cancelled/1")
    await until(store, "child/cancelled/1", "waiting")
    await cancel(store, "cancelled/1", "changed my mind")
    for workflow in "child/cancelled/1", "cancelled/1":
        assert await ended(store, workflow) == Failed("changed my mind", cancelled=True)


async def a_child_that_fails(store: Store) -> None:
    await start(store, "loop/1", 1)
    assert await ended(store, "loop/1") == Finished("3: Failed")


async def an_answer(store: Store) -> None:
    with pytest.raises(NotAsked, match="there is no workflow"):
        await answer(store, "asked/1", "approved", True)
    await start(store, "asked/1")
    await until(store, "asked/1", "waiting")
    with pytest.raises(NotAsked, match="waits for 'approved'"):
        await answer(store, "asked/1", "aproved", True)
    with pytest.raises(NotAsked, match="has to be of type bool, and was answered with 'yes'"):
        await answer(store, "asked/1", "approved", "yes")
    assert (await answer(store, "asked/1", "approved", True)).first
    assert await ended(store, "asked/1") == Finished("paid")
    with pytest.raises(NotAsked, match="finished"):
        await answer(store, "asked/1", "aproved", True)


async def a_stream(store: Store) -> None:
    await start(store, "telling/1")
    entries, last = list[object](), 0
    async with asyncio.timeout(PATIENCE.total_seconds()):
        async for entry in told(store, "telling/1"):
            entries.append(entry.value)
            last = entry.number
            if len(entries) == 2:  # the page was closed, and comes back
                break
        entries += [entry.value async for entry in told(store, "telling/1", after=last)]
    assert entries == ["begins", 0, 1, 2]


async def a_plain_id(store: Store) -> None:
    await start(store, "8f14e45f-ceea-467f-9b7b-1c2d3e4f5a6b")
    assert await ended(store, "8f14e45f-ceea-467f-9b7b-1c2d3e4f5a6b") == Finished("beside")


@pytest.fixture
async def store(shared_place: Place) -> AsyncIterator[Store]:
    """A store whose workers are killed again and again."""
    place = shared_place.leased(LEASE)
    command = [sys.executable, "-m", "conformance.scenarios.first_hour", place.words]
    async with place.open() as durable:
        environment = {**os.environ, "FOLDER": str(place.at.folder), "KILLED": "yes"}
        workers = subprocess.Popen(command, env=environment, start_new_session=True)  # noqa: ASYNC220 it is started at once
        try:
            yield cast("Store", durable)  # each of these stores has a catalog
        finally:
            os.killpg(workers.pid, signal.SIGKILL)
            workers.wait()


@pytest.mark.skipif(os.name != "posix", reason="needs signals")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("shared_place", "done"),
    on_stores_in_turn(
        a_retry_keeps_its_count,
        a_schedule,
        a_cancellation,
        a_child_that_fails,
        an_answer,
        a_stream,
        a_plain_id,
    ),
    indirect=["shared_place"],
)
async def test_it_survives_workers_that_are_killed(
    store: Store, shared_place: Place, done: Callable[[Store], Awaitable[None]]
) -> None:
    """RUN-STEP: no step runs again once its result is recorded, and only the one that was killed
    runs twice.
    """
    await done(store)
    lines = (shared_place.at.folder / "log").read_text().splitlines()
    assert any(line.startswith("recorded") for line in lines)
    for number, line in enumerate(lines):
        what, _, step = line.partition(" ")
        assert what != "recorded" or f"began {step}" not in lines[number:], f"{step} ran again"
