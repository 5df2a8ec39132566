"""The machine's clock is set back, and the store goes on."""

import asyncio
import time
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.backend.microseconds import micros
from durable_sqlite import SqliteDurable, _transaction

NOW = timedelta(0)
LONG = timedelta(hours=1)
MOMENT = timedelta(milliseconds=20)


def set_back(monkeypatch: pytest.MonkeyPatch, by: timedelta) -> None:
    """Sets the machine's clock back, or forward with less than nothing; it goes on from there."""
    monkeypatch.setattr(_transaction, "clock", lambda: time.time_ns() // 1_000 - micros(by))


@pytest.mark.parametrize("by", [timedelta(seconds=10), LONG])
async def test_nothing_waits_for_the_clock_to_catch_up(
    durable: SqliteDurable, monkeypatch: pytest.MonkeyPatch, by: timedelta
) -> None:
    """What was due stays due, a sleep ends in its time, and times along the records do not go
    back.
    """
    await durable.arrive("w", "input", 1)
    set_back(monkeypatch, by)
    async with asyncio.timeout(30):
        (turn,) = await durable.begin(NOW, LONG)
        await durable.pause(turn, turn.holder.at + MOMENT)
        (turn,) = await durable.begin(LONG, LONG)
    await durable.finish(turn, 1)
    times = [written.at for written in (await durable.checkpointer.history("w")).values()]
    assert times == sorted(times)


async def test_a_store_that_is_opened_afterwards_goes_on_from_the_last_time(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The file knows when something was last given out: what was due then is due for a new process,
    too.
    """
    async with SqliteDurable.at(path) as durable:
        await durable.arrive("w", "input", 1)
        assert await durable.checkpointer.claim("v", LONG, LONG)
    set_back(monkeypatch, LONG)
    async with SqliteDurable.at(path) as durable:
        assert len(await durable.begin(NOW, LONG)) == 1


async def test_claim_back_lapses_within_its_window(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """[CKP-CLAIM-BACK] The claim of a dead worker from a time that is days ahead is counted from
    when somebody meets it.
    """
    set_back(monkeypatch, timedelta(days=-7))
    async with SqliteDurable.at(path) as durable:
        dead = await durable.checkpointer.claim("w", LONG, MOMENT)
        assert dead is not None
    set_back(monkeypatch, NOW)
    async with SqliteDurable.at(path) as durable, asyncio.timeout(30):
        assert await durable.scheduler.now() < dead.at
        assert await durable.checkpointer.claim("w", LONG, LONG) is None
        while (holder := await durable.checkpointer.claim("w", LONG, LONG)) is None:  # noqa: ASYNC110 - until the window is over
            await asyncio.sleep(0.001)
    assert holder.token > dead.token
