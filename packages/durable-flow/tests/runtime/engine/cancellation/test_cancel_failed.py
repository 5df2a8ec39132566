"""A cancellation does not depend on a body that works."""

import asyncio
from datetime import timedelta

import pytest
from combining import in_turn
from orders import HOUR, Orders

from durable_core import Cancelled, Failed, GiveUp, Retry, StepFailed
from durable_flow.runtime import Run, cancel, result, revive, send, start

DAY = timedelta(days=1)
CANCELLED = Failed("enough", cancelled=True)


class Shop(Orders):
    async def work(self, bodies, rounds=1):
        await self.settle_rounds(bodies, rounds, HOUR, retry=Retry(attempts=8))

    def order(self, trouble):
        async def body(run: Run):
            await run.step("charge", self.do, "charge")
            try:
                await trouble(run)
            except* Cancelled:
                await run.step("refund", self.do, "refund")
                raise

        return body


SHOP_KINDS = ["memory", "split"]
SHOPS = pytest.mark.parametrize("shop", SHOP_KINDS, indirect=True)


@pytest.fixture(params=SHOP_KINDS)
def shop(request):
    return Shop(is_split=request.param == "split")


async def decline() -> None:
    raise GiveUp("declined")


async def crash() -> None:
    raise OSError("down")


async def gives_up(run):
    await run.step("ship", decline)


async def records_a_failure(run):
    await run.step("ship", crash, failures=(OSError,))


async def runs_out_of_attempts(run):
    await run.step("ship", crash, retry=Retry(attempts=1))


async def reads_a_wrong_result(run):
    await run.step("ship", asyncio.sleep, 0, "text", returns=int)


async def reads_a_wrong_message(run):
    await run.receive("quantity", int, after=None)


async def fails_in_two_branches(run):
    await run.each("ship", crash_on, range(2), failures=(OSError,))


async def crash_on(_number: int) -> None:
    await crash()


@in_turn(
    pytest.mark.parametrize("rounds", [1, 10]),
    pytest.mark.parametrize(
        "trouble",
        [
            gives_up,
            records_a_failure,
            runs_out_of_attempts,
            reads_a_wrong_result,
            reads_a_wrong_message,
            fails_in_two_branches,
        ],
    ),
    SHOPS,
)
async def test_a_body_is_told_at_the_call_that_made_it_fail(shop, trouble, rounds):
    """RUN-CANCEL-FAILED: whether it has failed or is still retried, it cleans up at once."""
    await start(shop.store, "order/1")
    await send(shop.store, "order/1", "two")
    await shop.work(shop.order(trouble), rounds)
    await cancel(shop.store, "order/1", "enough")
    await shop.work(shop.order(trouble))
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["charge", "refund"])


async def test_an_unread_record_delays_the_cleanup_only_for_some_attempts(shop):
    """RUN-CANCEL-FAILED: no other version of the body came that reads it."""
    body = shop.order(reads_a_wrong_message)
    await start(shop.store, "order/1")
    await send(shop.store, "order/1", "two")
    await shop.store.arrive("order/1", "paid", True)
    await shop.work(body)
    await cancel(shop.store, "order/1", "enough")
    await shop.work(body, 5)
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["charge", "refund"])


@pytest.mark.parametrize("error", [GiveUp("no"), KeyError("no")])
@SHOPS
async def test_a_body_that_fails_by_itself_stays_failed_until_it_is_dismissed(shop, error, caplog):
    """RUN-CANCEL-REFUSED, RUN-CANCEL-DISMISS: what it has compensated is not compensated again."""

    async def compensates(run):
        try:
            await records_a_failure(run)
        except StepFailed:
            await run.step("take back", shop.do, "take back")
            raise error from None

    order = shop.order(compensates)
    await start(shop.store, "order/1")
    await shop.work(order, 10)
    for _ in range(3):
        await cancel(shop.store, "order/1", "enough")
        await shop.work(order)
        refused = await result(shop.store, "order/1")
        assert not refused.cancelled
        assert __file__ in refused.reason
        assert "durable cancel order/1 --dismiss" in refused.reason
    await cancel(shop.store, "order/1", dismiss=True)
    await shop.work(order)
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["charge", "take back"])
    assert "ends as cancelled without further cleanup" in caplog.text


async def test_twin_a_body_without_a_handler_ends_as_cancelled(shop, caplog):
    """RUN-CANCEL-FAILED, RUN-CANCEL-REFUSED: nor does a handler that has been left count."""

    async def order(run: Run):
        await shop.order(lambda run: run.step("ship", shop.do, "ship"))(run)
        raise GiveUp("no")

    await start(shop.store, "order/1")
    await shop.work(order)
    await cancel(shop.store, "order/1", "enough")
    await shop.work(order)
    assert await result(shop.store, "order/1") == CANCELLED
    assert "order/1: ends as cancelled without further cleanup" in caplog.text


