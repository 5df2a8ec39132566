"""Fixed code does not go on past a step in the handler of its bug."""

import asyncio
import time
from contextlib import suppress
from itertools import count

import pytest
from killing import World
from orders import HOUR, ORDER, Orders
from timed_world import in_virtual_time

from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Finished, Retry, StepFailed
from durable_flow import BlockingRun, Saga, workflow
from durable_flow.runtime import Again, answer, cancel, result, revive, start, status

ONCE = Retry(attempts=1)
SLOWLY = Retry(3 * HOUR, 3 * HOUR)


class Shop(Orders):
    """Its order refunds and releases because of a bug, until `is_fixed`."""

    is_fixed = False

    async def ship(self, run):
        await self.step(run, "ship")

    async def release(self, run):
        await self.step(run, "release", retry=ONCE)

    async def order(self, run):
        if run.workflow != ORDER:
            return await self.step(run, run.workflow.removeprefix("order/"), retry=ONCE)
        await self.step(run, "charge")
        try:
            if not self.is_fixed:
                raise KeyError("address")
            return await self.ship(run)
        except KeyError:
            await self.step(run, "refund")
            await self.release(run)
            raise
        except Cancelled:
            await self.step(run, "unlock")
            raise

    async def fail_and_fix(self):
        assert "release is away" in (await self.run(self.order, release=99)).reason
        self.is_fixed = True

    async def retry(self, **options):
        await revive(self.store, ORDER, **options)
        return await self.work(self.order)


@pytest.fixture
def shop():
    return Shop()


async def without_policy(shop, run, what):
    await shop.step(run, what)


async def exhausted(shop, run, what):
    await shop.step(run, what, retry=ONCE)


async def in_transaction(shop, run, what):
    await run.transact(what, lambda _data: shop.apply(what), str)


async def in_child(shop, run, what):
    await run.child(what, f"order/{what}", returns=object)


async def in_task(shop, run, what):
    await asyncio.gather(exhausted(shop, run, what))


async def in_each(shop, run, what):
    await run.each(what, shop.do, [what], retry=ONCE)


async def after_sleep(shop, run, what):
    await run.sleep("until the pickup", HOUR)
    await shop.step(run, what)


async def in_saga(shop, run, what):
    async with Saga(run) as saga:
        saga.undo("take back", shop.do, "take back")
        await saga.finish(what, shop.do, what)


async def beside_a_wait(shop, run, what):
    await asyncio.gather(run.awaiting("delivered", bool), shop.step(run, what))


async def beside_a_task(shop, run, what):
    reminding = asyncio.create_task(run.sleep("remind", 24 * HOUR))
    await shop.step(run, what)
    reminding.cancel()


async def refunds_without_a_reply(shop, run, what):
    """Only its marker shows that this step has begun."""

    async def refund() -> None:
        if what not in shop.done:
            shop.apply(what)
        raise ConnectionError("no reply")

    await run.step(what, refund)


async def assert_held(shop, ended):
    assert ended is None
    assert "is held at 'refund'" in await shop.held()
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize(
    "form", [without_policy, exhausted, in_transaction, in_child, in_task, in_each]
)
async def test_a_fix_does_not_ship_after_a_step_of_the_handler_has_failed(shop, form):
    """RUN-RETRY-HANDLER"""
    shop.release = lambda run: form(shop, run, "release")
    await shop.fail_and_fix()
    await assert_held(shop, await shop.retry())
    await assert_held(shop, await shop.retry())
    assert await shop.retry(force=True) == Finished(None)
    assert shop.done == ["charge", "refund", "ship"]


@pytest.mark.parametrize(
    "form", [in_transaction, in_child, after_sleep, in_task, in_saga, beside_a_wait, beside_a_task]
)
async def test_no_kind_of_call_ships(shop, form):
    """RUN-RETRY-HANDLER"""
    shop.ship = lambda run: form(shop, run, "ship")
    await shop.fail_and_fix()
    await assert_held(shop, await shop.retry())


async def test_a_fix_does_not_ship_while_the_handler_waits_for_a_retry(shop):
    """RUN-RETRY-HANDLER"""
    shop.release = lambda run: shop.step(run, "release", retry=SLOWLY)
    shop.outages["release"] = 1
    await start(shop.store, ORDER)
    assert await shop.work(shop.order, hours=1) is None
    shop.is_fixed = True
    await assert_held(shop, await shop.work(shop.order, attempts=1000))


