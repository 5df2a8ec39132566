"""What a release noted beside the results of calls keeps its meaning."""

from conformance.compatibility import notes
from conformance.compatibility.test_stored_in_flight import MINUTE, cases_of, restored
from durable_core import Finished
from durable_flow.runs._calls import calls
from durable_flow.runtime import Worker, cancel, result, revive, send, signal, status


async def end_of(store, workflow):
    return await result(store, workflow, wait=MINUTE)


async def kinds_of_attempts(store, workflow):
    (call,) = await calls(store, workflow)
    return [attempt.kind for attempt in call.failed_attempts]


async def check_attempts(store):
    for workflow in notes.LOST, notes.KILLED:
        assert "AttemptLost" in (await end_of(store, workflow)).reason
        assert await kinds_of_attempts(store, workflow) == ["lost"]
    assert await end_of(store, notes.INTERRUPTED) == Finished(None)
    assert "interrupted" in await kinds_of_attempts(store, notes.INTERRUPTED)


async def check_families(store, release):
    for workflow in notes.FAILED, notes.FAILED_CHILD:
        assert (await end_of(store, workflow)).details_as(int) == 2
    assert "in reserve" in (await store.failure(notes.FAILED_CHILD)).trace
    await revive(store, notes.FAILED)
    assert await end_of(store, notes.FAILED) == Finished("reserved")

    assert await end_of(store, notes.STUCK_CHILD) == Finished("reserved")
    if release.version == "0.7.0":  # a later release wakes the parent itself
        assert (await status(store, notes.STUCK)).state == "waiting"
        await store.scheduler.make_due(notes.STUCK)  # as `durable wake` does
    assert await end_of(store, notes.STUCK) == Finished("reserved")


@cases_of("notes")
async def test_the_notes_of_a_release_keep_their_meaning(fixture, caplog):
    workflows = notes.Notes(old=False)
    async with restored(fixture, rerun=notes.WITH_OPTIONS) as (store, _):
        assert (await notes.deploy.start_next(store, notes.SITE)).key == "shop#3"
        await cancel(store, notes.COLLECTED)
        await send(store, notes.AUCTION, 6)
        for workflow in notes.WITH_OPTIONS, notes.WITHOUT_DEADLINE:
            await signal(store, workflow, "close", True)
        await Worker(store).settle(workflows.bodies)
        async with Worker(store).running(workflows.bodies):
            await check_attempts(store)
            await check_families(store, fixture.release)
            assert (await end_of(store, notes.COLLECTED)).cancelled
            assert await end_of(store, notes.AUCTION) == Finished([5, 7, 6])
            assert await end_of(store, notes.WITHOUT_DEADLINE) == Finished("Grace")

    assert sorted(workflows.ran) == ["refund", "reserve", "write"]
    assert [one.message for one in caplog.records if one.name == "auction"] == ["bid 6"]