@pytest.mark.parametrize("way_on", [cancel, revive])
@SHOPS
async def test_fixed_code_runs_the_cleanup_of_a_refused_cancellation(shop, way_on):
    """RUN-CANCEL-REFUSED"""

    async def buggy(run):
        raise KeyError("address")

    await start(shop.store, "order/1")
    await shop.work(shop.order(buggy))
    await cancel(shop.store, "order/1", "enough")
    await shop.work(shop.order(buggy))
    assert not (await result(shop.store, "order/1")).cancelled
    await way_on(shop.store, "order/1")
    await shop.work(shop.order(lambda run: run.step("ship", shop.do, "ship")))
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["charge", "refund"])


@pytest.mark.parametrize("way_on", ["fix", "dismiss"])
@SHOPS
async def test_code_that_fails_above_its_recorded_steps_stays_failed(shop, way_on):
    """RUN-CANCEL-REFUSED"""

    async def broken(run: Run):
        raise KeyError("settings")

    order = shop.order(lambda run: run.awaiting("shipped", bool))
    await start(shop.store, "order/1")
    await shop.work(order)
    await cancel(shop.store, "order/1", "enough")
    await shop.work(broken, 10)
    assert "fails before it has reached 'charge'" in (await result(shop.store, "order/1")).reason
    await cancel(shop.store, "order/1", dismiss=way_on == "dismiss")
    await shop.work(order if way_on == "fix" else broken, 10)
    assert await result(shop.store, "order/1") == CANCELLED
    assert shop.done == (["charge", "refund"] if way_on == "fix" else ["charge"])


async def test_the_handler_of_another_branch_keeps_it_failed(shop):
    """RUN-CANCEL-REFUSED"""

    async def check_stock(run):
        await run.sleep("count", HOUR)
        raise GiveUp("out of stock")

    async def order(run: Run):
        rent = shop.order(lambda run: run.awaiting("returned", bool))
        await asyncio.gather(rent(run), check_stock(run))

    await start(shop.store, "order/1")
    await shop.work(order, 3)
    await cancel(shop.store, "order/1", "enough")
    await shop.work(order)
    assert "fails before its `except Cancelled`" in (await result(shop.store, "order/1")).reason


async def test_a_dismissal_runs_the_cleanup_that_it_can(shop):
    """RUN-CANCEL-DISMISS: and ends the workflow although the rest of it fails."""

    async def order(run: Run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await run.step("release", shop.do, "release")
            await run.step("refund", decline)
            raise

    await start(shop.store, "order/1")
    await cancel(shop.store, "order/1", "enough", dismiss=True)
    await shop.work(order)
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["release"])


async def test_a_cleanup_that_fails_stays_visible(shop):
    """RUN-CANCEL-FAILED: a refund that was declined needs an operator."""

    async def order(run: Run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await run.step("refund", decline)
            raise

    await start(shop.store, "order/1")
    await cancel(shop.store, "order/1", "enough")
    await shop.work(order)
    assert await result(shop.store, "order/1") == Failed("declined")


@pytest.mark.parametrize("moment", ["step", "acknowledgement"])
@SHOPS
async def test_a_cancellation_that_races_with_the_failure_counts(shop, monkeypatch, moment):
    """RUN-CANCEL-FAILED: `cancel` finds nothing to revive yet."""
    fail = shop.store.fail

    async def failing(*arguments, **options):
        await cancel(shop.store, "order/1", "enough")
        await fail(*arguments, **options)

    async def ship() -> None:
        if moment == "step":
            await cancel(shop.store, "order/1", "enough")
        await decline()

    monkeypatch.setattr(shop.store, "fail", failing)
    await start(shop.store, "order/1")
    await shop.work(shop.order(lambda run: run.step("ship", ship)))
    assert (await result(shop.store, "order/1"), shop.done) == (CANCELLED, ["charge", "refund"])


@pytest.mark.parametrize("top", ["none", "fails too", "carries on"])
@SHOPS
async def test_a_cancellation_reaches_the_children_of_a_failed_workflow(shop, top):
    """RUN-CANCEL-FAILED: also from that workflow's parent."""

    async def hotel(run: Run):
        await run.sleep("until rooms are released", DAY)
        await run.step("book", shop.do, "book")

    async def trip(run: Run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.child("hotel", "hotel/1", returns=object))
            await run.sleep("ask the airline", timedelta(minutes=1))
            raise GiveUp("no flight")

    async def holiday(run: Run):
        try:
            await run.child("trip", "trip/1", returns=object)
        except StepFailed:
            if top == "fails too":
                raise
            await run.awaiting("another idea", str)

    bodies = {"hotel": hotel, "trip": trip, "holiday": holiday}
    first = "trip/1" if top == "none" else "holiday/1"
    await start(shop.store, first)
    await shop.work(bodies, 2)
    assert "no flight" in (await result(shop.store, "trip/1")).reason
    await cancel(shop.store, first, "enough")
    await shop.work(bodies)
    assert [await result(shop.store, one) for one in (first, "trip/1", "hotel/1")] == [
        CANCELLED
    ] * 3
    assert shop.done == []
