"""Histories of data format 1 have sleeps, clocks and reads of the inbox under their plain names."""

from datetime import timedelta

import pytest

from durable_core import Completed, keys
from durable_core.errors import HistoryLeft
from probe import Effect

HOUR = timedelta(hours=1)


async def test_a_migrated_history_goes_on_where_it_was(probe):
    """RUN-OLD-KEYS: the clock, the read and the deadline are those that were recorded."""
    began = probe.clock.now() - HOUR
    first = await probe.inner.append("w", "one")
    for key, value in {
        "began": began.isoformat(),
        "mail": first.key,
        "nap": (began + 2 * HOUR).isoformat(),
    }.items():
        await probe.supply_now(key, value)
    await probe.inner.append("w", "two")
    await probe.supply_now(keys.FORMAT, 1)

    async def body(run):
        now = await run.now("began")
        mail = await run.receive("mail", str, after=None)
        await run.sleep("nap", 2 * HOUR)
        return [now == began, [entry.value for entry in mail]]

    assert (await probe.advance(body)).due == began + 2 * HOUR
    probe.clock.advance(HOUR)
    assert await probe.advance(body) == Completed([True, ["one"]])


async def test_a_sleep_does_not_take_a_step_that_came_after_the_migration(probe):
    """RUN-OLD-KEYS: only what precedes the mark is of the old format."""
    await probe.supply_now(keys.FORMAT, 1)
    await probe.advance(lambda run: run.step("nap", Effect(probe.clock.now().isoformat())))
    with pytest.raises(HistoryLeft, match="another kind of call named 'nap'"):
        await probe.advance(lambda run: run.sleep("nap", HOUR))