async def test_a_fix_does_not_ship_after_a_crash_in_the_handler():
    """RUN-RETRY-HANDLER"""
    refusals = 0
    for writes in count():
        shop = Shop()
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            if not await world.run_worker({"order": shop.order}, writes):
                break
            if "refund" not in shop.done or await result(world.store, ORDER) is not None:
                continue
            shop.is_fixed = True
            await world.settle({"order": shop.order}, ORDER)
            assert "is held at 'refund'" in (await status(world.store, ORDER)).reason
            assert "ship" not in shop.done
            refusals += 1
    assert refusals >= 4


async def test_a_blocking_workflow_is_refused_too(shop):
    @workflow(name="order")
    def order(run: BlockingRun) -> None:
        run.step("charge", shop.apply, "charge")
        try:
            if not shop.is_fixed:
                raise KeyError("address")
            run.step("ship", shop.apply, "ship")
        except KeyError:
            run.step("refund", shop.apply, "refund")
            run.step("release", shop.apply, "release", retry=ONCE)
            raise

    shop.order = order
    await shop.fail_and_fix()
    await assert_held(shop, await shop.retry())


async def test_a_cancellation_of_the_refused_order_repeats_no_cleanup(shop):
    """RUN-RETRY-HANDLER"""
    await shop.fail_and_fix()
    await shop.retry()
    await cancel(shop.store, ORDER)
    assert "would miss 'refund', 'release'" in (await shop.work(shop.order)).reason
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(shop.order)).cancelled
    assert shop.done == ["charge", "refund"]


async def test_a_rollback_completes_the_handler(shop):
    await shop.fail_and_fix()
    await shop.retry()
    shop.is_fixed = False
    shop.outages.clear()
    assert (await shop.work(shop.order)).reason.startswith("KeyError")
    assert shop.done == ["charge", "refund", "release"]


@pytest.mark.parametrize("name", ["release", "release properly"])
async def test_twin_a_retry_completes_the_handler(shop, name):
    await shop.run(shop.order, release=1)
    shop.release = lambda run: shop.step(run, name)
    assert (await shop.retry()).reason.startswith("KeyError")
    assert shop.done == ["charge", "refund", name]


def refunding(shop, ship=without_policy, *, is_handler_left=False):
    """Returns an order that waits after its refund, inside the handler or after it."""

    async def order(run):
        await shop.step(run, "charge")
        try:
            if not shop.is_fixed:
                raise KeyError("address")
            return await ship(shop, run, "ship")
        except KeyError:
            await shop.step(run, "refund")
            if not is_handler_left:
                await run.sleep("cool off", 3 * HOUR)
                raise
        await run.sleep("cool off", 3 * HOUR)

    return order


async def wait_and_fix(shop, order):
    """Returns the reason for which the fixed code is held."""
    await start(shop.store, ORDER)
    assert await shop.work(order, hours=1) is None
    shop.is_fixed = True
    await shop.work(order)
    return await shop.held()


@pytest.mark.parametrize("is_handler_left", [False, True])
@pytest.mark.parametrize("form", [without_policy, in_task, in_each, beside_a_wait])
async def test_a_fix_does_not_ship_after_the_steps_of_the_handler_have_ended(
    shop, form, is_handler_left
):
    """RUN-RETRY-HANDLER"""
    reason = await wait_and_fix(shop, refunding(shop, form, is_handler_left=is_handler_left))
    assert "is held at 'refund'" in reason
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize("value", ["shipped", Again(None)])
async def test_a_fix_does_not_return_as_if_nothing_was_refunded(shop, value):
    """RUN-RETRY-HANDLER"""

    async def leave_to_the_caller(shop, run, what):
        return value

    reason = await wait_and_fix(shop, refunding(shop, leave_to_the_caller))
    assert "'refund': that call is recorded, but the replay was about to return" in reason


async def test_a_fix_does_not_ship_after_a_refund_that_follows_a_saga(shop):
    """RUN-RETRY-HANDLER"""

    async def order(run):
        await in_saga(shop, run, "reserve")
        await refunding(shop)(run)

    assert "is held at 'refund'" in await wait_and_fix(shop, order)
    assert shop.done == ["reserve", "charge", "refund"]


