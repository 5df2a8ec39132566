"""The memory store keeps what flow's client relies on."""

from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_flow.runtime import Run, Worker, send


@pytest.mark.parametrize(("hours", "expected"), [(7 * 24 + 1, "abca"), (3 * 24, "abc")])
async def test_a_new_run_forgets_old_ids_as_a_real_store_does(hours: int, expected: str) -> None:
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    booked: list[str] = []

    async def account(run: Run) -> None:
        booked.extend(one.value for one in await run.receive("events", str, after=None))

    for event in "abca":
        await send(store, "account/1", event, once=event, start=None)
        await Worker(store).settle(account)
        clock.advance(timedelta(hours=hours))
    assert "".join(booked) == expected
