"""Options, revivals and timeouts that a release stored keep their meaning, and its loops end."""

import asyncio

from conformance.compatibility import families
from conformance.compatibility.cases import cases_of
from conformance.compatibility.families import Families
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Failed, Finished
from durable_flow.runs._calls import calls
from durable_flow.runtime import Worker, result, revive, send, signal, status, workflows
from durable_flow.runtime.history.starts import start_note
from durable_flow.schedule import schedules, trigger


async def check_options(store, checks, application):
    options = families.QUEUE, families.TAGS, families.DEADLINE
    assert [(one.queue, one.tags, one.deadline) for one in await schedules(store)] == [options]
    triggered = await trigger(store, "probe")
    await Worker(store).settle(application.bodies)
    assert not await workflows(store, prefix="probe/", state="finished")

    for queue in [checks, store] * len(families.SITES):
        await Worker(queue).settle(application.bodies)
    assert await result(store, triggered) == Finished(7)
    assert await result(store, families.SURVEY) == Finished([0, *families.SITES])
    probes = await workflows(store, prefix="probe/")
    assert len(probes) == 5
    for probe in probes:
        records = await store.checkpointer.load(probe.workflow)
        assert start_note(records).deadline == families.DEADLINE
        assert await store.tags_of(probe.workflow) == families.TAGS


async def check_timeouts(store, application):
    """A late message changes no wait, and nor does the end of the survey."""
    await send(store, families.QUOTE, 5)
    await signal(store, families.QUOTE, "close", True)
    await Worker(store).settle(application.bodies)
    assert await result(store, families.QUOTE) == Finished(["no answer", 0, 0, None])
    expired = [call.name for call in await calls(store, families.QUOTE) if call.timed_out]
    assert expired == ["answer", "message", "bids 1", "survey"]


async def check_revivals(store, application):
    assert application.attempts == {families.REQUESTED: 1}
    assert await revive(store, f"order/{families.FAILED_AGAIN}")
    for key in families.REVIVED, families.FOLLOWING, families.FAILED_AGAIN, families.REQUESTED:
        await signal(store, f"shipment/{key}", "carrier", "post")
        await Worker(store).settle(application.bodies)
        assert await result(store, f"order/{key}") == Finished("post")
    assert application.attempts == {families.REQUESTED: 1, families.FAILED_AGAIN: 1}


@cases_of("families")
async def test_options_revivals_and_timeouts_keep_their_meaning(fixture):
    application = Families()
    async with (
        restored(fixture) as (store, url),
        fixture.layout.open(url, families.QUEUE) as checks,
    ):
        await check_options(store, checks, application)
        await check_timeouts(store, application)
        await check_revivals(store, application)


@cases_of("families")
async def test_a_family_that_loops_after_give_up_ends_by_itself(fixture):
    """Only a child that the old worker has already revived makes one more attempt."""
    async with restored(fixture) as (_, url):
        for key in families.CHILD_FAILED, families.NEW_ROUND, families.CHILD_DUE:
            application = Families(key)
            async with fixture.layout.open(url, key) as store, asyncio.timeout(100):
                is_child_due = await result(store, f"repayment/{key}") is None
                assert key == families.CHILD_DUE or not is_child_due
                await Worker(store).settle(application.bodies)
                assert (await status(store, f"sale/{key}")).state == "finished"
                assert (await result(store, f"sale/{key}")).cancelled
                assert isinstance(await result(store, f"repayment/{key}"), Failed)
            assert application.attempts.total() == is_child_due, key
