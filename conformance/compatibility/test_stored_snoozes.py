"""A job that has snoozed under a release keeps its due time, its attempt and its first snooze."""

from datetime import timedelta

from conformance.compatibility import snoozes
from conformance.compatibility.cases import cases_of
from conformance.compatibility.snoozes import DECADES, Polls, run_now
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow import Snooze
from durable_flow.runtime import Worker, result, revive, status


async def check_due_jobs_run(store, polls):
    await Worker(store).settle([polls.workflow])
    assert polls.attempts == {snoozes.OVERDUE: [1], snoozes.ENDED: [1]}
    for one in snoozes.OVERDUE, snoozes.ENDED:
        assert await result(store, one) == Finished("ready")


async def check_early_wakeup_ends_no_snooze(store, polls):
    before = await status(store, snoozes.DISTANT)
    await store.scheduler.make_due(snoozes.DISTANT)
    await Worker(store).settle([polls.workflow])
    assert polls.attempts[snoozes.DISTANT] == []
    assert (await status(store, snoozes.DISTANT)).waiting == before.waiting


async def check_attempts_continue(store, polls):
    for one, attempt in (snoozes.DISTANT, 1), (snoozes.SECOND_ATTEMPT, 2):
        await run_now(store, one)
        await Worker(store).settle([polls.workflow])
        assert (await result(store, one), polls.attempts[one]) == (Finished("ready"), [attempt])


async def check_give_up_after(store, polls):
    """It counts from the first snooze under the release, unless the job is revived."""
    for one in snoozes.IMPATIENT, snoozes.GIVEN_UP:
        polls.errors[one] = Snooze(DECADES, give_up_after=timedelta(seconds=30))
    await run_now(store, snoozes.IMPATIENT)
    assert await revive(store, snoozes.GIVEN_UP)
    await Worker(store).settle([polls.workflow])
    assert "give_up_after" in (await result(store, snoozes.IMPATIENT)).reason
    assert (await status(store, snoozes.GIVEN_UP)).state == "sleeping"


@cases_of("snoozes")
async def test_snoozed_jobs_continue_where_they_were(fixture):
    polls = Polls()
    async with restored(fixture) as (store, _):
        await check_due_jobs_run(store, polls)
        await check_early_wakeup_ends_no_snooze(store, polls)
        await check_attempts_continue(store, polls)
        await check_give_up_after(store, polls)
