"""`delay=` as a moment."""

from datetime import date, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest
from shop import HOUR, SECOND, Shop

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Failed, Finished
from durable_flow.runtime import Run, send, start, start_many, status
from durable_flow.runtime.history._start_checks import describe_start

STARTS = {
    "start": lambda store, **options: start(store, "w", **options),
    "start_many": lambda store, **options: start_many(store, {"w": None}, **options),
    "send": lambda store, **options: send(store, "w", "hello", start=None, **options),
}


async def begin(run: Run):
    await run.pending("read", str, after=None)
    return True


@pytest.mark.parametrize("call", STARTS)
async def test_a_workflow_begins_at_the_moment_by_the_clock_of_the_store(call):
    """RUN-START-DELAY: the clock of this store is far from the machine's."""
    shop = Shop()
    moment = await shop.store.scheduler.now() + HOUR
    await STARTS[call](shop.store, delay=moment.astimezone(ZoneInfo("Asia/Tokyo")))
    assert (await status(shop.store, "w")).due == moment
    await shop.settle(begin, HOUR - SECOND)
    assert await shop.result("w") is None
    await shop.settle(begin, 2 * SECOND)
    assert await shop.result("w") == Finished(True)


async def test_a_moment_that_has_passed_is_no_delay():
    shop = Shop()
    await start(shop.store, "w", delay=await shop.store.scheduler.now() - HOUR, deadline=HOUR / 2)
    await shop.settle(begin)
    assert await shop.result("w") == Finished(True)


async def test_a_client_whose_clock_is_ahead_does_not_make_it_begin_early():
    """RUN-START-DELAY: a joined client has only the time of its own machine."""
    shop = Shop()
    moment = await shop.store.scheduler.now() + HOUR
    await shop.store.start_many([describe_start("w", None, {"delay": moment}, now=moment + HOUR)])
    await shop.settle(begin, HOUR - SECOND)
    assert await shop.result("w") is None
    await shop.settle(begin, 2 * SECOND)
    assert await shop.result("w") == Finished(True)


async def test_a_deadline_counts_from_the_moment():
    shop = Shop()

    async def waits(run: Run):
        await run.awaiting("never", bool)

    await start(shop.store, "w", delay=await shop.store.scheduler.now() + HOUR, deadline=HOUR)
    await shop.settle(waits, 2 * HOUR - SECOND)
    assert await shop.result("w") is None
    await shop.settle(waits, 2 * SECOND)
    assert await shop.result("w") == Failed("its deadline has passed", cancelled=True)


def test_the_record_of_a_duration_has_no_moment():
    assert describe_start("w", None, {"delay": timedelta(seconds=5)}).note == {"delay": 5.0}


@pytest.mark.parametrize("call", STARTS)
@pytest.mark.parametrize(
    ("delay", "said"),
    [
        (datetime(2030, 1, 1), "has no time zone"),
        (date(2030, 1, 1), "must be a timedelta or a datetime, not date"),
        (datetime(9000, 1, 1, tzinfo=ZoneInfo("UTC")), "is .* and the limit is"),
    ],
)
async def test_an_invalid_moment_is_refused_before_anything_is_written(call, delay, said):
    shop = Shop()
    with pytest.raises((TypeError, ValueError), match=f"the delay of workflow 'w' {said}"):
        await STARTS[call](shop.store, delay=delay)
    assert await status(shop.store, "w") is None


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


async def test_a_delay_before_the_year_1_in_utc_is_refused(store):
    moment = datetime.min.replace(tzinfo=timezone(timedelta(hours=1)))
    with pytest.raises(ValueError, match="delay of workflow 'w' is outside the years 1 to 9999"):
        await start(store, "w", delay=moment)
