"""Dates and times under freezegun and time-machine. Each order of imports needs its own process."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

APPLICATION = """
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from zoneinfo import ZoneInfo

from durable_flow import BlockingClient, Finished, Run, Worker, eager, workflow
from models import Slot

client = BlockingClient("sqlite:///jobs.db")


@dataclass
class Stay:
    day: date
    at: "datetime"
    more: "list[date]"


@client.job
def book(at: datetime | None, day: "date", hour: time, stay: Stay, slot: Slot) -> date:
    assert (at, at.tzinfo, day, hour) == (stay.at, stay.at.tzinfo, slot.day, at.time())
    return day


def echo(stay: Stay) -> Stay:
    return stay


def day_of(stay: Stay) -> date:
    return stay.day


@workflow
async def visit(run: Run, stay: Stay) -> datetime:
    assert await run.step("echo", echo, stay) == stay
    assert await run.step("day", day_of, stay) == stay.day
    return await run.awaiting("left", datetime)


def check(key, now):
    for at in (now, now.astimezone(ZoneInfo("Europe/Berlin"))):
        key += "+"
        day = at.date()
        stay = Stay(day, at, [day])
        arguments = at, day, at.time(), stay, Slot(day=day, at=at)
        with eager():
            assert book.delay(*arguments).result() == Finished(day)
        handle = book.options(delay=datetime(2020, 1, 1, tzinfo=UTC)).delay(*arguments)
        client.start(visit, key, stay)
        client.call(lambda store: Worker(store).settle([visit, book]))
        client.answer(visit, key, "left", at)
        client.call(lambda store: Worker(store).settle([visit]))
        assert handle.result() == Finished(day), handle.status()
        assert client.result(visit, key) == Finished(at), client.status(visit, key)
"""

# pydantic itself refuses a class that is defined under freezegun.
MODELS = """
from datetime import date, datetime
from pydantic import BaseModel

class Slot(BaseModel):
    day: date
    at: datetime
"""

TESTS = """
import datetime, models
from {library} as frozen

real = datetime.datetime.now(datetime.UTC)
{first}
with frozen(real - datetime.timedelta(minutes=5)):
    import app
    fake = datetime.datetime.now(datetime.UTC)
    app.check("frozen", fake)
    assert app.client.status(app.visit, "frozen+").first < real + datetime.timedelta(days=1)
    app.check("real in frozen", real)
app.check("later", real)
app.check("kept", fake)
app.client.close()
"""


@pytest.mark.parametrize(
    ("library", "first"),
    [
        ("freezegun import freeze_time", ""),
        ("freezegun import freeze_time", "import durable_flow.blocking"),
        ("freezegun import freeze_time", "import app"),
        ("freezegun import freeze_time", "import app; app.check('a', real)"),
        ("time_machine import travel", ""),
        ("time_machine import travel", "import app; app.check('a', real)"),
    ],
)
def test_dates_keep_their_types_in_a_frozen_test_and_after_it(tmp_path, library, first):
    (tmp_path / "app.py").write_text(APPLICATION)
    (tmp_path / "models.py").write_text(MODELS)
    command = [sys.executable, "-c", TESTS.format(library=library, first=first)]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr


LOADED_BY_FREEZEGUN = """
from datetime import UTC, datetime, timedelta
from itertools import islice

from durable_flow import BlockingClient
from freezegun import freeze_time

with freeze_time("2020-01-01"):  # it reads every name of every module, also the lazy ones
    pass

from durable_flow.schedule._plan import Plan, times

plan = Plan("", "Europe/Berlin", "last", every=timedelta(hours=1))
for time in islice(times(plan, datetime(2026, 10, 24, 23, 30, tzinfo=UTC)), 3):
    print(f"{time:%H:%M%z}")
"""


def test_an_interval_keeps_the_repeated_hour_when_freezegun_has_loaded_the_schedules():
    printed = subprocess.check_output([sys.executable, "-c", LOADED_BY_FREEZEGUN], text=True)
    assert printed.split() == ["02:00+0200", "02:00+0100", "03:00+0100"]


TIMEOUTS = """
import asyncio
from datetime import timedelta

from freezegun import freeze_time

import durable_core
from durable_flow import BlockingClient, Run, entity, runtime

client = BlockingClient("sqlite:///jobs.db")
BRIEFLY = timedelta(milliseconds=20)


@client.job(name="remind")
def remind() -> None: ...


@entity(name="till")
async def till(run: Run, cents: int, booked: list[int]) -> None: ...


async def wait():
    async with durable_core.open("sqlite:///jobs.db") as store:
        await runtime.start(store, "order/1")
        assert await durable_core.result(store, "order/1", str, wait=BRIEFLY) is None
        assert await runtime.result(store, "order/1", wait=BRIEFLY) is None
        asked = await asyncio.gather(
            runtime.ask(store, "order/1", "where", returns=str, timeout=BRIEFLY),
            till.ask(store, 1, 500, once="a", timeout=BRIEFLY),
            return_exceptions=True,
        )
        assert all(isinstance(one, TimeoutError) for one in asked), asked


with freeze_time("2027-03-01", real_asyncio=True):
    assert remind.delay().result(wait=BRIEFLY) is None
    assert remind.options(waiting_key="a").delay().result(wait=BRIEFLY) is None
    asyncio.run(wait())
client.close()
"""


def test_timeouts_of_callers_end_under_freezegun(tmp_path):
    (tmp_path / "waits.py").write_text(TIMEOUTS)
    subprocess.run([sys.executable, "waits.py"], cwd=tmp_path, check=True, timeout=60)
