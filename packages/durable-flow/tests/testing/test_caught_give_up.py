"""The crash test replays a step's `GiveUp` that the workflow has caught, as a worker does."""

from datetime import timedelta
from unittest.mock import AsyncMock

import pytest
from combining import in_turn

from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere, skip_time
from durable_core import Failed, Finished
from durable_flow import Cancelled, GiveUp, Retry, Run, Saga, workflow


async def report() -> None: ...


def part_with(reserve, retry, days):
    @workflow
    async def part(run: Run) -> str:
        try:
            return await run.step("reserve", reserve, returns=str, retry=retry)
        except GiveUp, KeyError:
            await run.step("report", report)
            for day in range(days):
                await run.sleep(f"day {day}", timedelta(days=1))
            return "failed"

    return part


@pytest.mark.slow
@in_turn(
    pytest.mark.parametrize("days", [0, 2]),
    pytest.mark.parametrize(
        ("retry", "before"), [(None, []), (Retry(), []), (Retry(), [ConnectionError])]
    ),
)
async def test_the_step_runs_as_often_as_on_a_worker(retry, before, days):
    outcomes = [*before, GiveUp("sold out"), "reserved"]
    on_worker, in_test = AsyncMock(side_effect=outcomes), AsyncMock(side_effect=outcomes)

    part, store = part_with(on_worker, retry, days), MemoryDurable(clock=ManualClock())
    await part.start(store, 1)
    assert await skip_time(store, [part], until=part.id(1)) == Finished("failed")

    survived = await crash_everywhere(part_with(in_test, retry, days), raise_once=True)
    assert survived.value == "failed"
    assert in_test.await_count == on_worker.await_count == len(before) + 1


@pytest.mark.parametrize("days", [0, 2])
async def test_twin_another_exception_has_to_be_declared(days):
    with pytest.raises(AssertionError, match="declare what it raises"):
        await crash_everywhere(part_with(AsyncMock(side_effect=KeyError), None, days))


async def redeem() -> None:
    raise GiveUp("the coupon has expired")


async def try_coupon(run, retry=None, tells=True):
    try:
        await run.step("coupon", redeem, retry=retry)
    except GiveUp:
        if tells:
            await run.step("tell", report)


def refunded_unless_shipped(ended):
    if "charge" in ended.steps:
        assert ("ship" in ended.steps) != any("refund" in step for step in ended.steps)


@pytest.mark.slow
@in_turn(
    pytest.mark.parametrize("tells", [True, False]),
    pytest.mark.parametrize("retry", [None, Retry()]),
)
async def test_check_accepts_a_saga_that_follows(retry, tells):
    @workflow
    async def order(run: Run) -> None:
        await try_coupon(run, retry, tells)
        async with Saga(run) as saga:
            saga.undo("refund", report)
            await run.step("charge", report)
            await run.awaiting("packed", bool, timeout=timedelta(days=1), default=False)
            await run.step("ship", report)

    survived = await crash_everywhere(order, {"packed": True}, check=refunded_unless_shipped)
    assert not any("coupon" in key for key in survived.keys)


@pytest.mark.slow
async def test_a_cancellation_during_a_later_step_is_not_refused():
    @workflow
    async def order(run: Run) -> None:
        await try_coupon(run)
        await run.sleep("pack", timedelta(hours=1))

    endings = []
    await crash_everywhere(order, check=endings.append)
    failed = [ended for ended in endings if isinstance(ended.result, Failed)]
    assert all(ended.result.cancelled for ended in failed)
    assert any("tell" in ended.steps for ended in failed)


@pytest.mark.slow
async def test_twin_check_finds_a_later_wait_whose_cancellation_refunds_nothing():
    @workflow
    async def order(run: Run) -> None:
        await try_coupon(run)
        await run.step("charge", report)
        await run.sleep("pack", timedelta(hours=1))
        try:
            await run.step("ship", report)
        except Cancelled:
            await run.step("refund", report)
            raise

    with pytest.raises(AssertionError, match="cancelled just after 'charge'"):
        await crash_everywhere(order, check=refunded_unless_shipped)


async def test_twin_check_finds_a_cleanup_that_gives_up_and_refunds_nothing():
    @workflow
    async def order(run: Run) -> None:
        await run.step("charge", report)
        try:
            await run.sleep("pack", timedelta(hours=1))
        except Cancelled:
            await try_coupon(run)
            raise

    with pytest.raises(AssertionError, match="cancelled just after 'charge'"):
        await crash_everywhere(order, check=lambda ended: "tell" not in ended.steps)


@pytest.mark.slow
async def test_twin_check_sees_cancellations_after_a_give_up_that_follows_a_timeout():
    @workflow
    async def order(run: Run) -> None:
        if not await run.awaiting("paid", bool, timeout=timedelta(days=1), default=False):
            await try_coupon(run)
            await run.step("charge", report)
            await run.step("ship", report)

    with pytest.raises(AssertionError, match="cancelled just after 'charge'"):
        await crash_everywhere(order, {"paid": True}, explore=True, check=refunded_unless_shipped)
