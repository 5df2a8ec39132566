"""Crash tests that overlap, on one event loop or in several threads."""

import asyncio
import random
import time
from datetime import UTC, datetime, timedelta
from time import time_ns

import pytest

from durable_conformance.testing import crash_everywhere
from durable_flow.runtime import Run

DAY = timedelta(days=1)


def clocks():
    return time.time, time.time_ns, time_ns, datetime, random.getstate()


async def order(run: Run) -> None:
    await run.sleep("pack", DAY)


async def test_gathered_tests_leave_the_clock_as_it_was():
    before = clocks()
    await asyncio.gather(*(crash_everywhere(order) for _ in range(3)))
    assert clocks() == before


async def test_tests_in_threads_leave_the_clock_as_it_was():
    before = clocks()
    tests = [asyncio.to_thread(asyncio.run, crash_everywhere(order)) for _ in range(4)]
    await asyncio.gather(*tests)
    assert clocks() == before


async def test_a_step_sees_the_real_time_while_another_test_has_shifted_its_clock():
    before, tomorrow = clocks(), time.time() + DAY.total_seconds()
    is_shifted = asyncio.Event()

    async def stalls(run: Run) -> None:
        if time.time() > tomorrow:
            is_shifted.set()
            await asyncio.sleep(20)

    async def is_today() -> bool:
        return time.time() < tomorrow

    async def asks(run: Run) -> bool:
        return await run.step("ask", is_today)

    stalled = asyncio.create_task(crash_everywhere(stalls))
    await is_shifted.wait()
    survived = await crash_everywhere(asks)
    stalled.cancel()
    await asyncio.wait([stalled])
    assert survived.value is True
    assert clocks() == before


@pytest.mark.parametrize(
    "read",
    [lambda: time.time() + 0, lambda: time_ns() / 1e9, lambda: datetime.now(UTC).timestamp()],
)
async def test_each_test_finds_a_branch_on_the_clock(read):
    tomorrow = read() + DAY.total_seconds()

    async def expires(run: Run) -> bool:
        await run.sleep("pack", DAY)
        return read() > tomorrow

    tests = [crash_everywhere(expires), crash_everywhere(expires)]
    for outcome in await asyncio.gather(*tests, return_exceptions=True):
        assert "it ended with True, and with False without the crash" in str(outcome)