def gathering(shop, refund=without_policy):
    """Returns an order that gets its bug as a value, and refunds outside any handler."""

    async def ship(run):
        if not shop.is_fixed:
            raise KeyError("address")
        await shop.step(run, "ship")

    async def pack(run):
        await shop.step(run, "pack")
        await shop.step(run, "label")

    async def order(run):
        if run.workflow != ORDER:
            return shop.apply("refund")
        outcome, _ = await asyncio.gather(ship(run), pack(run), return_exceptions=True)
        if isinstance(outcome, KeyError):
            await refund(shop, run, "refund")
            await run.sleep("cool off", 3 * HOUR)
            raise outcome

    return order


@pytest.mark.parametrize("form", [without_policy, in_task, in_each, in_child])
async def test_a_fix_does_not_ship_after_a_refund_for_a_gathered_bug(shop, form):
    """RUN-RETRY-GATHERED"""
    assert "is held at 'refund" in await wait_and_fix(shop, gathering(shop, form))
    assert shop.done == ["pack", "label", "refund"]


async def test_a_fix_does_not_ship_while_the_refund_for_a_gathered_bug_has_no_result(shop):
    """RUN-RETRY-GATHERED"""
    order = gathering(shop, refunds_without_a_reply)
    assert "is held at 'refund'" in await wait_and_fix(shop, order)
    assert shop.done == ["pack", "label", "refund"]


async def test_a_retry_does_not_ship_after_a_gathered_bug_has_failed_the_workflow(shop):
    """RUN-RETRY-GATHERED"""
    shop.order = gathering(shop)
    assert (await shop.run(shop.order)).reason.startswith("KeyError")
    shop.is_fixed = True
    assert await shop.retry() is None
    assert "is held at 'refund'" in await shop.held()
    assert await shop.retry(force=True) == Finished(None)


async def test_twin_a_retry_gets_past_a_gathered_bug_that_no_step_has_followed(shop):
    shop.order = gathering(shop, lambda *_: asyncio.sleep(0))
    assert (await shop.run(shop.order)).reason.startswith("KeyError")
    shop.is_fixed = True
    assert (await shop.retry(), shop.done) == (Finished(None), ["pack", "label", "ship"])


async def test_twin_a_workflow_that_tolerates_a_gathered_exception_survives_each_crash(shop):
    async def check():
        raise ValueError("no coupon")

    async def order(run):
        await asyncio.gather(check(), return_exceptions=True)
        await asyncio.gather(shop.step(run, "mail"), shop.step(run, "label"))
        await shop.step(run, "ship")

    assert (await crash_everywhere(order)).keys[-1] == "ship"


async def test_a_fix_does_not_ship_after_another_branch_has_gone_on(shop):
    """RUN-RETRY-HANDLER"""

    async def invoice(run):
        for what in ("draft", "check", "print", "post"):
            await shop.step(run, what)

    async def order(run):
        await asyncio.gather(refunding(shop)(run), invoice(run))

    assert "is held at 'refund'" in await wait_and_fix(shop, order)
    assert "ship" not in shop.done


@pytest.mark.slow
@in_virtual_time
async def test_a_branch_that_polls_does_not_put_off_the_refusal():
    async def beside_polling(shop, run, what):
        shipping = asyncio.create_task(shop.step(run, what))
        while not shipping.done():  # noqa: ASYNC110
            await asyncio.sleep(1)

    shop = Shop()
    assert "is held at 'refund'" in await wait_and_fix(shop, refunding(shop, beside_polling))


async def test_a_fix_behind_a_patch_leaves_a_begun_handler_alone(shop):
    """RUN-PATCHED: the step of the handler has nothing but its marker."""

    async def order(run):
        try:
            if not (shop.is_fixed and await run.patched("address")):
                raise KeyError("address")
            await shop.step(run, "ship")
        except KeyError:
            await shop.step(run, "refund")

    await shop.run(order, attempts=1, refund=1)
    shop.is_fixed = True
    await revive(shop.store, ORDER)
    assert (await shop.work(order), shop.done) == (Finished(None), ["refund"])


async def with_a_patch(shop, run):
    if await run.patched("audit"):
        await shop.step(run, "audit")


async def with_a_report(shop, run):
    await run.tell("audit", "done")


@pytest.mark.parametrize("above", [with_a_patch, with_a_report])
@pytest.mark.parametrize("failures", [0, 1])
async def test_twin_a_deploy_adds_a_step_beside_a_handler(shop, above, failures):
    async def order(run):
        if shop.is_fixed:
            await above(shop, run)
        try:
            raise KeyError("coupon")
        except KeyError:
            with suppress(StepFailed):
                await shop.step(run, "remind", retry=ONCE)
        await shop.step(run, "pack")
        await run.awaiting("paid", bool)

    assert await shop.run(order, remind=failures) is None
    shop.is_fixed = True
    await answer(shop.store, ORDER, "paid", True)
    assert await shop.work(order) == Finished(None)


