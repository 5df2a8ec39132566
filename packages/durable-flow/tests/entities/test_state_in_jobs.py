"""What `state` shows to a job that the key has enqueued."""

import asyncio
import itertools
from contextlib import suppress

import pytest
from entity_bench import DAY, HOUR, MINUTE
from invoice_bench import SECOND, Invoices

import durable_flow.runtime
from durable_core import Retry
from durable_flow import Limit, Snooze, workflow
from durable_flow.jobs._rerunning import rerun
from durable_flow.jobs._withdrawing import withdraw
from durable_flow.runtime import Run

COUNTED = Retry(attempts=1, count_lost=True)
KINDS = {
    "plain": {},
    "key": {"call": {"key": "own"}},
    "waiting key": {"call": {"waiting_key": "own"}},
    "long key": {"key": 300 * "k"},
    "key with slashes": {"key": "2030/7 at 5%"},
    "one attempt": {"retry": Retry(attempts=1)},
    "count_lost": {"retry": COUNTED},
    "count_lost and key": {"retry": COUNTED, "call": {"key": "own"}},
    "limits": {"limit": [Limit("bank", at_once=1), Limit("api", per_minute=9)]},
}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


@each_kind
async def test_a_job_waits_for_a_withdrawal_from_before_its_attempt(bench, kind, caplog):
    """RUN-ENTITY-STATE-IN-JOB, RUN-ENTITY-STATE-COUNTED"""
    shop = Invoices(bench, **kind)
    await shop.approve()
    await shop.send("noted", "withdrawn")
    await shop.work()
    assert (shop.decided, (await shop.job()).state) == ([], "sleeping")
    await shop.handle()
    await shop.work(SECOND)
    assert (shop.decided, (await shop.job()).state) == (["dropped"], "finished")
    assert not caplog.records


@each_kind
async def test_the_job_of_an_idle_key_runs_once(bench, kind):
    shop = Invoices(bench, **kind)
    await shop.approve()
    await shop.work()
    assert (shop.decided, shop.begun) == (["paid"], 1)


async def test_a_job_waits_for_a_timer_that_is_due(bench):
    """RUN-ENTITY-STATE-IN-JOB"""
    shop = Invoices(bench)
    await shop.handle("expires", "approved")
    await shop.work(HOUR)
    await shop.work(SECOND)
    assert shop.decided == []
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["dropped"]


async def test_a_job_does_not_wait_for_a_later_timer(bench):
    shop = Invoices(bench)
    await shop.handle("expires", "approved")
    await shop.work(MINUTE)
    assert shop.decided == ["paid"]


async def test_a_job_with_a_waiting_key_waits_for_each_key_that_shares_its_run(bench):
    """RUN-ENTITY-STATE-IN-JOB"""

    async def decide_both(shop, _key):
        await shop.decide("7")
        await shop.decide("8")

    shop = Invoices(bench, call={"waiting_key": "all"}, body=decide_both)
    await shop.approve()
    await shop.handle("approved", key="8")
    await shop.send("withdrawn", key="8")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["paid", "paid", "dropped"]


async def test_a_job_with_count_lost_begins_once_although_it_acts_before_it_reads(bench):
    """RUN-ENTITY-STATE-COUNTED"""
    shop = Invoices(bench, retry=COUNTED)
    await shop.approve()
    for event in "noted", "withdrawn":
        await shop.send(event)
        await shop.work(SECOND)
        await shop.handle()
    await shop.work(SECOND)
    assert (shop.decided, shop.begun) == (["dropped"], 1)


async def test_a_held_up_key_holds_up_its_job_which_says_so_once_and_costs_nothing(bench, caplog):
    """RUN-ENTITY-STATE-IN-JOB"""

    async def bug(_run):
        raise KeyError("a bug")

    shop = Invoices(bench, limit=Limit("quota", per_day=2))
    shop.during["bug"] = bug
    await shop.approve()
    await shop.handle("bug", "withdrawn")
    caplog.clear()
    for _ in range(5):
        await shop.work(HOUR)
    records = (await shop.job()).records
    assert (await shop.job()).due == shop.clock.now() + MINUTE
    await shop.work(HOUR)
    assert (shop.decided, shop.begun, (await shop.job()).records) == ([], 1, records)
    assert [line.split(": ", 1)[1] for line in caplog.messages] == [
        "waits until the key that has enqueued it has handled its messages: see "
        "`durable show invoice/7`. If a request there waits for this job, the job must not read "
        "the state"
    ]
    shop.during.clear()
    await durable_flow.runtime.revive(shop.store, "invoice/7/2")
    await shop.handle()
    await shop.work(5 * MINUTE)
    assert shop.decided == ["dropped"]


