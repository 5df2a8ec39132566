"""After two hours of failures in a row, the overview, the doctor and a gauge name a run."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from desk import text_of

import durable_core
import durable_flow.runtime
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_console._service.reading import long_retries
from durable_console._store_gauges import StoreGauges
from durable_console.doctor import examined
from durable_core import GiveUp, Retry
from durable_flow import BlockingClient, Saga, Snooze
from durable_flow.runtime import Worker, revive, start

MINUTE, HOUR = timedelta(minutes=1), timedelta(hours=1)
FOREVER = Retry.forever()


async def down() -> None:
    raise ConnectionError


async def step(run):
    await run.step("ship", down, retry=FOREVER)


async def finish(run):
    async with Saga(run) as saga:
        saga.undo("refund", down)
        await saga.finish("ship", down)


async def undo(run):
    async with Saga(run) as saga:
        saga.undo("refund", down)
        raise GiveUp("sold out")


async def background(run):
    shipping = asyncio.create_task(run.step("ship", down))
    await run.awaiting("paid", bool)
    await shipping


async def late(run):
    await run.sleep("trial", 3 * HOUR)
    await step(run)


async def named(store, queue=""):
    findings = await examined(store, queue=queue)
    return [one.said.split()[0] for one in findings if "has been failing" in one.said]


async def gauge(store):
    readings = await StoreGauges(store, lambda _: False).probe()
    failing = [one for one in readings if one.gauge == "durable.failing_for"]
    return {one.labels["durable.workflow_name"]: round(one.value / 3600) for one in failing}


@pytest.fixture(params=["short history", "long history"])
def any_history(request, monkeypatch):
    if request.param == "long history":
        monkeypatch.setattr("durable_flow._timeline.streaks._MOST_RECORDS", 2)


@pytest.mark.usefixtures("any_history")
@pytest.mark.parametrize("function", [step, finish, undo, background])
async def test_all_three_name_the_run_from_two_hours_on(desk, function):
    await start(desk.store, "order/1")
    await desk.settle_rounds({"order": function}, 3, 59 * MINUTE)
    assert await gauge(desk.store) == {}
    await desk.settle({"order": function})
    assert await gauge(desk.store) == {"order": 3}
    assert await desk.verdicts("order/1 has been failing for 2 h") == ["note"]
    page = text_of(await desk.page("overview"))
    assert "that keeps failing" in page
    assert "order/1 has been failing for 2 h" in page


@pytest.mark.parametrize(("most", "found"), [(10 * MINUTE, ["order/1"]), (MINUTE / 10, [])])
async def test_the_retries_of_a_worker_count_by_their_delays(desk, most, found):
    async def order(run):
        raise KeyError("address")

    await start(desk.store, "order/1")
    desk.clock.advance(5 * HOUR)
    await desk.settle_rounds([order], 27, most, retry=Retry.forever(most=most))
    assert await named(desk.store) == found


async def test_a_run_is_named_during_an_attempt_too(desk):
    seen = []

    async def look() -> None:
        seen.append(await named(desk.store))
        await down()

    async def order(run):
        await run.step("ship", look, retry=FOREVER)

    await start(desk.store, "order/1")
    await desk.settle_rounds([order], 3, 2 * HOUR)
    assert seen == [[], [], ["order/1"]]


@pytest.mark.usefixtures("any_history")
async def test_twin_an_abandoned_step_and_an_earlier_round_do_not_count(desk):
    async def order(run):
        with suppress(TimeoutError):
            async with asyncio.timeout(3.5 * 3600):
                await step(run)
        await run.step("post", down, retry=Retry(attempts=3))

    await start(desk.store, "order/1")
    await desk.settle_rounds([order], 4, HOUR)
    assert await named(desk.store) == ["order/1"]
    await desk.settle([order])
    assert await named(desk.store) == []
    await desk.settle_rounds([order], 3, 2 * HOUR)
    assert await revive(desk.store, "order/1")
    await desk.settle_rounds([order], 2, MINUTE)
    assert await named(desk.store) == []


@pytest.mark.usefixtures("any_history")
@pytest.mark.parametrize(("calls", "found"), [("zEEEE", ["poll/1"]), ("EzEzEzE", [])])
async def test_errors_with_snoozes_between_them_are_not_in_a_row(desk, calls, found):
    upcoming = iter(calls)

    @BlockingClient("memory://").job(
        name="poll", retry=Retry.forever(first=2 * HOUR, most=2 * HOUR)
    )
    async def poll():
        raise Snooze(MINUTE) if next(upcoming) == "z" else OSError()

    await poll.workflow.start(desk.store, 1, {})
    for _ in calls:
        due = (await durable_flow.runtime.status(desk.store, "poll/1")).due
        await desk.settle([poll.workflow], due - desk.clock.now())
    assert await named(desk.store) == found


@pytest.mark.parametrize("bounds", [{"_MOST_HISTORIES": 3}, {"_PAGE": 2, "_PAGES_IN_FULL": 1}])
async def test_a_new_outage_is_sampled_and_hides_no_other_name(desk, monkeypatch, bounds):
    read, history = [], MemoryCheckpointer.history
    for workflow in *(f"late/{number}" for number in range(8)), "step/1":
        await start(desk.store, workflow)
    await desk.settle([late, step])
    await desk.settle([late, step], 3 * HOUR)
    assert await desk.verdicts("keeps failing") == []

    for name, value in bounds.items():
        monkeypatch.setattr(long_retries, name, value)
    assert await desk.verdicts("keeps failing") == ["unknown"]

    def counted(checkpointer, workflow):
        read.append(workflow)
        return history(checkpointer, workflow)

    monkeypatch.setattr(MemoryCheckpointer, "history", counted)
    assert await gauge(desk.store) == {"step": 3}
    assert len(read) == 3


@pytest.mark.slow
@pytest.mark.usefixtures("any_history")
async def test_each_store_finds_a_run_of_another_queue(url, monkeypatch):
    class Soon(Retry):
        def delay(self, failures):
            return timedelta(milliseconds=5) if failures < 4 else HOUR

    async def order(run):
        await run.step("ship", down, retry=Soon())

    monkeypatch.setattr(long_retries, "LONG", timedelta(milliseconds=1))
    async with durable_core.open(url) as store, durable_core.open(url, queue="mail") as mail:
        await start(mail, "order/1")
        while "again:4:ship" not in await mail.checkpointer.load("order/1"):
            await Worker(mail).settle([order])
        assert await named(store) == await named(mail, "mail") == ["order/1"]
        assert await named(store, "default") == []
