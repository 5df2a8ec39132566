"""Schedules that are changed, paused, late or stuck: which runs start, and what operators are told
of the others.
"""

from datetime import UTC, datetime, timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import JsonCodec
from durable_flow.runtime import Run, Worker, send, status
from durable_flow.schedule import pause, schedule

SCHEDULE = "schedule:report"


class Office:
    """A store on 1 June at six, whose worker runs only when the test says so."""

    def __init__(self, codec=None):
        self.clock = ManualClock(datetime(2026, 6, 1, 6, tzinfo=UTC))
        self.store = MemoryDurable(clock=self.clock, codec=codec)
        self.runs = []

    async def report(self, run: Run) -> None:
        self.runs.append(f"{await run.input(datetime):%d %H:%M}")

    def wait(self, **duration):
        self.clock.advance(timedelta(**duration))

    async def work(self):
        self.runs = []
        await Worker(self.store).settle({"report": self.report})
        return sorted(self.runs)

    async def notices(self):
        return [entry.value for entry in await self.store.checkpointer.published(SCHEDULE)]


@pytest.fixture
async def office():
    office = Office()
    await schedule(office.store, "report", "0 8 * * *")
    await office.work()
    return office


async def test_a_run_that_was_due_before_a_change_is_started(office):
    """RUN-SCHEDULE-CHANGE"""
    office.wait(hours=2, seconds=30)
    await schedule(office.store, "report", "0 20 * * *")
    assert await office.work() == ["01 08:00"]
    office.wait(hours=12)
    assert await office.work() == ["01 20:00"]


async def test_a_change_counts_from_the_call_however_late_the_worker_is(office):
    """RUN-SCHEDULE-CHANGE"""
    await schedule(office.store, "report", "0 15 * * *")
    office.wait(hours=10)
    assert await office.work() == ["01 15:00"]


@pytest.mark.parametrize(("hours", "runs"), [(1, []), (3, ["01 08:00"])])
async def test_a_pause_counts_from_the_call(office, hours, runs):
    """RUN-SCHEDULE-CHANGE"""
    office.wait(hours=hours)
    await pause(office.store, "report")
    office.wait(days=2)
    assert await office.work() == runs


async def test_the_last_call_wins(office):
    """RUN-SCHEDULE-CHANGE"""
    await schedule(office.store, "report", "0 15 * * *")
    await schedule(office.store, "report", "0 8 * * *")
    await office.work()
    office.wait(hours=12)
    assert await office.work() == ["01 08:00"]


async def test_restarts_of_the_application_during_an_outage_add_no_runs(office):
    for _ in range(3):
        office.wait(days=1)
        await schedule(office.store, "report", "0 8 * * *")
    assert await office.work() == ["03 08:00"]


async def test_a_change_waits_for_a_backlog_longer_than_a_round():
    office = Office()
    await schedule(office.store, "report", "* * * * *", missed="each")
    office.wait(minutes=110)
    await pause(office.store, "report")
    assert len(await office.work()) == 110


@pytest.mark.parametrize(
    ("missed", "runs", "notice"),
    [
        (
            "last",
            ["03 08:00"],
            "skipped 2 runs, due from 2026-06-01T08:00:00+00:00 to 2026-06-02T08:00:00+00:00: no "
            "worker was available",
        ),
        (
            "none",
            [],
            "skipped 3 runs, due from 2026-06-01T08:00:00+00:00 to 2026-06-03T08:00:00+00:00: no "
            "worker was available",
        ),
    ],
)
async def test_missed_runs_leave_a_log_line_and_a_trace_that_outlives_the_round(
    office, missed, runs, notice, caplog
):
    """RUN-SCHEDULE-SKIPPED"""
    await schedule(office.store, "report", "0 8 * * *", missed=missed)
    office.wait(days=2, hours=3)
    assert await office.work() == runs
    kept = (await office.store.checkpointer.load(SCHEDULE))["input"]["notice"]
    office.wait(hours=23)
    assert await office.work() == ["04 08:00"]
    [published] = await office.notices()
    assert published.startswith(notice)
    assert caplog.messages == [f"{SCHEDULE}: {published}"]
    assert kept == published
    assert (await office.store.checkpointer.load(SCHEDULE))["input"]["notice"] == ""