async def test_a_waiting_job_leaves_its_limits_to_the_key(bench):
    """RUN-ENTITY-STATE-IN-JOB"""
    bank = Limit("bank", at_once=1)

    async def tell_bank() -> None: ...

    shop = Invoices(bench, limit=[bank, Limit("customer", at_once=1)])
    shop.during["withdrawn"] = lambda run: run.step("tell", tell_bank, limit=bank)
    await shop.approve()
    await shop.send("withdrawn")
    await shop.work()
    await shop.work(SECOND)
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["dropped"]


async def test_a_job_takes_its_limits_again_after_the_wait(bench):
    bank = Limit("bank", at_once=1)

    @workflow(limit=bank)
    async def audit(run: Run) -> None:
        await run.sleep("audit", HOUR)

    shop = Invoices(bench, limit=[bank, Limit("customer", at_once=1)])
    shop.functions.append(audit)
    await shop.approve()
    await shop.send("withdrawn")
    await shop.work()
    await audit.start(shop.store, 1)
    await shop.work()
    await shop.handle()
    await shop.work(MINUTE)
    assert shop.decided == []
    await shop.work(HOUR)
    assert shop.decided == ["dropped"]


async def test_a_job_with_count_lost_uses_up_no_quota_to_wait(bench):
    """RUN-ENTITY-STATE-COUNTED"""
    shop = Invoices(bench, retry=COUNTED, limit=Limit("quota", per_day=1))
    await shop.approve()
    await stay_busy(shop, [SECOND, SECOND])
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["paid"]


async def test_a_job_looks_less_often_behind_a_long_backlog(bench):
    shop = Invoices(bench)
    await shop.approve()
    await shop.send(*200 * ["noted"])
    await shop.work()
    assert (await shop.job()).due - shop.clock.now() > SECOND


async def catching_exceptions(shop, key):
    try:
        await shop.decide(key)
    except Exception:
        shop.decided.append("failed")


async def catching_everything(shop, key):
    with suppress(BaseException):
        await shop.decide(key)


async def raising_its_own_error(shop, key):
    try:
        await shop.decide(key)
    except BaseException as error:
        raise LookupError(key) from error


async def in_a_task_group(shop, key):
    async with asyncio.TaskGroup() as group:
        group.create_task(shop.decide(key))


async def gathering_exceptions(shop, key):
    await asyncio.gather(shop.decide(key), return_exceptions=True)


@pytest.mark.parametrize(
    "body",
    [
        catching_exceptions,
        catching_everything,
        raising_its_own_error,
        in_a_task_group,
        gathering_exceptions,
    ],
)
async def test_the_job_begins_again_whatever_is_around_its_read(bench, body, caplog):
    """RUN-ENTITY-STATE-IN-JOB"""
    shop = Invoices(bench, body=body, retry=Retry(attempts=1))
    await shop.approve()
    await shop.send("withdrawn")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert (shop.decided, caplog.messages) == (["dropped"], [])


async def test_a_job_does_not_wait_for_its_own_report_or_for_another_key(bench):
    """RUN-ENTITY-STATE-IN-JOB"""

    async def report_and_read(shop, key):
        shop.clock.advance(SECOND)
        await shop.send("paid")
        await shop.decide(key)
        await shop.decide("other")

    shop = Invoices(bench, body=report_and_read)
    await shop.approve()
    await shop.send("withdrawn", key="other")
    await shop.work()
    assert (shop.decided, shop.begun) == (["paid", "paid"], 1)


async def test_neither_a_step_nor_a_job_of_somebody_else_waits(bench):
    shop = Invoices(bench)

    async def decide() -> None:
        await shop.decide("7")

    @workflow
    async def audit(run: Run) -> None:
        await run.step("decide", decide)

    shop.functions.append(audit)
    await shop.send("withdrawn")
    await audit.start(shop.store, 1)
    await shop.pay.workflow.start(shop.store, "invoice/7/by hand", {"key": "7"})
    await shop.work()
    assert shop.decided == ["paid", "paid"]


async def test_a_signal_in_the_inbox_of_the_key_is_not_waited_for(bench):
    shop = Invoices(bench)
    await shop.approve()
    await durable_flow.runtime.signal(shop.store, "invoice/7", "mistake", True)
    await shop.handle()
    await shop.work()
    assert shop.decided == ["paid"]


