"""Schedules: on time in their zone, once, paused, changed and made up for."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock, crash_everywhere
from durable_flow.runtime import Again, Run, cancel, start
from durable_flow.runtime.worker import Worker
from durable_flow.schedule import Missed, Plan, State, pause, schedule
from durable_flow.schedule._worker import Turns

BERLIN = ZoneInfo("Europe/Berlin")
HOUR = timedelta(hours=1)


class Nights:
    """Two workers, and a body that notes for when its runs were due."""

    def __init__(self, begin: datetime) -> None:
        self.clock = ManualClock(begin)
        self.durable = MemoryDurable(clock=self.clock)
        self.ran: list[str] = []

    async def note(self, due: datetime) -> None:
        self.ran.append(due.astimezone(BERLIN).strftime("%d %H:%M%z"))

    async def nightly(self, run: Run) -> None:
        await run.step("note", self.note, await run.input(datetime))

    async def pass_by(self, days: float, *, every: timedelta = HOUR) -> list[str]:
        """Let time pass, and return which runs there were."""
        self.ran.clear()
        for _ in range(round(timedelta(days=days) / every)):
            self.clock.advance(every)
            await asyncio.gather(
                *(Worker(self.durable).settle({"nightly": self.nightly}) for _ in range(2))
            )
        return self.ran


@pytest.mark.parametrize(
    ("begin", "cron", "expected"),
    [
        (datetime(2026, 10, 24, 12, tzinfo=UTC), "0 3 * * *", ["25 03:00+0100", "26 03:00+0100"]),
        (datetime(2026, 10, 24, 12, tzinfo=UTC), "30 2 * * *", ["25 02:30+0200", "26 02:30+0100"]),
        (datetime(2026, 3, 28, 12, tzinfo=UTC), "0 3 * * *", ["29 03:00+0200", "30 03:00+0200"]),
        (datetime(2026, 3, 28, 12, tzinfo=UTC), "30 2 * * *", ["29 03:00+0200", "30 02:30+0200"]),
    ],
)
async def test_schedule_is_right_when_the_clocks_change(
    begin: datetime, cron: str, expected: list[str]
) -> None:
    """RUN-SCHEDULE: once a night, with two workers, and however often the application starts."""
    nights = Nights(begin)
    for _ in range(3):
        await schedule(nights.durable, "nightly", cron, zone="Europe/Berlin")
    assert await nights.pass_by(2) == expected
    assert len(await nights.durable.checkpointer.load("schedule:nightly")) < 5


async def test_schedule_can_be_listed_paused_changed_and_started_by_hand() -> None:
    """RUN-SCHEDULE: a start of the application does not end a pause."""
    nights = Nights(datetime(2026, 6, 1, 12, tzinfo=UTC))
    await schedule(nights.durable, "nightly", "0 3 * * *", zone="Europe/Berlin")
    await nights.pass_by(0.1)
    [listed] = await nights.durable.workflows(prefix="schedule:")
    assert listed.due is not None
    assert listed.due.astimezone(BERLIN).strftime("%d %H:%M") == "02 03:00"
    await pause(nights.durable, "nightly")
    await schedule(nights.durable, "nightly", "0 4 * * *", zone="Europe/Berlin")
    assert await nights.pass_by(2) == []
    await start(nights.durable, "nightly/by hand", datetime(2026, 1, 1, tzinfo=BERLIN))
    assert await nights.pass_by(0.1) == ["01 00:00+0100"]
    await pause(nights.durable, "nightly", paused=False)
    assert await nights.pass_by(1) == ["04 04:00+0200"]


@pytest.mark.parametrize(
    ("missed", "expected"),
    [
        ("each", [f"0{day} 03:00+0200" for day in range(2, 6)]),
        ("last", ["05 03:00+0200"]),
        ("none", []),
    ],
)
async def test_schedule_missed_runs_are_made_up_for_as_the_application_says(
    missed: Missed, expected: list[str]
) -> None:
    """RUN-SCHEDULE-MISSED: here no worker was there for four days; afterwards all goes on."""
    nights = Nights(datetime(2026, 6, 1, 12, tzinfo=UTC))
    await schedule(nights.durable, "nightly", "0 3 * * *", zone="Europe/Berlin", missed=missed)
    await nights.pass_by(0.1)
    assert sorted(await nights.pass_by(4, every=timedelta(days=4))) == expected
    assert await nights.pass_by(1) == ["06 03:00+0200"]


async def test_schedule_makes_up_for_the_last_run_alone_however_many_were_missed() -> None:
    """RUN-SCHEDULE-MISSED: also when one turn cannot look at all of them."""
    nights = Nights(datetime(2026, 6, 1, 12, tzinfo=UTC))
    await schedule(nights.durable, "nightly", "* * * * *")
    nights.clock.advance(5 * HOUR)
    assert await nights.pass_by(1 / 8_640, every=timedelta(seconds=1)) == ["01 19:00+0200"]


async def test_schedule_that_was_cancelled_does_not_keep_the_application_from_starting(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-SCHEDULE: it stays cancelled, and the log says what to do."""
    nights = Nights(datetime(2026, 6, 1, 12, tzinfo=UTC))
    await schedule(nights.durable, "nightly", "0 3 * * *")
    await cancel(nights.durable, "schedule:nightly")
    assert await nights.pass_by(1) == []
    await schedule(nights.durable, "nightly", "0 3 * * *")
    assert (
        "schedule:nightly starts nothing, because it was cancelled: delete it to begin again"
        in caplog.text
    )
    assert await nights.pass_by(1) == []


async def test_schedule_of_a_function_that_nobody_has_is_said_at_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """RUN-SCHEDULE: once, and not in the middle of the first night."""
    nights = Nights(datetime(2026, 6, 1, 12, tzinfo=UTC))
    for name in ("nightly", "nigthly"):
        await schedule(nights.durable, name, "0 3 * * *")
    assert await nights.pass_by(0.2) == []
    said = (
        "schedule:nigthly: this worker has no function called 'nigthly', and leaves what the "
        "schedule starts to others"
    )
    assert [record.getMessage() for record in caplog.records] == [said]


async def test_schedule_refuses_what_is_no_schedule() -> None:
    """RUN-SCHEDULE: before anything is written."""
    durable = MemoryDurable()
    for cron, zone in (("every night", "UTC"), ("0 3 * * *", "Europe/Atlantis")):
        with pytest.raises(ValueError, match="is no schedule"):
            await schedule(durable, "nightly", cron, zone=zone)
    # as `durable list` shows it
    with pytest.raises(ValueError, match="write what it starts, 'nightly'"):
        await schedule(durable, "schedule:nightly", "0 3 * * *")
    assert not await durable.workflows()


async def test_schedule_survives_every_crash() -> None:
    """RUN-SCHEDULE: a turn starts the same run again, which does no harm."""
    begun = State(Plan("0 3 * * *", "Europe/Berlin", "each"), datetime(2024, 1, 3, 2, tzinfo=UTC))
    survived = await crash_everywhere(
        Turns(MemoryDurable(), str), value=begun, workflow="schedule:nightly"
    )
    assert isinstance(survived.value, Again)
