"""`withdraw`: cancels a job unless it has begun."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Failed, Finished, GiveUp, Retry
from durable_core.errors import Fenced
from durable_flow import Limit, Snooze
from durable_flow.jobs import JobFailed, Withdrawal, _withdrawing, eager

SECOND, HOUR = timedelta(seconds=1), timedelta(hours=1)
WITHDRAWN = Failed("withdrawn before it began", cancelled=True)
RATE = Limit("exports", per_hour=1)


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(_withdrawing, "_PATIENCE", timedelta(0))


def declare(bench, *errors, **options):
    """Returns a job that raises each of the errors once, and the list of its runs."""
    runs, left = [], list(errors)

    @bench.declare(**options)
    async def export(month: int = 1) -> None:
        runs.append(month)
        if left:
            raise left.pop(0)

    return export, runs


def take(bench):
    """Takes the job as a worker does, just before it calls the function."""
    (turn,) = asyncio.run(bench.store().begin(timedelta(0), HOUR))
    return turn


@pytest.mark.parametrize(
    "options",
    [{}, {"delay": HOUR}, {"key": 7}, {"waiting_key": 7}, {"waiting_key": 7, "delay": HOUR}],
    ids=str,
)
def test_a_waiting_job_never_runs(bench, options):
    """RUN-JOB-WITHDRAW"""
    ends = []

    def report(failed: JobFailed) -> None:
        ends.append(failed.cancelled)

    export, runs = declare(bench, on_failure=report)
    handle = export.options(**options).delay()
    assert handle.withdraw() is Withdrawal.WITHDRAWN
    assert handle.withdraw() is Withdrawal.WITHDRAWN
    bench.settle(export)
    assert (runs, ends, handle.result()) == ([], [True], WITHDRAWN)
    assert handle.withdraw() is Withdrawal.WITHDRAWN


@pytest.mark.parametrize(
    "limit",
    [RATE, (Limit("tenant", at_once=5), RATE), (RATE, Limit("all", at_once=5))],
    ids=["one", "inside a hold", "at the admission"],
)
def test_a_job_that_waits_for_a_limit_has_not_begun(bench, limit):
    export, runs = declare(bench, limit=limit)
    export.delay(1)
    bench.settle(export)
    handle, last = export.delay(2), export.delay(3)
    bench.settle(export)
    assert handle.status().state == "sleeping"
    assert handle.withdraw()
    bench.settle(export)
    assert handle.result() == WITHDRAWN
    for _ in range(3):
        bench.settle(export, after=HOUR)
    assert (runs, last.result()) == ([1, 3], Finished(None))


@pytest.mark.parametrize("error", [ConnectionError(), Snooze(SECOND)], ids=["retry", "snooze"])
def test_a_job_between_two_attempts_goes_on(bench, error):
    """RUN-JOB-WITHDRAW"""
    export, runs = declare(bench, error, retry=Retry())
    handle = export.delay()
    bench.settle(export)
    assert handle.withdraw() is Withdrawal.BEGUN
    assert not handle.withdraw()
    bench.settle(export, after=HOUR)
    assert (runs, handle.result()) == ([1, 1], Finished(None))


def test_a_job_that_a_worker_has_taken_goes_on_also_if_the_worker_dies(bench):
    """RUN-JOB-WITHDRAW"""
    export, runs = declare(bench)
    handle = export.delay()
    take(bench)
    assert handle.withdraw() is Withdrawal.BEGUN
    bench.clock.advance(HOUR)
    assert handle.withdraw() is Withdrawal.BEGUN
    bench.settle(export)
    assert runs == [1]


def test_a_job_whose_worker_has_died_has_still_begun_when_it_waits_for_its_limit(bench):
    export, _ = declare(bench, limit=RATE)
    export.delay(1)
    bench.settle(export)
    handle = export.delay(2)
    take(bench)
    bench.settle(export, after=HOUR / 2)
    assert (handle.status().state, handle.status().lapses) == ("sleeping", 0)
    assert handle.withdraw() is Withdrawal.BEGUN


def test_the_call_waits_for_a_worker_that_only_puts_the_job_back(bench, monkeypatch):
    export, _ = declare(bench)
    handle = export.delay()
    turn = take(bench)
    monkeypatch.setattr(_withdrawing, "_PATIENCE", HOUR)
    monkeypatch.setattr(_withdrawing, "sleep", lambda _: bench.store().hand_back(turn, HOUR))
    assert handle.withdraw() is Withdrawal.WITHDRAWN


def test_a_caller_that_stalls_does_not_cancel_a_job_that_has_begun_meanwhile(bench, monkeypatch):
    """RUN-JOB-WITHDRAW"""
    export, _ = declare(bench)
    handle = export.delay()
    look_up, turns = _withdrawing.status, []

    async def stall_with_the_claim(store, job):
        listed = await look_up(store, job)
        if listed.state == "running" and not turns:
            bench.clock.advance(HOUR)
            turns.extend(await store.begin(timedelta(0), HOUR))
        return listed

    monkeypatch.setattr(_withdrawing, "status", stall_with_the_claim)
    assert handle.withdraw() is Withdrawal.BEGUN
    assert "cancel:" not in asyncio.run(bench.store().checkpointer.load(handle.id))


def test_a_worker_that_dies_just_before_the_claim_is_noticed(bench, monkeypatch):
    """RUN-JOB-WITHDRAW"""
    export, _ = declare(bench)
    handle = export.delay()
    try_to_withdraw = _withdrawing._try_to_withdraw

    async def let_a_worker_die(store, *arguments):
        (turn,) = await store.begin(timedelta(0), HOUR)
        await store.checkpointer.release(turn.holder)  # as a store that can prove the death
        return await try_to_withdraw(store, *arguments)

    monkeypatch.setattr(_withdrawing, "_try_to_withdraw", let_a_worker_die)
    assert handle.withdraw() is Withdrawal.BEGUN


def test_a_job_has_begun_if_its_worker_has_stalled_and_put_it_back(bench):
    """RUN-JOB-WITHDRAW"""

    @bench.declare
    async def export() -> None:
        raise Fenced(handle.id, 1)  # as when a heartbeat finds that the claim has expired

    handle = export.delay()
    bench.settle(export)
    assert (handle.status().attempt, handle.status().lapses) == (1, 0)
    assert handle.withdraw() is Withdrawal.BEGUN


def test_a_job_has_begun_if_an_earlier_release_has_failed_it_without_a_record(bench):
    export, _ = declare(bench)
    handle = export.delay()
    asyncio.run(bench.store().fail(take(bench), "GiveUp: no", None))
    bench.revive(handle.id)
    assert handle.withdraw() is Withdrawal.BEGUN


def test_a_job_has_not_begun_if_a_worker_has_left_it_to_others(bench):
    export, runs = declare(bench)
    handle = export.delay()

    @bench.declare
    async def other() -> None: ...

    bench.settle(other)
    assert bench.status(handle.id).reason.startswith("no function called")
    assert handle.withdraw() is Withdrawal.WITHDRAWN
    bench.settle(export, after=HOUR)
    assert (handle.result(), runs) == (WITHDRAWN, [])


def test_a_job_has_begun_although_a_worker_has_left_it_to_others_since(bench):
    export, runs = declare(bench, GiveUp("no"))
    handle = export.delay()

    @bench.declare
    async def other() -> None: ...

    bench.settle(export)
    bench.revive(handle.id)
    bench.settle(other)
    assert (handle.withdraw(), runs) == (Withdrawal.BEGUN, [1])


def test_the_claim_of_another_call_does_not_count_as_a_beginning(bench, monkeypatch):
    """RUN-JOB-WITHDRAW"""
    export, _ = declare(bench)
    handle = export.delay()

    async def die(*_):
        raise ConnectionError

    with monkeypatch.context() as patch:
        patch.setattr(_withdrawing, "_withdraw_claimed", die)
        patch.setattr(type(bench.store().checkpointer), "release", die)
        with pytest.raises(ConnectionError):
            handle.withdraw()
        patch.setattr(_withdrawing, "_LONGEST_CALL", timedelta(0))
        with pytest.raises(TimeoutError, match="try again"):
            handle.withdraw()
    bench.clock.advance(5 * SECOND)
    assert handle.withdraw() is Withdrawal.WITHDRAWN


def test_an_ended_or_unknown_job_stays_as_it_is(either):
    export, _ = declare(either)
    handle = export.delay()
    either.settle(export)
    assert (handle.withdraw(), handle.result()) == (Withdrawal.ENDED, Finished(None))
    assert export.handle("other").withdraw() is Withdrawal.UNKNOWN


@pytest.mark.parametrize("error", [ValueError(), GiveUp("no")], ids=["raised", "given up"])
def test_a_failed_job_stays_failed_and_has_begun_once_it_is_retried(bench, error):
    export, _ = declare(bench, error)
    handle = export.delay()
    bench.settle(export)
    assert (handle.withdraw(), handle.status().state) == (Withdrawal.ENDED, "failed")
    bench.revive(handle.id)
    assert handle.withdraw() is Withdrawal.BEGUN


def test_the_handle_of_an_earlier_run_does_not_withdraw_a_later_call(bench):
    export, runs = declare(bench)
    first = export.options(waiting_key=7).delay(1)
    assert first.withdraw()
    export.options(waiting_key=7).delay(2)
    assert first.withdraw()
    bench.settle(export)
    export.options(waiting_key=7).delay(3)
    assert first.withdraw() is Withdrawal.ENDED
    bench.settle(export)
    assert runs == [2, 3]


def test_a_call_after_a_withdrawal_can_be_withdrawn_too(bench):
    export, runs = declare(bench)
    assert export.options(waiting_key=7).delay(1).withdraw()
    assert export.options(waiting_key=7).delay(2).withdraw()
    bench.settle(export)
    assert runs == []


async def test_async_code_withdraws_a_job(bench):
    export, _ = declare(bench)
    handle = await export.adelay()
    assert await handle.awithdraw() is Withdrawal.WITHDRAWN


def test_eager_mode_withdraws_a_job_that_it_has_not_run(bench):
    export, _ = declare(bench)
    with eager(run=[]):
        handle = export.delay()
        assert (handle.withdraw(), handle.result()) == (Withdrawal.WITHDRAWN, WITHDRAWN)
