"""When the timers of an entity fire, and in which order with its messages."""

import itertools
from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from entity_bench import DAY, HOUR, MINUTE, MOMENT, START, Alarm, Bench, Diary

from durable_core import GiveUp
from durable_flow import entity
from durable_flow.runtime import Run, cancel, delete, revive

NOON = START + 12 * HOUR


async def test_a_timer_fires_at_its_time_and_once_while_it_stays_listed():
    """RUN-ENTITY-TIMER"""
    diary = Diary()
    await diary.handle(Alarm("ring", NOON))
    await diary.work(after=12 * HOUR - MOMENT)
    assert await diary.heard() == []
    await diary.work(after=MOMENT)
    assert await diary.heard() == [("ring", NOON)]

    await diary.purge()
    await diary.handle("later")
    await diary.work(after=7 * DAY)
    assert await diary.words() == ["ring", "later"]


async def test_a_timer_that_has_left_the_list_does_not_fire():
    """RUN-ENTITY-TIMER"""
    diary = Diary()
    await diary.handle(Alarm("dropped", NOON), Alarm("moved", NOON))
    await diary.handle(Alarm("dropped", None), Alarm("moved", NOON + HOUR))
    await diary.work(after=DAY)
    assert await diary.heard() == [("moved", NOON + HOUR)]


async def test_a_timer_that_has_left_and_come_back_fires_again():
    """RUN-ENTITY-TIMER"""
    diary = Diary()
    await diary.handle(Alarm("ring", START))
    await diary.handle(Alarm("ring", None), Alarm("ring", START))
    assert await diary.words() == ["ring", "ring"]


async def test_timers_fire_by_their_times_and_then_in_the_order_of_the_list():
    """RUN-ENTITY-TIMER"""
    diary = Diary()
    await diary.handle(Alarm("last", NOON + HOUR), *[Alarm(word, NOON) for word in "cadb"])
    await diary.work(after=DAY)
    assert await diary.words() == [*"cadb", "last"]


async def test_a_pair_that_is_listed_twice_fires_once():
    """RUN-ENTITY-TIMER"""
    diary = Diary(lambda agenda: 2 * agenda.timers())
    await diary.handle(Alarm("ring", START))
    assert await diary.words() == ["ring"]


TICKS = itertools.count()


@pytest.mark.parametrize(
    ("timers", "advice"),
    [
        (lambda _: [(NOON + next(TICKS) * MINUTE, "ring")], "read no clock there"),
        (lambda _: [(NOON.replace(tzinfo=None), "ring")], "a datetime with a time zone"),
        (lambda _: [(HOUR, "ring")], "a datetime with a time zone"),
        (lambda _: [NOON], "each timer is a pair"),
        (lambda _: (NOON, "ring"), "each timer is a pair"),
        (lambda _: [(NOON, 5)], "does not take this message"),
    ],
    ids=["a clock", "naive", "a duration", "no message", "no list", "a wrong message"],
)
async def test_a_wrong_list_of_timers_fails_the_request(timers, advice):
    """RUN-ENTITY-TIMER"""
    diary = Diary(timers)
    await diary.handle("hello")
    assert advice in await diary.failure()
    assert await diary.heard() == []


async def test_a_time_in_another_zone_is_the_same_timer():
    """RUN-ENTITY-TIMER: also in the hour that a clock change repeats."""
    second_time = datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    in_utc = datetime(2030, 10, 27, 1, 30, tzinfo=UTC)
    diary = Diary()
    await diary.handle(Alarm("ring", second_time))
    await diary.work(after=365 * DAY)
    await diary.handle(Alarm("ring", in_utc.astimezone(ZoneInfo("Asia/Tokyo"))))
    ((word, at),) = await diary.heard()
    assert (word, at, at.tzinfo) == ("ring", in_utc, UTC)


@pytest.mark.parametrize("has_worker", [False, True])
async def test_only_a_message_from_before_a_deadline_runs_before_its_timer(has_worker):
    """RUN-ENTITY-DEADLINE, RUN-ENTITY-TIME"""
    diary = Diary()
    await diary.send(Alarm("closed", NOON))
    for word, pause in ("in time", 12 * HOUR - MOMENT), ("on the dot", MOMENT), ("late", HOUR):
        diary.clock.advance(pause)
        await (diary.handle if has_worker else diary.send)(word)
    await diary.work(after=DAY)
    assert await diary.heard() == [
        ("in time", NOON - MOMENT),
        ("closed", NOON),
        ("on the dot", NOON),
        ("late", NOON + HOUR),
    ]


@pytest.mark.slow
async def test_a_long_backlog_keeps_its_times():
    """RUN-ENTITY-DEADLINE, RUN-ENTITY-TIME: over the restarts of the line."""
    diary = Diary()
    deadline = START + 33.5 * MINUTE
    await diary.send(Alarm("closed", deadline))
    for _ in range(40):
        await diary.send("bid")
        diary.clock.advance(MINUTE)
    await diary.work(after=DAY)
    bids = [("bid", START + number * MINUTE) for number in range(40)]
    assert await diary.heard() == [*bids[:34], ("closed", deadline), *bids[34:]]


async def test_a_timer_for_the_past_does_not_turn_the_time_back():
    """RUN-ENTITY-TIME"""
    diary = Diary()
    await diary.handle("first", Alarm("overdue", START - DAY))
    assert await diary.heard() == [("first", START), ("overdue", START)]


@pytest.mark.parametrize(
    ("timers", "heard"),
    [
        (None, []),
        (lambda _: [], []),
        (lambda agenda: [(at + HOUR, word) for at, word in agenda.timers()], [NOON + HOUR]),
    ],
    ids=["no timers=", "dropped", "postponed"],
)
async def test_a_timer_that_a_deploy_has_dropped_or_postponed_does_not_fire(timers, heard):
    """RUN-ENTITY-DEPLOY"""
    diary = Diary()
    await diary.handle(Alarm("ring", NOON))
    diary.deploy(timers)
    await diary.work(after=DAY)
    assert [at for _, at in await diary.heard()] == heard


