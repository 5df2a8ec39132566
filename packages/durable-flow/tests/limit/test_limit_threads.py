"""Steps that have the slot of a rate limit, and then wait for a thread or a connection."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from combining import in_turn
from timed_world import in_virtual_time, now, seconds

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry
from durable_flow import Limit
from durable_flow.limit._late import attempt_rates
from durable_flow.runtime import Run, Worker, cancel, result, start
from durable_flow.runtime._functions.threads import USES_THREAD

THREADS = 30
RATE = Limit("mail", per_second=2)
HOURLY = Limit("mail", per_hour=2)


def as_if_plain(function):
    """Makes an async step take a thread's turn. A real thread cannot wait in virtual time."""
    setattr(function, USES_THREAD, True)
    return function


@as_if_plain
async def block(duration: float) -> None:
    await asyncio.sleep(duration)


async def export(run: Run) -> None:
    """Keeps all threads busy. For several rounds, as many steps again queue for a thread."""
    rounds = await run.input(list[float])
    await run.each("table", block, rounds * THREADS, at_once=2 * THREADS)


class Office:
    def __init__(self, limit, **options):
        self.store = MemoryDurable(clock=VirtualClock())
        self.options = {"limit": limit, **(options or {"retry": Retry(attempts=1)})}
        self.sent = []

    async def send(self) -> None:
        self.sent.append(now())

    async def mail(self, run: Run) -> None:
        @as_if_plain
        async def send() -> None:
            await self.send()

        await run.step("send", send, **self.options)

    async def async_mail(self, run: Run) -> None:
        await run.step("send", self.send, **self.options)

    @asynccontextmanager
    async def exporting(self, rounds, mails):
        code = {"export": export, "mail": self.mail, "async": self.async_mail}
        async with Worker(self.store, limit=THREADS, grace=seconds(0)).running(code):
            await start(self.store, "export/1", rounds)
            await asyncio.sleep(0.3)
            for number in range(mails):
                await start(self.store, f"mail/{number}")
            yield

    async def finish(self, mails):
        for number in range(mails):
            assert await result(self.store, f"mail/{number}", wait=seconds(300)) == Finished(None)

    def most_within(self, period):
        return max(sum(0 <= one - first < period for one in self.sent) for first in self.sent)


@in_turn(
    pytest.mark.parametrize(
        "options", [{}, {"at_most_once": True}, {"retry": Retry(attempts=1, count_lost=True)}]
    ),
    pytest.mark.parametrize("limit", [RATE, Limit("mail", at_once=8, per_second=2, per_hour=20)]),
)
@in_virtual_time
async def test_steps_keep_their_rate_after_a_wait_for_a_thread(limit, options):
    """RUN-STEP-RATE-LATE"""
    office = Office(limit, **options)
    async with office.exporting([12], mails=20):
        await office.finish(20)
    assert office.most_within(0.9) == 2
    assert len(office.sent) == 20
    assert office.sent[-1] < 25


@in_virtual_time
async def test_the_period_begins_with_the_function():
    """RUN-STEP-RATE-LATE"""
    office = Office(Limit("mail", per_minute=2))
    async with office.exporting([50], mails=4):
        await office.finish(4)
    assert office.sent == pytest.approx([50, 50, 110, 110], abs=1)


@in_virtual_time
async def test_a_cancel_ends_a_step_that_is_back_in_the_wait_list():
    office = Office(Limit("mail", per_minute=1))
    async with office.exporting([70], mails=2):
        await asyncio.sleep(75)
        await cancel(office.store, "mail/1")
        assert (await result(office.store, "mail/1", wait=seconds(1))).cancelled
    assert len(office.sent) == 1


@in_virtual_time
async def test_twin_a_step_that_has_waited_counts_once_and_keeps_its_turn():
    office = Office(HOURLY)
    async with office.exporting([12], mails=5):
        await office.finish(2)
    assert office.sent == pytest.approx([12, 12], abs=0.5)


@in_virtual_time
async def test_twin_a_backlog_under_a_rate_does_not_fill_a_worker_without_threads():
    office = Office(HOURLY)
    async with office.exporting([12], mails=2 * THREADS):
        await start(office.store, "export/nothing", [])
        assert await result(office.store, "export/nothing", wait=seconds(2)) == Finished(None)


