"""Which faults `simulate` tries, and where."""

import asyncio
import random
from unittest import mock

import pytest
from ledgers import (
    FAULTS,
    HOUR,
    failure_of,
    judged,
    ledger,
    ledgers_under,
    write,
    write_blocking,
    write_once,
)

from durable_conformance.testing import simulate
from durable_flow import Again, Cancelled, Finished, Inbox, Retry, Saga, tell, workflow
from durable_flow.schedule import schedule


@workflow
async def pair(run) -> None:
    await run.step("first", write, "a")
    await run.step("second", write, "b")


@workflow
def blocking_pair(run) -> None:
    run.step("first", write_blocking, "a")
    run.step("second", write_blocking, "b")


@pytest.mark.parametrize("tested", [pair, blocking_pair])
@pytest.mark.parametrize("fault", ["crash", "lost reply"])
async def test_each_step_in_turn_has_its_effect_twice(fault, tested):
    assert await ledgers_under(fault, tested) == [["a", "a", "b"], ["a", "b", "b"]]


async def test_an_outage_lasts_ten_minutes_for_each_call_of_the_function():
    @workflow
    async def poll(run) -> None:
        for minutes in 9, 2, 0:
            once = Retry(attempts=1)
            await run.each(f"{minutes}", write, [f"{minutes}"], retry=once, return_failures=True)
            await run.sleep(f"rest {minutes}", minutes * HOUR / 60)

    assert await ledgers_under("outage", poll) == [["0"], ["9"], ["9", "2"]]


async def test_each_wait_and_sleep_gets_a_cancel():
    @workflow
    async def patient(run) -> None:
        waits = {
            "sleep": lambda: run.sleep("sleep", HOUR),
            "signal": lambda: run.awaiting("signal", bool, timeout=HOUR, default=False),
            "message": lambda: run.receive("message", int, after=None, timeout=HOUR),
        }
        for name, wait in waits.items():
            try:
                await wait()
            except Cancelled:
                await run.step("note", write, name)
                raise

    assert await ledgers_under("cancel", patient) == [["sleep"], ["signal"], ["message"]]


@pytest.mark.parametrize("count", [1, pytest.param(120, marks=pytest.mark.slow)])
async def test_a_cancel_reaches_a_running_child_through_its_topmost_ancestor(count):
    @workflow
    async def leg(run, number: int) -> None:
        if number == 0:
            await run.step("first", write, "a")
            await run.step("second", write, "b")

    @workflow
    async def tour(run) -> None:
        try:
            await run.children("leg", leg, range(count), queue="other")
        except Cancelled:
            await run.step("note", write, "cancelled")
            raise

    first, _ = await ledgers_under("cancel", tour, leg)
    assert first == ["a", "cancelled"]


async def test_a_dead_worker_runs_no_cleanup():
    @workflow
    async def tidy(run) -> None:
        try:
            await run.step("work", write, "work")
        finally:
            await run.step("tidy", write_once, "tidy")

    assert (await ledgers_under("crash", tidy))[0] == ["work", "work", "tidy"]


async def test_an_undo_gets_its_faults_when_it_has_something_to_undo():
    async def refund() -> None:
        if "charge" in ledger:
            ledger.append("refund")

    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            await run.step("reserve", write_once, "reserve")
            await run.step("charge", write_once, "charge")
            await run.sleep("pack", HOUR)

    scenario = judged(order, lambda sim, ended: ledger.count("refund") < 2)
    message = await failure_of(scenario, [order], skip=["outage", "lost reply"])
    assert "only='cancel at order/1 charge, then crash at call 1 of refund'" in message
    assert "idempotency key" in message
    assert "sim.cancelled" not in message
    assert "skip" not in message


@pytest.mark.slow
async def test_an_undo_with_the_function_of_its_step_gets_faults_too():
    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("release-7", write, "release")
            saga.undo("refund-7", write, "refund")
            await run.step("charge", write, "charge")
            await run.sleep("pack", HOUR)

    scenario = judged(order, lambda sim, ended: ledger.count("refund") < 2)
    assert "'undo: refund-7' ran twice" in await failure_of(scenario, [order])


async def test_a_cancellable_step_is_stopped_after_its_effect():
    @workflow
    async def upload(run) -> None:
        await run.step("upload", write, "uploaded", cancellable=True)

    scenario = judged(upload, lambda sim, ended: isinstance(ended, Finished))
    assert "is stopped before its record" in await failure_of(scenario, [upload])