async def test_a_timer_that_a_deploy_adds_is_noticed_at_the_next_request():
    """RUN-ENTITY-DEPLOY"""
    diary = Diary(timers=None)
    await diary.handle(Alarm("ring", NOON))
    diary.deploy(lambda agenda: agenda.timers())
    await diary.work(after=DAY)
    await diary.handle("hello")
    assert await diary.words() == ["hello", "ring"]


def payroll_with(*more_fields):
    pay = make_dataclass("Pay", [("cents", int), *more_fields])

    @entity(timers=lambda _: [(NOON, pay(100))])
    async def payroll(run: Run, message: pay | str, paid: list[int]) -> None:
        if isinstance(message, pay):
            paid.append(message.cents)

    return payroll


@pytest.mark.parametrize("deploy_after", [HOUR, DAY], ids=["before it fires", "after it"])
async def test_a_new_field_in_the_message_of_a_timer_leaves_it_the_same_timer(deploy_after):
    """RUN-ENTITY-DEPLOY"""
    old, new = payroll_with(), payroll_with(("currency", str, "EUR"))
    bench = Bench(old)
    await old.send(bench.store, 1, "hired", once=1)
    await bench.work(after=deploy_after)
    bench.functions = [new]
    await bench.work(after=DAY)
    await new.send(bench.store, 1, "hello", once=2)
    await bench.work()
    assert await new.state(bench.store, 1) == [100]


@dataclass
class Ticker:
    due: datetime = START
    count: int = 0


async def tick(step, most):
    """Runs an entity whose timer lists another one, a `step` later, for `most` timers."""

    @entity(timers=lambda state: [(state.due, state.count)] if state.count <= most else [])
    async def ticker(run: Run, _number: int, state: Ticker) -> None:
        state.count += 1
        state.due += step

    bench = Bench(ticker)
    await ticker.send(bench.store, 1, 0, once="go")
    await bench.work(after=DAY)
    return bench, (await ticker.state(bench.store, 1)).count - 1


@pytest.mark.slow
async def test_the_hundredth_timer_that_does_not_move_fails():
    """RUN-ENTITY-SPIN"""
    bench, fired = await tick(0 * MINUTE, most=102)
    assert fired == 99
    assert "move the time when you handle a timer" in await bench.failure()


@pytest.mark.slow
async def test_any_number_of_overdue_timers_fire_if_each_is_later():
    """RUN-ENTITY-SPIN"""
    _, fired = await tick(MINUTE, most=102)
    assert fired == 102


async def test_give_up_fails_the_request_of_a_timer():
    """RUN-ENTITY-REFUSE: so a declined card does not end a subscription's timer in silence."""
    diary = Diary()
    diary.faults["charge"] = GiveUp("declined")
    await diary.handle(Alarm("charge", START))
    assert "declined" in await diary.failure()

    diary.faults.clear()
    await revive(diary.store, *await diary.ids(state="failed"))
    await diary.work()
    assert await diary.words() == ["charge"]


async def skip_failed(bench, skip=cancel):
    await skip(bench.store, *await bench.ids(state="failed"))
    await bench.work()


@pytest.mark.parametrize("skip", [cancel, delete])
async def test_a_skipped_timer_frees_the_key_and_fires_a_day_later(skip, caplog):
    """RUN-ENTITY-SKIPPED: as often as it is skipped."""
    diary = Diary()
    diary.faults["ring"] = KeyError("a bug")
    await diary.handle(Alarm("ring", START), "hello")
    await skip_failed(diary, skip)
    assert await diary.words() == ["hello"]
    assert f"fires again at {(START + DAY).isoformat()}" in caplog.text

    await diary.work(after=DAY)
    await skip_failed(diary, skip)
    diary.faults.clear()
    await diary.work(after=DAY - MOMENT)
    assert await diary.words() == ["hello"]
    await diary.work(after=MOMENT)
    await diary.work(after=7 * DAY)
    assert await diary.heard() == [("hello", START), ("ring", START + 2 * DAY)]


async def test_a_skipped_timer_that_has_left_the_list_does_not_fire():
    """RUN-ENTITY-SKIPPED"""
    diary = Diary()
    diary.faults["ring"] = KeyError("a bug")
    await diary.handle(Alarm("ring", START), Alarm("ring", None))
    await skip_failed(diary)
    diary.faults.clear()
    await diary.work(after=7 * DAY)
    assert await diary.heard() == []


@dataclass
class Plan:
    due: datetime | None = None


async def test_a_skipped_timer_keeps_its_idempotency_keys_and_the_next_has_others():
    """RUN-ENTITY-SKIPPED: so a charge whose reply was lost is not doubled."""
    charged = []

    async def charge(key: str) -> None:
        charged.append(key)
        if len(charged) == 1:
            raise ConnectionError("the reply was lost")

    @entity(timers=lambda plan: [(plan.due, "charge")])
    async def billing(run: Run, word: str, plan: Plan) -> None:
        if word == "charge":
            await run.step("charge", charge, run.idempotency_key("charge"))
        plan.due = START if plan.due is None else plan.due + 30 * DAY

    bench = Bench(billing)
    await billing.send(bench.store, 1, "subscribe", once=1)
    await bench.work()
    await cancel(bench.store, *await bench.ids("billing/1/timer"), give_up="charge")
    await bench.work()
    await bench.work(after=30 * DAY)
    lost, repeated, next_month = charged
    assert lost == repeated != next_month
