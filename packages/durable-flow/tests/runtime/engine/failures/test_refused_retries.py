"""A retry repeats no failure that a step or a child has followed, unless it is forced."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from combining import POLICIES, in_turn
from killing import World
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed, Finished, GiveUp, Retry, RetryRefused, StepFailed
from durable_core.errors import Misconfigured
from durable_flow import Saga, workflow
from durable_flow.runtime import cancel, result, revive, signal, start

ONCE = Retry(attempts=1)
SHIPMENT = "order/shipment"


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def without_policy(shop, run):
    await shop.step(run, "ship")


async def exhausted(shop, run):
    await shop.step(run, "ship", retry=ONCE)


async def given_up(shop, run):
    async def ship() -> None:
        try:
            shop.apply("ship")
        except ConnectionError:
            raise GiveUp("no such address") from None

    await run.step("ship", ship)


async def in_child(shop, run):
    await run.child("ship", SHIPMENT, returns=object)


FAILURES = pytest.mark.parametrize("failure", [without_policy, exhausted, given_up, in_child])


def handling(shop, failure, handler=None):
    """Returns an order that handles a failure, by default with a refund, and raises it again."""

    async def order(run):
        if run.workflow == SHIPMENT:
            return await exhausted(shop, run)
        try:
            return await failure(shop, run)
        except Exception:
            await (handler(run) if handler else shop.step(run, "refund"))
            raise

    return order


async def retry_unchecked(shop, order):
    """Retries as SQL or an older client does, and returns how the order ends."""
    await shop.store.revive(ORDER)
    return await shop.work(order)


async def force(shop, order):
    assert await revive(shop.store, ORDER, force=True)
    return await shop.work(order)


# A call has failed


@in_turn(FAILURES, POLICIES)
async def test_a_retry_does_not_ship_a_refunded_order(shop, failure):
    """RUN-RETRY-FOLLOWED"""
    order = handling(shop, failure)
    await shop.run(order, ship=1)
    with pytest.raises(RetryRefused, match="'refund' has run since the failure of 'ship'"):
        await revive(shop.store, ORDER)
    for _ in range(2):
        ended = await retry_unchecked(shop, order)
        assert "'refund' has run since the failure of 'ship'" in ended.reason
        assert "durable retry --force" in ended.reason
    assert shop.done == ["refund"]


@in_turn(FAILURES, POLICIES)
async def test_a_forced_retry_runs_the_call_again_and_counts_once(shop, failure):
    """RUN-RETRY-FORCE"""
    order = handling(shop, failure)
    await shop.run(order, ship=2)
    assert isinstance(await force(shop, order), Failed)
    assert isinstance(await retry_unchecked(shop, order), Failed)
    assert shop.tried["ship"] == 2
    assert await force(shop, order) == Finished(None)
    assert shop.done == ["refund", "ship"]


@in_turn(FAILURES, POLICIES)
async def test_a_retry_runs_a_call_that_no_step_has_followed(shop, failure):
    """RUN-RETRY-FOLLOWED"""

    async def report(run):
        await run.now("failed at")
        await run.tag("mark", {"state": "failed"})
        await run.sleep("cool off", HOUR)

    order = handling(shop, failure, report)
    assert isinstance(await shop.run(order, ship=1), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["ship"]


@in_turn(pytest.mark.parametrize("kind", ["child", "each"]), POLICIES)
async def test_a_child_or_an_each_counts_as_a_step_does(shop, kind):
    """RUN-RETRY-FOLLOWED"""

    async def refund(run):
        if kind == "each":
            return await run.each("refund", shop.do, ["refund"])
        return await run.child("refund", "order/refund", returns=object)

    async def order(run):
        if run.workflow != ORDER:
            return await shop.step(run, "refund")
        return await handling(shop, without_policy, refund)(run)

    await shop.run(order, ship=1)
    assert "'refund' has run since" in (await retry_unchecked(shop, order)).reason
    assert shop.done == ["refund"]


async def test_a_refund_in_a_def_workflow_counts_also_when_it_is_replayed(shop):
    """RUN-RETRY-FOLLOWED"""

    @workflow
    def order(run) -> None:
        try:
            run.step("ship", shop.apply, "ship")
        finally:
            run.step("refund", shop.apply, "refund")

    await shop.run(order, ship=3)
    for _ in range(2):
        assert "'refund' has run since" in (await retry_unchecked(shop, order)).reason
    assert shop.done == ["refund"]


@in_turn(pytest.mark.parametrize("value", ["false", "", None]), POLICIES)
async def test_force_and_dismiss_take_only_a_bool(shop, value):
    order = handling(shop, exhausted)
    ended = await shop.run(order, ship=1)
    records = await shop.records()
    with pytest.raises(Misconfigured, match="force= for 'order/1' must be True or False"):
        await revive(shop.store, ORDER, force=value)
    with pytest.raises(Misconfigured, match="dismiss= for 'order/1' must be True or False"):
        await cancel(shop.store, ORDER, dismiss=value)
    assert (await shop.work(order), await shop.records()) == (ended, records)


async def test_one_forced_retry_runs_all_failed_items(shop):
    """RUN-RETRY-FORCE"""
    order = handling(shop, lambda _, run: run.each("send", shop.do, list("abc"), retry=ONCE))
    await shop.run(order, a=1, c=1)
    assert await force(shop, order) == Finished(["a", "b", "c"])


async def test_a_deploy_that_removes_the_refund_does_not_end_the_refusal(shop):
    """RUN-RETRY-FOLLOWED"""
    await shop.run(handling(shop, exhausted), ship=1)
    assert await retry_unchecked(shop, lambda run: exhausted(shop, run)) is None
    assert "is held at 'refund'" in await shop.held()
    assert shop.done == ["refund"]


async def test_a_plain_retry_gets_past_a_fixed_bug_in_the_handler(shop):
    """RUN-RETRY-FOLLOWED"""
    texts = {}

    async def order(run):
        try:
            return await shop.step(run, "ship")
        except ConnectionError:
            await shop.step(run, "refund")
            return texts["refunded"]

    assert isinstance(await shop.run(order, ship=1), Failed)
    texts["refunded"] = "sorry"
    await revive(shop.store, ORDER)
    assert (await shop.work(order), shop.done) == (Finished("sorry"), ["refund"])


async def test_neither_a_retry_nor_a_cancel_adds_the_refund_to_its_voucher(shop):
    """RUN-RETRY-FOLLOWED"""

    async def order(run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            try:
                await shop.step(run, "refund", retry=ONCE)
            except StepFailed:
                await shop.step(run, "voucher")
                raise
            raise

    await shop.run(order, refund=1)
    for _ in range(2):
        await cancel(shop.store, ORDER)
        assert not (await shop.work(order)).cancelled
    assert "'voucher' has run since" in (await retry_unchecked(shop, order)).reason
    assert shop.done == ["voucher"]


async def test_force_reaches_the_child_of_a_cleanup_that_a_step_has_followed(shop):
    """RUN-RETRY-FORCE"""

    async def order(run):
        if run.workflow != ORDER:
            return await shop.step(run, "refund", retry=ONCE)
        try:
            return await run.awaiting("shipped", bool)
        except Cancelled:
            await run.child("refund", "order/refund", returns=object)
            raise
        finally:
            await shop.step(run, "unlock")

    await shop.run(order, refund=1)
    await cancel(shop.store, ORDER)
    assert not (await shop.work(order)).cancelled
    assert (await force(shop, order)).cancelled
    assert shop.done == ["unlock", "refund"]


async def test_a_failure_of_an_earlier_release_is_refused_too(shop):
    """RUN-RETRY-FOLLOWED: such a release noted the step for `revive`, and recorded no refusal."""
    order = handling(shop, without_policy)
    await shop.run(order, ship=1)
    stored = await shop.records()
    earlier = Orders()
    await start(earlier.store, ORDER)
    [turn] = await earlier.store.begin(0 * HOUR, HOUR)
    kept = {key: stored[key] for key in stored if not key.startswith("life:followed:")}
    for key, value in (kept | {"life:revivable:1": ["ship"]}).items():
        await earlier.store.checkpointer.record(turn.holder, key, value)
    await earlier.store.fail(turn, "ConnectionError: ship is away", None)
    await revive(earlier.store, ORDER)
    ended = await earlier.work(handling(earlier, without_policy))
    assert "'refund' has run since" in ended.reason
    assert earlier.done == []


@pytest.mark.parametrize("is_followed", [True, False])
async def test_a_stored_failure_that_has_reopened_a_parallel_call_is_refused_too(shop, is_followed):
    """RUN-RETRY-FOLLOWED: without a follower, such a release has reopened both calls."""
    failure = {"kind": "ConnectionError", "message": "", "attempt": 1, "due": None}
    stored = {"again:1:a": failure, "again:1:b": failure, "refund": None, "again:2:b": None}
    if not is_followed:
        stored["again:2:a"] = None
    await start(shop.store, ORDER)
    [turn] = await shop.store.begin(0 * HOUR, HOUR)
    for key, value in stored.items():
        await shop.store.checkpointer.record(turn.holder, key, value)
    await shop.store.fail(
        turn, f"StepFailed: {StepFailed(ORDER, 'a', 'ConnectionError', '')}", None
    )
    if is_followed:
        with pytest.raises(RetryRefused, match="'refund' has run since the failure of 'a'"):
            await revive(shop.store, ORDER)
    assert await revive(shop.store, ORDER, force=is_followed)


@in_turn(pytest.mark.parametrize("failure", [without_policy, exhausted, given_up]), POLICIES)
async def test_force_does_not_reopen_an_undone_saga(shop, failure):
    """RUN-RETRY-FORCE"""

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", shop.do, "refund")
            try:
                await failure(shop, run)
            except ConnectionError as error:
                raise GiveUp("no carrier") from error

    await shop.run(order, ship=1)
    with suppress(RetryRefused):
        await force(shop, order)
    assert isinstance(await result(shop.store, ORDER), Failed)
    assert shop.done == ["refund"]


@FAILURES
async def test_no_crash_loses_a_forced_retry(failure):
    """RUN-RETRY-FORCE"""
    for writes in count():
        shop = Orders()
        shop.outages["ship"] = 1
        functions = {"order": handling(shop, failure)}
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            assert isinstance(await world.settle(functions, ORDER), Failed)
            await revive(world.store, ORDER, force=True)
            has_died = await world.run_worker(functions, writes)
            ended = await world.settle(functions, ORDER)
        assert ended == Finished(None)
        if not has_died:
            return


async def test_no_crash_repeats_the_step_of_a_child_that_has_returned():
    """RUN-CAUGHT-RETURN"""

    async def order(run):
        if run.workflow == SHIPMENT:
            try:
                return await shop.step(run, "ship")
            except ConnectionError:
                return "not shipped"
        if await run.child("ship", SHIPMENT, returns=str) == "not shipped":
            await shop.step(run, "refund")
        return None

    for writes in count():
        shop = Orders()
        shop.outages["ship"] = 1
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            has_died = await world.run_worker({"order": order}, writes)
            await world.settle({"order": order}, ORDER)
            await world.settle({"order": order}, SHIPMENT)
        assert set(shop.done) in ({"ship"}, {"refund"})
        if not has_died:
            return


# The workflow function has a bug


def with_bug(shop, addresses, refund=None):
    async def order(run):
        is_shipped = False
        try:
            await shop.step(run, addresses["action"])
            is_shipped = True
        finally:
            if not is_shipped:
                await (refund(run) if refund else shop.step(run, "refund"))

    return order


@in_turn(pytest.mark.parametrize("form", ["direct", "in a task", "before a sleep"]), POLICIES)
async def test_a_fixed_bug_does_not_ship_what_finally_has_refunded(shop, form):
    """RUN-RETRY-HANDLER"""

    async def refund(run):
        step = shop.step(run, "refund")
        await (asyncio.gather(step) if form == "in a task" else step)
        if form == "before a sleep":
            await run.sleep("cool off", HOUR)

    addresses = {}
    order = with_bug(shop, addresses, refund)
    assert (await shop.run(order)).reason.startswith("KeyError: 'action'")
    addresses["action"] = "ship"
    await revive(shop.store, ORDER)
    assert (await shop.work(order), shop.done) == (None, ["refund"])
    assert (await force(shop, order), shop.done) == (Finished(None), ["refund", "ship"])


async def test_a_cancellation_still_runs_a_function_whose_bug_a_step_has_followed(shop):
    addresses = {}

    async def order(run):
        try:
            await with_bug(shop, addresses)(run)
        except Cancelled:
            await shop.step(run, "unlock")
            raise

    await shop.run(order)
    addresses["action"] = "ship"
    await cancel(shop.store, ORDER)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["refund", "unlock"]


@pytest.mark.parametrize("cancels", [1, 2])
async def test_a_cancellation_that_has_met_the_bug_gets_to_its_cleanup_after_the_fix(cancels):
    """RUN-HISTORY"""
    shop = Orders()  # a cached workflow would not see the deploy
    addresses = {"action": "charge"}

    async def order(run):
        try:
            await shop.step(run, addresses["action"])
            await run.awaiting("shipped", bool)
        except Cancelled:
            await shop.step(run, "refund")
            raise
        finally:
            await shop.step(run, "unlock")

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    addresses.clear()
    for _ in range(cancels):
        await cancel(shop.store, ORDER)
        assert await shop.work(order) is None
    addresses["action"] = "charge"
    assert (await shop.work(order)).cancelled
    assert shop.done == ["charge", "refund", "unlock"]


async def test_a_forced_retry_completes_a_cleanup_whose_bug_a_step_has_followed():
    shop = Orders()  # a cached workflow would not see the deploy
    waits = {"parcel": "returned"}

    async def order(run):
        try:
            await run.awaiting("shipped", bool)
        except Cancelled:
            await run.awaiting(waits["parcel"], bool)
            await shop.step(run, "refund")
            raise
        finally:
            await shop.step(run, "unlock")

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER)
    await shop.work(order, hours=1)
    waits.clear()
    await signal(shop.store, ORDER, "returned", True)
    assert (await shop.work(order)).reason.startswith("KeyError")
    waits["parcel"] = "returned"
    await revive(shop.store, ORDER)
    assert await shop.work(order) is None
    assert (await force(shop, order)).cancelled
    assert shop.done == ["unlock", "refund"]


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_a_forced_retry_that_meets_a_second_bug_does_not_end_the_cleanup(is_fixed):
    """RUN-ADDED-CLEANUP"""
    shop = Orders()  # a cached workflow would not see the deploy
    names = {"wait": "shipped"}

    async def order(run):
        try:
            await run.awaiting(names["wait"], bool)
        except Cancelled:
            await shop.step(run, names["undo"])
            raise
        finally:
            await shop.step(run, "unlock")

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER)
    await shop.work(order)
    names.clear()
    await revive(shop.store, ORDER, force=True)
    ended = await shop.work(order)
    assert not ended.cancelled
    assert "would miss 'shipped'" in ended.reason
    if is_fixed:
        names.update(wait="shipped", undo="refund")
        await revive(shop.store, ORDER)
    else:
        await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(order)).cancelled
    assert shop.done == (["unlock", "refund"] if is_fixed else ["unlock"])


async def test_the_cleanup_of_a_task_that_a_bug_has_cancelled_counts(shop):
    """RUN-RETRY-HANDLER"""

    async def pack(run):
        await shop.step(run, "pack")
        raise KeyError("address")

    async def rent(run):
        try:
            await asyncio.Event().wait()
        finally:
            await shop.step(run, "refund")

    async def order(run):
        async with asyncio.TaskGroup() as group:
            group.create_task(rent(run))
            group.create_task(pack(run))

    assert "KeyError" in (await shop.run(order)).reason
    assert (await shop.records())["life:in-handler:refund"] is False


async def test_a_replayed_cleanup_does_not_end_the_retries_of_a_bad_deploy():
    shop = Orders()  # a cached workflow would not see the deploy
    addresses = {"action": "pack"}

    async def order(run):
        try:
            await shop.step(run, addresses["action"])
        finally:
            await shop.step(run, "unlock")
        await run.sleep("cool off", HOUR)

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    addresses.clear()
    assert await shop.work(order, attempts=1000, hours=2) is None
    addresses["action"] = "pack"
    assert await shop.work(order, attempts=1000) == Finished(None)


async def test_twin_a_step_for_an_exception_that_was_caught_ends_no_retries(shop):
    bugs = [ValueError("flaky")]

    async def order(run):
        try:
            raise KeyError("coupon")
        except KeyError:
            await shop.step(run, "charge in full")
        if bugs:
            raise bugs.pop()

    assert await shop.run(order) == Finished(None)