async def test_a_waiting_job_can_be_cancelled(bench):
    shop = Invoices(bench)
    await shop.approve()
    await shop.send("noted")
    await shop.work()
    await durable_flow.runtime.cancel(shop.store, (await shop.job()).workflow)
    await shop.work()
    assert (shop.decided, (await shop.job()).state) == ([], "finished")


async def test_a_job_stops_waiting_when_its_key_is_deleted(bench):
    shop = Invoices(bench)
    await shop.approve()
    await shop.send("noted")
    await shop.work()
    await shop.invoice.delete(shop.store, "7")
    await shop.work(SECOND)
    assert (await shop.job()).state == "finished"


async def test_the_wait_does_not_count_towards_give_up_after(bench):
    async def poll_twice(shop, key):
        await shop.decide(key)
        if len(shop.decided) < 2:
            raise Snooze(SECOND, give_up_after=MINUTE)

    shop = Invoices(bench, body=poll_twice)
    await shop.approve()
    await shop.send("noted")
    await shop.work()
    await shop.handle()
    await shop.work(DAY)
    await shop.work(SECOND)
    assert (shop.decided, (await shop.job()).state) == (["paid", "paid"], "finished")


# A key that is always busy


async def stay_busy(shop, pauses):
    """The key catches up before each look of the job, and then gets another message."""
    for pause in pauses:
        await shop.handle()
        shop.clock.advance(pause)
        await shop.send("noted")
        await shop.work()


@pytest.mark.parametrize(("pause", "rounds"), [(SECOND, 2), (HOUR, 3)])
async def test_a_job_ends_although_its_key_always_has_newer_messages(bench, pause, rounds):
    """RUN-ENTITY-STATE-BUSY"""
    shop = Invoices(bench)
    await shop.approve()
    await stay_busy(shop, rounds * [pause])
    assert shop.decided == []
    await stay_busy(shop, [pause])
    assert (shop.decided, shop.begun) == (["paid"], 2)


async def test_a_job_sees_a_withdrawal_from_an_outage_after_its_second_round(bench):
    """RUN-ENTITY-STATE-BUSY"""
    shop = Invoices(bench)
    await shop.approve()
    await stay_busy(shop, [SECOND, SECOND])
    await shop.handle()
    shop.clock.advance(HOUR)
    await shop.send("withdrawn")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["dropped"]


async def test_a_retry_has_its_own_rounds(bench):
    """RUN-ENTITY-STATE-BUSY"""

    async def fail_once(shop, key):
        await shop.decide(key)
        if len(shop.decided) == 1:
            raise ConnectionRefusedError

    shop = Invoices(bench, body=fail_once)
    await shop.approve()
    await stay_busy(shop, 4 * [HOUR])
    await shop.handle()
    shop.clock.advance(HOUR)
    await shop.send("withdrawn")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["paid", "dropped"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["plain", "key", "waiting key"])
async def test_no_withdrawn_invoice_is_paid_wherever_the_worker_dies(bench, kind):
    for calls in itertools.count():
        shop = Invoices(type(bench)(), **KINDS[kind])
        await shop.approve()
        await shop.send("withdrawn")
        has_died = await shop.work_until_killed(calls)
        await shop.work(HOUR)
        await shop.handle()
        await shop.work(HOUR)
        assert shop.decided == ["dropped"]
        if not has_died:
            return


@pytest.mark.parametrize(
    ("kind", "expected"), [("count_lost and key", "withdrawn"), ("key", "begun")]
)
async def test_a_job_that_waits_for_its_key_is_withdrawn_unless_it_has_begun(bench, kind, expected):
    shop = Invoices(bench, **KINDS[kind])
    await shop.approve()
    await shop.send("noted")
    await shop.work()
    assert await withdraw(shop.store, (await shop.job()).workflow) == expected
    await shop.handle()
    await shop.work(SECOND)
    assert (shop.begun == 0) == (expected == "withdrawn")
    assert (await shop.job()).state == "finished"


@pytest.mark.parametrize("kind", ["key", "count_lost and key", "limits"])
async def test_a_job_that_runs_again_still_waits_for_its_key(bench, kind):
    """RUN-ENTITY-STATE-IN-JOB, RUN-JOB-RERUN"""
    shop = Invoices(bench, **KINDS[kind])
    await shop.approve()
    job = (await shop.job()).workflow
    for _ in range(2):
        assert await withdraw(shop.store, job)
        await shop.work()
        assert await rerun(shop.store, job)
    assert shop.begun == 0
    await shop.send("withdrawn")
    await shop.work()
    await shop.handle()
    await shop.work(SECOND)
    assert shop.decided == ["dropped"]
