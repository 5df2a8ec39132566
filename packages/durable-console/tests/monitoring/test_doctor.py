"""What an examination of a store finds out about its workers."""

from datetime import timedelta

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_console.doctor import Finding, examined
from durable_flow import schedule
from durable_flow.runtime import Run, Worker, start

NOW, LONG = timedelta(0), timedelta(hours=1)


async def test_it_tells_which_versions_of_a_program_work() -> None:
    """A worker that has been silent for a while is gone, and its version with it."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await store.begin(NOW, LONG, worker="web-0@2.3")
    clock.advance(timedelta(minutes=2))
    for name in ("web-1@2.4", "web-2@2.4", "nameless"):
        await store.begin(NOW, LONG, worker=name)
    assert Finding("good", "2 workers of version 2.4, seen recently") in await examined(store)
    await store.begin(NOW, LONG, worker="web-3@2.3")
    assert Finding(
        "note", "1 worker of version 2.3, 2 workers of version 2.4, seen recently"
    ) in await examined(store)


async def test_what_nobody_takes_is_bad() -> None:
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    for workflow in ("order/2", "order/1"):
        await store.arrive(workflow, "input", 1)
        clock.advance(timedelta(minutes=3))
    said = (
        "order/2 should have run 6 min ago, and 2 workflows are due; 0 workers seen in the "
        "last five minutes"
    )
    assert Finding("bad", said) in await examined(store)


async def test_work_without_a_worker_is_bad_from_the_beginning() -> None:
    store = MemoryDurable(clock=ManualClock())
    await start(store, "order/1")
    said = "1 workflow is due, and no worker runs; 0 workers seen in the last five minutes"
    assert Finding("bad", said) in await examined(store)


async def test_a_name_that_no_worker_has_is_not_all_well() -> None:
    """The worker that puts the workflow off says why, and the examination says where to read it."""
    store = MemoryDurable(clock=ManualClock())
    await start(store, "order/1")
    await Worker(store).settle({"ordr": order})
    said = (
        "nothing is late; 1 workflow is retrying: `durable list --stuck` shows why; 1 worker "
        "seen in the last five minutes"
    )
    assert Finding("note", said) in await examined(store)


async def order(_run: Run) -> None:
    pass


async def test_a_schedule_that_sleeps_past_its_plan_is_bad_until_it_is_paused_and_resumed():
    clock = ManualClock()
    store = MemoryDurable(clock=clock)

    async def findings():
        return [one for one in await examined(store) if "sleeps until" in one.said]

    await schedule.schedule(store, "report", "@daily")
    assert await findings() == []
    clock.set_back(timedelta(days=30))
    (found,) = await findings()
    assert found.verdict == "bad"
    assert "Check the clock. If it is right, run `durable schedule pause report`" in found.said
    await schedule.pause(store, "report")
    await schedule.resume(store, "report")
    assert await findings() == []