@in_virtual_time
async def test_twin_steps_without_a_thread_do_not_keep_the_rate_from_others():
    office = Office(RATE)
    async with office.exporting([50], mails=4):
        await start(office.store, "async/1")
        assert await result(office.store, "async/1", wait=seconds(4)) == Finished(None)


@pytest.mark.parametrize(
    "duration",
    [1.3, pytest.param(0.9, marks=pytest.mark.slow), pytest.param(0.4, marks=pytest.mark.slow)],
)
@in_virtual_time
async def test_twin_a_backlog_moves_although_each_step_waits_for_a_thread(duration):
    """RUN-STEP-RATE-LATE"""
    office = Office(RATE)
    async with office.exporting([duration] * int(25 / duration), mails=20):
        await office.finish(20)
    assert office.sent[10] < 20  # while the export still runs


class ShortOfConnections(Office):
    """Waits as Django's connections do, whose real threads `test_django_worker.py` tests."""

    def __init__(self, limit, wait, **options):
        super().__init__(limit, **options)
        self.wait = wait

    async def send(self) -> None:
        rates = attempt_rates.get()
        rates.note_wait()
        await asyncio.sleep(self.wait())
        while (pause := await rates.resume()) is not None:  # noqa: ASYNC110
            await asyncio.sleep(pause)
        await super().send()


@pytest.mark.parametrize("limit", [RATE, Limit("mail", at_once=8, per_second=2, per_hour=20)])
@in_virtual_time
async def test_steps_keep_their_rate_after_a_wait_for_a_connection(limit):
    """RUN-STEP-RATE-CONNECTION"""
    office = ShortOfConnections(limit, lambda: max(9 - now(), 0))
    async with office.exporting([], mails=20):
        await office.finish(20)
    assert office.most_within(0.9) == 2
    assert office.sent[-1] < 22


@in_virtual_time
async def test_twin_a_step_keeps_a_slot_that_outlasts_its_wait_for_a_connection():
    office = ShortOfConnections(Limit("mail", per_minute=2), lambda: max(30 - now(), 0))
    async with office.exporting([], mails=4):
        await office.finish(4)
    assert office.sent == pytest.approx([30, 30, 90, 90], abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("wait", [0.3, 1.3, 5])
@in_virtual_time
async def test_twin_a_backlog_moves_although_each_step_waits_for_a_connection(wait):
    office = ShortOfConnections(RATE, lambda: wait)
    async with office.exporting([], mails=40):
        await office.finish(40)
    assert office.most_within(0.9) == 2
    assert office.sent[-1] < 41  # at worst four rounds of ten mails, in about ten seconds each


@in_virtual_time
async def test_twin_a_step_that_has_its_connection_in_time_does_not_time_out():
    options = {"timeout": seconds(10), "retry": Retry(attempts=1)}
    office = ShortOfConnections(RATE, lambda: max(9 - now(), 0), **options)
    async with office.exporting([], mails=20):
        await office.finish(20)
    assert office.most_within(0.9) == 2


@in_virtual_time
async def test_a_step_that_hangs_after_a_wait_for_its_rate_times_out():
    own_times = []

    class Hanging(ShortOfConnections):
        async def send(self) -> None:
            for_connection = self.wait()
            await super().send()
            sent = now()
            try:
                await asyncio.sleep(100)
            finally:
                own_times.append(for_connection + now() - sent)

    options = {"timeout": seconds(10), "retry": Retry(attempts=1)}
    office = Hanging(RATE, lambda: max(9 - now(), 0), **options)
    async with office.exporting([], mails=12):
        await asyncio.sleep(60)
    assert own_times == pytest.approx([10] * 12, abs=0.2)


@pytest.mark.parametrize("options", [{}, {"timeout": seconds(150)}, {"within": seconds(150)}])
@in_virtual_time
async def test_twin_a_wait_for_the_rate_costs_no_step_its_claim(options, caplog):
    class Slow(ShortOfConnections):
        async def send(self) -> None:
            await super().send()
            await asyncio.sleep(9)

    office = Slow(Limit("mail", per_minute=1), lambda: max(130 - now(), 0), **options)
    async with Worker(office.store, budget=seconds(175)).running({"mail": office.mail}):
        for number in range(3):
            await start(office.store, f"mail/{number}")
        await office.finish(3)
    assert len(office.sent) == 3
    assert not caplog.text
