"""What a release stored about failures, and about Django's schedules, keeps its meaning."""

from conformance.compatibility import incidents, repeated_waits
from conformance.compatibility.cases import cases_of
from conformance.compatibility.jobs import client_of
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow._timeline.lost_workers import losses
from durable_flow.runtime import Worker, revive, signal, status
from durable_flow.schedule import schedules
from durable_flow.schedule._reading import latest_state


async def check_failures_are_shown(store):
    listed = await status(store, incidents.LOST)
    history = await store.checkpointer.history(incidents.LOST)
    assert len(losses(listed, history, await store.scheduler.now())) == 1
    assert "in read_from_silent_server" in (await store.failure(incidents.HUNG)).trace


async def check_schedules(store):
    assert {one.name: one.paused for one in await schedules(store)} == {
        "kept": False,
        "paused": True,
    }
    assert (await latest_state(store, "schedule:kept")).plan.is_of_settings


@cases_of("incidents")
async def test_the_incidents_of_a_release_are_shown_and_continue(fixture):
    dunnings = [incidents.REPEATED, incidents.TO_REPEAT]
    async with restored(fixture) as (store, url):
        await check_failures_are_shown(store)
        workflows = incidents.Incidents(client_of(fixture.layout, url), old=False)
        await Worker(store, limit=1).settle(workflows.bodies)
        await check_schedules(store)

        repeated_waits.begun.clear()
        await revive(store, incidents.HUNG)
        await signal(store, incidents.LOST, "go", "now")
        for key in "card", "go":
            await signal(store, incidents.TO_REPEAT, key, True)
        for workflow in dunnings:
            await signal(store, workflow, "close", True)
        async with Worker(store).running(workflows.bodies):
            ends = await ends_of(store, [*dunnings, incidents.HUNG, incidents.LOST])

    assert list(ends.values()) == list(map(Finished, ["activate", "activate", "answered", "now"]))
    assert repeated_waits.begun == ["charge 1", "activate"]
    in_order = [f"on_failure of {incidents.BROKEN}", *incidents.BACKLOG]
    assert sorted(workflows.ran) == sorted(in_order)
    if fixture.layout.name not in ("redis-partitions", "redis-stream"):  # these have no one order
        assert workflows.ran == in_order