async def test_a_fault_raises_an_error_that_the_policy_retries():
    class Unreachable(Exception):
        def __init__(self, *, request):
            self.request = request

    @workflow
    async def picky(run) -> None:
        await run.step("call", write, "a", retry=Retry(on=(Unreachable,)))

    assert await ledgers_under("outage", picky) == [["a"]]


@pytest.mark.slow
async def test_a_long_batch_gets_a_sample_with_its_first_and_last_item():
    @workflow
    async def batch(run) -> None:
        await run.each("item", write_blocking, map(str, range(60)))
        await run.step("sum up", mock.AsyncMock(side_effect=write), "sum")

    repeated = [max(one, key=one.count) for one in await ledgers_under("lost reply", batch)]
    assert {"0", "59", "sum"} <= set(repeated)
    assert len(repeated) < 20


async def test_each_round_of_a_loop_gets_its_faults():
    @workflow
    async def season(run, number: int = 0) -> Again[int] | None:
        await run.sleep("day", HOUR)
        await run.step("renew", write, str(number))
        return Again(1) if number == 0 else None

    assert await ledgers_under("cancel", season) == [["0"], ["0", "1"], [], ["0"]]


@pytest.mark.slow
async def test_a_schedule_outlasts_the_faults_of_its_runs():
    @workflow
    async def report(run) -> None:
        await run.step("send", write_once, run.workflow)

    async def scenario(sim):
        ledger.clear()
        await schedule(sim.store, report, "0 12 * * *")
        await sim.run(until=48 * HOUR)
        assert len(ledger) == 2

    await simulate(scenario, [report])


@pytest.mark.slow
async def test_an_inbox_and_a_deploy():
    def version(name):
        @workflow
        async def auction(run) -> None:
            bids = []
            await run.step("open", write_once, f"{name} opens")
            await Inbox(run, "bids", int, bids.append).until(lambda: bool(bids))
            await run.step("close", write_once, f"{name} sells for {bids[0].value}")

        return auction

    async def scenario(sim):
        ledger.clear()
        (auction,) = sim.functions
        await auction.start(sim.store, 1)
        await sim.run(until=HOUR)
        if not sim.cancelled:
            sim.functions = [version("new")]
            await auction.send(sim.store, 1, 7)
            await sim.run(until=auction.id(1))
            assert ledger == ["old opens", "new sells for 7"] or (
                sim.cancelled and ledger == ["old opens"]
            )

    await simulate(scenario, [version("old")])


async def test_a_cancelled_simulation_leaves_the_process_as_it_was():
    hangs = asyncio.Event()

    async def hang() -> None:
        hangs.set()
        await asyncio.Event().wait()

    @workflow
    async def stuck(run) -> None:
        await run.step("hang", hang)

    state = random.getstate()
    task = asyncio.create_task(simulate(judged(stuck), [stuck]))
    await hangs.wait()
    task.cancel()
    await asyncio.wait([task])
    assert random.getstate() == state
    assert len({Retry().delay(5) for _ in range(5)}) > 1
    await simulate(judged(pair), [pair], skip=FAULTS - {"crash"})


@pytest.mark.slow
async def test_an_undo_also_runs_without_its_step():
    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("restock", write_once, "restock")
            await run.step("take", write_once, "take", retry=Retry())

    message = await failure_of(judged(order, lambda sim, ended: ledger != ["restock"]), [order])
    assert "only='outage + cancel at order/1 take'" in message
    assert "must do nothing either" in message


async def test_a_step_between_two_batches_of_its_function_gets_an_outage():
    @workflow
    async def order(run) -> None:
        await run.each("before", write, ["item"] * 11, retry=Retry(first=HOUR / 6))
        await run.step("charge", write, "charge", retry=Retry(attempts=3))
        await run.each("after", write, ["item"] * 11, retry=Retry(first=HOUR / 6))

    assert ["item"] * 11 in await ledgers_under("outage", order)


async def test_what_a_dead_worker_has_yet_to_publish_disturbs_no_later_run():
    async def export() -> None:
        await asyncio.sleep(0.15)  # in which the stream of the run before is due
        tell("half")

    @workflow
    async def report(run) -> None:
        await run.step("export", export)

    await simulate(judged(report), [report], skip=["outage", "cancel"])