async def test_runs_during_a_pause_are_reported_when_it_ends(office):
    """RUN-SCHEDULE-SKIPPED: and one that is due after its end starts, though the worker is late."""
    await pause(office.store, "report")
    office.wait(days=1)
    await pause(office.store, "report", paused=False)
    office.wait(hours=3)
    assert await office.work() == ["02 08:00"]
    assert await office.notices() == [
        "skipped 1 run, due at 2026-06-01T08:00:00+00:00: the schedule was paused"
    ]


async def test_millions_of_skipped_runs_are_not_counted():
    office = Office()
    await schedule(office.store, "report", "* * * * * *")
    office.wait(days=365)
    assert await office.work() == ["01 06:00"]
    [notice] = await office.notices()
    assert notice.startswith(
        "skipped more than 10000 runs, due from 2026-06-01T06:00:01+00:00 to "
        "2027-06-01T05:59:59+00:00"
    )


@pytest.mark.parametrize(
    "message",
    [
        "a-secret",
        None,
        {"pause": "a-secret"},
        {"plan": {"cron": "0 9 * * *", "zone": "UTC", "missed": "all"}},
        {"plan": {"cron": "often", "zone": "UTC", "missed": "last"}},
    ],
)
async def test_a_stray_message_is_reported_and_ignored(office, message, caplog):
    await send(office.store, SCHEDULE, message)
    office.wait(hours=4)
    assert await office.work() == ["01 08:00"]
    [notice] = await office.notices()
    assert notice.startswith("ignored a message")
    assert "a-secret" not in caplog.text


async def test_a_message_that_the_codec_cannot_read_is_ignored():
    class Picky(JsonCodec):
        unreadable = None

        def decode(self, encoded):
            if encoded == self.unreadable:
                raise ValueError("written by another codec")
            return super().decode(encoded)

    office = Office(codec := Picky())
    await schedule(office.store, "report", "0 8 * * *")
    await send(office.store, SCHEDULE, "pause")
    codec.unreadable = '"pause"'
    office.wait(hours=4)
    assert await office.work() == ["01 08:00"]


@pytest.mark.parametrize("plan", [{"missed": "all"}, {"zone": "Europe/Atlantis"}])
@pytest.mark.parametrize("has_failed", [False, True])
async def test_a_stuck_schedule_recovers_with_a_valid_call(plan, has_failed):
    office = Office()
    stored = {
        "plan": {"cron": "0 8 * * *", "zone": "UTC", "missed": "last"} | plan,
        "due": "2026-06-01T08:00:00+00:00",
    }
    await office.store.arrive(SCHEDULE, "input", stored | {"paused": False})
    if has_failed:
        [turn] = await office.store.begin(timedelta(0), timedelta(minutes=5))
        await office.store.fail(turn, "NotParsed", None)
    else:
        assert await office.work() == []
        assert (await office.notices())[0].startswith(
            "starts nothing until schedule() is called with a valid plan"
        )
    office.wait(days=2)
    await schedule(office.store, "report", "0 8 * * *", missed="each")
    assert await office.work() == ["01 08:00", "02 08:00"]
    assert (await status(office.store, SCHEDULE)).state == "sleeping"


@pytest.mark.parametrize(
    ("arguments", "options", "error", "words"),
    [
        (
            ("report", "@daily"),
            {"missed": "all"},
            ValueError,
            "schedule:report is refused: missed='all' must be 'each'",
        ),
        (
            ("report", timedelta(hours=1)),
            {},
            TypeError,
            "cron expression of schedule:report must be a str",
        ),
        (("report", "@daily"), {"zone": UTC}, TypeError, "zone of schedule:report must be a str"),
        ((print, "@daily"), {}, TypeError, "name of a schedule must be a str"),
        (("r" * 980, "@daily"), {}, ValueError, "the limit is 974"),
    ],
)
async def test_a_wrong_call_is_refused_before_anything_is_written(arguments, options, error, words):
    store = MemoryDurable()
    with pytest.raises(error, match=words):
        await schedule(store, *arguments, **options)
    assert not await store.workflows()


async def test_pause_takes_only_a_bool(office):
    with pytest.raises(TypeError, match="paused must be True or False"):
        await pause(office.store, "report", paused="no")
