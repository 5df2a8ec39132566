"""A fork needs `force` to repeat a failure that its source may have compensated for."""

import pytest
from saga_shop import Shop
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Cancelled, GiveUp, OutcomeUnknown, Retry, StepFailed
from durable_core.errors import Misconfigured
from durable_flow.fork import fork
from durable_flow.runtime import cancel, result, signal
from durable_flow.saga import Saga

COPY = "order/2"


async def with_a_policy(shop, run):
    await shop.step(run, "ship")


async def without_a_policy(shop, run):
    await run.step("ship", shop.do, "ship")


async def declared(shop, run):
    await run.step("ship", shop.do, "ship", failures=(ConnectionError,))


async def at_most_once(shop, run):
    await run.step("ship", shop.do, "ship", at_most_once=True)


async def in_a_child(shop, run):
    shop.functions["parcel"] = lambda run: shop.step(run, "ship")
    await run.child("ship", f"parcel/{run.workflow}", returns=object)


async def in_a_saga_without_undos(shop, run):
    async with Saga(run):
        await shop.step(run, "ship")


async def refund(shop, run):
    await shop.step(run, "refund")


async def failing_refund(shop, run):
    shop.down.add("refund")
    await shop.step(run, "refund", Retry.forever())


async def refund_in_a_child(shop, run):
    shop.functions["bank"] = lambda run: shop.step(run, "refund")
    await run.child("refund", "bank/1", returns=object)


async def handled(ship=with_a_policy, handler=refund):
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        await shop.step(run, "charge")
        try:
            await ship(shop, run)
        except StepFailed, ConnectionError, GiveUp, OutcomeUnknown:
            await handler(shop, run)

    await shop.run_order()
    return shop


async def refusal_of(shop, before):
    with pytest.raises(ValueError, match="Otherwise force the fork") as refused:
        await fork(shop.store, ORDER, COPY, before=before)
    assert not await shop.store.checkpointer.load(COPY)
    return str(refused.value)


async def work_of_fork(shop, before, **options):
    shop.down.clear()
    shop.done.clear()
    await fork(shop.store, ORDER, COPY, before=before, **options)
    async with shop.worker():
        assert await result(shop.store, COPY, wait=seconds(30)) is not None
    return shop.done


@pytest.mark.parametrize(
    ("ship", "handler"),
    [
        (with_a_policy, refund),
        (without_a_policy, refund),
        (declared, refund),
        (at_most_once, refund),
        (in_a_child, refund),
        (in_a_saga_without_undos, refund),
        (with_a_policy, failing_refund),
        (with_a_policy, refund_in_a_child),
    ],
)
@in_virtual_time
async def test_only_a_forced_fork_ships_after_a_refund(ship, handler):
    """RUN-FORK-HANDLED"""
    shop = await handled(ship, handler)
    assert "'refund' has run since the failure of 'ship'" in await refusal_of(shop, "ship")
    assert await work_of_fork(shop, "ship", force=True) == ["ship"]


@in_virtual_time
async def test_a_cancelled_order_is_not_forked_above_its_refund():
    """RUN-FORK-HANDLED"""
    shop = Shop()

    @shop.define
    async def order(run):
        await shop.step(run, "charge")
        try:
            await run.sleep("cool off", seconds(100))
        except Cancelled:
            await shop.step(run, "refund")
            raise

    async with shop.worker():
        await shop.start(5)
        await cancel(shop.store, ORDER)
        await shop.after(5)
    assert "'refund' has run since its cancellation" in await refusal_of(shop, "cool off")


@in_virtual_time
async def test_a_fork_does_not_leave_out_the_handler_of_a_bug():
    """RUN-FORK-HANDLED"""
    shop = Shop()

    @shop.define
    async def order(run):
        await shop.step(run, "charge")
        try:
            await shop.step(run, {}["address"])
        except KeyError:
            await shop.step(run, "refund")
        await shop.step(run, "mail")

    await shop.run_order()
    assert "since an exception of the workflow function" in await refusal_of(shop, "refund")
    assert await work_of_fork(shop, "mail") == ["mail"]


@pytest.mark.parametrize(
    ("before", "work"), [("charge", ["charge", "ship"]), ("refund", ["refund"])]
)
@in_virtual_time
async def test_twin_a_fork_that_keeps_nothing_or_the_failure_needs_no_force(before, work):
    assert await work_of_fork(await handled(), before) == work


@pytest.mark.parametrize("ship", [with_a_policy, without_a_policy])
@in_virtual_time
async def test_twin_a_handler_that_only_reports_and_waits_compensates_for_nothing(ship):
    async def report(shop, run):
        await run.tag("mark", {"state": "stuck"})
        await run.tell("progress", "stuck")
        await run.sleep("rest", seconds(1))
        await run.awaiting("seen", bool)

    shop = await handled(ship, report)
    await signal(shop.store, ORDER, "seen", True)
    assert await work_of_fork(shop, "ship") == ["ship"]


@in_virtual_time
async def test_twin_a_step_that_has_succeeded_after_a_failed_attempt_is_no_failure():
    shop = Shop(down=["ship"])

    @shop.define
    async def order(run):
        await shop.step(run, "charge")
        await shop.step(run, "ship", Retry.forever())
        await shop.step(run, "mail")

    async with shop.worker():
        await shop.start(5)
        await shop.repair()
    assert await work_of_fork(shop, "ship") == ["ship", "mail"]


@in_virtual_time
async def test_force_is_true_or_false():
    shop = await handled()
    with pytest.raises(Misconfigured, match="force="):
        await fork(shop.store, ORDER, COPY, before="ship", force="no")