async def test_twin_a_step_waits_for_a_branch_that_is_slow_to_reach_its_handler(shop):
    async def charge(run):
        await asyncio.to_thread(time.sleep, 0.05 if shop.tried["charge in full"] else 0)
        try:
            raise KeyError("coupon")
        except KeyError:
            await shop.step(run, "charge in full")

    async def pack(run):
        await asyncio.to_thread(time.sleep, 0 if shop.tried["charge in full"] else 0.05)
        await shop.step(run, "pack")

    async def order(run):
        await asyncio.gather(charge(run), pack(run))

    assert await shop.run(order, **{"charge in full": 1}) == Finished(None)


@pytest.mark.parametrize("has_neighbour", [False, True])
async def test_twin_unchanged_code_survives_each_crash(shop, has_neighbour):
    async def charge(run):
        try:
            raise KeyError("coupon")
        except KeyError:
            await shop.step(run, "charge in full")

    async def order(run):
        if has_neighbour:
            await asyncio.gather(shop.step(run, "pack"), charge(run))
        else:
            await charge(run)
        await shop.step(run, "ship")

    assert (await crash_everywhere(order)).keys[-1] == "ship"


async def test_twin_a_handler_inside_a_step_function_survives_a_crash(monkeypatch):
    world = World(monkeypatch)

    async def order(run):
        async def pay() -> str:
            try:
                raise KeyError("coupon")
            except KeyError:
                return await run.step("charge in full", world.work)

        return await run.step("pay", pay)

    await start(world.store, "w/1")
    assert await world.run_worker({"w": order})
    world.kills = False
    assert await world.settle({"w": order}) == Finished("work")


async def test_twin_a_step_of_a_handler_may_get_over_a_failure_inside_it(shop):
    async def order(run):
        async def pay() -> None:
            with suppress(ConnectionError):
                await shop.step(run, "remind")

        try:
            raise KeyError("coupon")
        except KeyError:
            await run.step("pay", pay)
        await run.sleep("until the pickup", HOUR)
        await shop.step(run, "ship")

    assert (await shop.run(order, remind=1), shop.done) == (Finished(None), ["ship"])


async def test_twin_a_step_that_has_timed_out_before_the_handler_does_not_begin_again(shop):
    async def order(run):
        try:
            try:
                async with asyncio.timeout(0):
                    await run.step("quote", asyncio.Event().wait, returns=bool)
            except TimeoutError:
                raise LookupError("no quote") from None
        except LookupError:
            await shop.step(run, "use the list price", retry=SLOWLY)

    assert await shop.run(order, **{"use the list price": 1}) == Finished(None)


def test_twin_a_worker_may_run_inside_an_except_block(shop):
    async def order(run):
        if not shop.is_fixed:
            await shop.step(run, "audit")
            await asyncio.create_task(shop.step(run, "second audit"))
        await run.awaiting("paid", bool)
        await shop.step(run, "ship")

    async def remove_the_audits():
        await shop.run(order)
        shop.is_fixed = True
        await answer(shop.store, ORDER, "paid", True)
        return await shop.work(order)

    try:
        raise ImportError("uvloop")
    except ImportError:
        assert asyncio.run(remove_the_audits()) == Finished(None)


@pytest.mark.parametrize("refund", [without_policy, refunds_without_a_reply])
@pytest.mark.parametrize("has_failed", [False, True])
async def test_cancelling_after_the_fix_does_not_refund_again(shop, has_failed, refund):
    """RUN-ADDED-HANDLED"""

    async def order(run):
        await shop.step(run, "charge")
        try:
            if not shop.is_fixed:
                raise KeyError("address")
            await run.awaiting("packed", bool, timeout=9 * HOUR, default=False)
            await shop.step(run, "ship")
        except KeyError:
            await refund(shop, run, "refund")
            await run.sleep("cool off", HOUR)
            raise
        except Cancelled:
            await shop.step(run, "second refund")
            raise

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    shop.is_fixed = True
    await shop.work(order, hours=12 if has_failed else 2)
    await cancel(shop.store, ORDER)
    assert "its cleanup would miss 'refund'" in (await shop.work(order)).reason
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["charge", "refund"]
