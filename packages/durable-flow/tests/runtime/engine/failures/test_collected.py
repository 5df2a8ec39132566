"""A failure that the function raises after all branches have ended drops none of them."""

import asyncio
from functools import partial
from itertools import count

import pytest
from collecting import LATER, ONCE, Shop, has_failed, raise_first, receipt, refunding
from combining import POLICIES, in_turn
from killing import World
from orders import HOUR, ORDER, dismissed

from durable_core import Cancelled, Failed, Finished, StepFailed, Suspended
from durable_flow import workflow
from durable_flow.runtime import cancel, result, revive, signal, start

CANCELLED = Failed("enough", cancelled=True)


REVIVABLE = [Shop.exhausted, Shop.failed_item, Shop.failed_child]
FAILURES = [*REVIVABLE, Shop.declared]
WAITS = [Shop.sleep, Shop.backoff, Shop.item, Shop.limit, Shop.child]
FOLLOWING = [Shop.sleep, Shop.backoff, Shop.item]  # these make a step after the failure


@pytest.fixture
def shop(policy):
    return Shop(policy)


async def raise_all(*branches):
    outcomes = await asyncio.gather(*branches, return_exceptions=True)
    raise BaseExceptionGroup("some have failed", list(filter(None, outcomes)))


async def after_wait(*branches, return_when=asyncio.ALL_COMPLETED):
    tasks = list(map(asyncio.create_task, branches))
    await asyncio.wait(tasks, return_when=return_when)
    for task in tasks:
        task.result()


async def first_exception(*branches):
    await after_wait(*branches, return_when=asyncio.FIRST_EXCEPTION)


async def in_group(*branches):
    async with asyncio.TaskGroup() as group:
        for one in branches:
            group.create_task(one)


async def collected_in_group(*branches):
    await in_group(raise_first(*branches))


@pytest.mark.parametrize("failure", FAILURES)
@in_turn(pytest.mark.parametrize("wait", WAITS), POLICIES)
async def test_the_waiting_branch_ends_first(shop, failure, wait):
    """RUN-COLLECTED"""
    order = refunding(shop, failure, wait)
    assert await shop.begin(order) is None
    assert has_failed(await shop.work(order))
    assert (shop.tried["ship"], shop.tried["invoice"]) == (1, 1)


@pytest.mark.parametrize("collect", [raise_first, raise_all, after_wait, collected_in_group])
@pytest.mark.parametrize("is_def", [False, True])
async def test_each_way_to_collect_waits_and_logs_it_once(collect, is_def, caplog):
    """RUN-COLLECTED"""
    shop = Shop(None)

    async def invoice(run):
        await run.sleep("grace", HOUR)
        await shop.sleep(run)

    async def order(run):
        await collect(shop.exhausted(run), invoice(run))

    @workflow(name="order")
    def blocking(run):
        run.call(order)

    await start(shop.store, ORDER)
    assert has_failed(await shop.work(blocking if is_def else order))
    assert shop.done == ["invoice"]
    assert caplog.text.count("'ship' has failed, and the workflow first waits for") == 1


@pytest.mark.parametrize("is_cancelled", [False, True])
@in_turn(pytest.mark.parametrize("wait", WAITS), POLICIES)
async def test_it_waits_for_a_branch_and_for_a_signal_beside_it(shop, wait, is_cancelled):
    """RUN-COLLECTED"""
    order = refunding(shop, Shop.declared, wait, receipt)
    await shop.begin(order)
    assert await shop.work(order) is None
    assert "invoice" in shop.done
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    else:
        await signal(shop.store, ORDER, "received", True)
    ended = await shop.work(order)
    is_refunded = is_cancelled and wait not in FOLLOWING  # "invoice" may be a refund
    assert (ended == CANCELLED) if is_refunded else has_failed(ended)
    assert ("refund" in shop.done) is is_refunded


@in_turn(pytest.mark.parametrize("failure", FAILURES), POLICIES)
async def test_a_cancellation_ends_the_wait_for_a_signal_that_never_comes(shop, failure):
    """RUN-COLLECTED-CANCEL"""
    order = refunding(shop, failure, receipt)
    assert await shop.begin(order) is None
    await cancel(shop.store, ORDER, "enough")
    assert (await shop.work(order), shop.done) == (CANCELLED, ["refund"])


async def test_it_waits_for_a_signal_and_not_for_a_task_in_the_background(caplog):
    """RUN-COLLECTED"""
    shop = Shop(None)

    async def order(run):
        reminder = asyncio.create_task(run.sleep("remind", 99 * HOUR))
        notes = run.receive("notes", str, after=None, timeout=HOUR)
        await raise_first(shop.declared(run), receipt(shop, run), notes)
        await reminder

    assert await shop.begin(order) is None
    assert "first waits for 'received', 'notes'." in caplog.text
    await signal(shop.store, ORDER, "received", True)
    assert has_failed(await shop.work(order))


@pytest.mark.parametrize("is_cancelled", [False, True])
@in_turn(pytest.mark.parametrize("failure", FAILURES), POLICIES)
async def test_twin_a_function_that_raises_the_suspension_first_waits_too(
    shop, failure, is_cancelled
):
    """RUN-COLLECTED"""

    async def order(run):
        branches = failure(shop, run), receipt(shop, run)
        outcomes = await asyncio.gather(*branches, return_exceptions=True)
        for kind in (Suspended, Cancelled, BaseException):
            for outcome in outcomes:
                if isinstance(outcome, kind):
                    raise outcome

    assert await shop.begin(order) is None
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    else:
        await signal(shop.store, ORDER, "received", True)
    assert (await shop.work(order)).cancelled is is_cancelled


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_the_form_in_the_warning_ends_a_poll_and_compensates_once(is_cancelled, caplog):
    """RUN-COLLECTED, RUN-COLLECTED-CANCEL"""
    shop = Shop(None)

    async def order(run):
        is_lost = asyncio.Event()

        async def ship(shop, run):
            try:
                await shop.exhausted(run)
            except StepFailed:
                is_lost.set()
                await shop.step(run, "pay back")
                raise

        async def track(shop, run):
            numbers = count()
            while not is_lost.is_set():
                await run.sleep(f"poll {next(numbers)}", HOUR)

        await refunding(shop, ship, track)(run)

    assert await shop.begin(order) is None
    assert "end that branch in an `except StepFailed`" in caplog.text
    assert "If a branch polls" in caplog.text
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    ended = await (dismissed(shop, order) if is_cancelled else shop.work(order))
    assert ended.cancelled is is_cancelled
    assert shop.done == ["pay back"]


@pytest.mark.parametrize("failure", [Shop.declared, Shop.failed_child])
@pytest.mark.parametrize("join", [asyncio.gather, in_group, first_exception])
async def test_twin_a_failure_that_is_not_collected_does_not_wait(failure, join):
    """RUN-COLLECTED: nor on a replay, nor for the sleep of a cleanup."""
    shop = Shop(None)
    shop.outages["ship"] = 2

    async def invoice(run):
        try:
            await run.sleep("due", 9 * HOUR)
        finally:
            await run.sleep("cool down", 9 * HOUR)

    async def order(run):
        await join(failure(shop, run), invoice(run))

    assert has_failed(await shop.begin(order))
    assert await revive(shop.store, ORDER)
    assert has_failed(await shop.work(order, hours=1))


@pytest.mark.parametrize("failure", FAILURES)
@pytest.mark.parametrize("wait", WAITS)
@pytest.mark.parametrize("has_ended", [False, True])
async def test_cancel_raises_cancelled_at_the_failed_call(failure, wait, has_ended):
    """RUN-COLLECTED-CANCEL"""
    shop = Shop(None)
    order = refunding(shop, failure, wait)
    await shop.begin(order)
    if has_ended:
        await shop.work(order)
    await cancel(shop.store, ORDER, "enough")
    is_followed = has_ended and wait in FOLLOWING  # "invoice" may be a refund
    ended = await shop.work(order)
    assert ended == CANCELLED or (is_followed and has_failed(ended))
    tried = [shop.tried[step] for step in ("ship", "invoice", "refund")]
    assert tried == [1, has_ended, not is_followed]


async def test_a_deadline_raises_cancelled_at_the_failed_call(shop):
    """RUN-COLLECTED-CANCEL"""
    order = refunding(shop, Shop.exhausted, Shop.sleep)
    await shop.begin(order, deadline=HOUR / 4)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["refund"]


async def test_twin_each_failed_branch_cleans_up(shop):
    """RUN-COLLECTED-CANCEL"""
    shop.outages.update(hotel=1, flight=1, car=1)

    async def book(run, name, retry):
        try:
            await shop.step(run, name, retry=retry)
        except Cancelled:
            await run.sleep(f"notice of {name}", HOUR)
            await shop.step(run, f"free {name}")
            raise

    async def order(run):
        retries = {"hotel": ONCE, "flight": ONCE, "car": LATER}
        await raise_first(*(book(run, name, retry) for name, retry in retries.items()))

    await shop.begin(order)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert sorted(shop.done) == ["free car", "free flight", "free hotel"]


async def test_cancel_keeps_the_retry_of_a_cleanup_in_another_branch(shop):
    """RUN-COLLECTED-CANCEL, RUN-CANCEL-CLEANUP"""

    async def rent(shop, run):
        try:
            await shop.step(run, "rent")
        finally:
            await shop.step(run, "connect", retry=LATER)

    order = refunding(shop, Shop.exhausted, rent)
    await shop.begin(order)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["rent", "connect", "refund"]


@pytest.mark.parametrize("failure", REVIVABLE)
@pytest.mark.parametrize("wait", WAITS)
async def test_twin_reviving_runs_the_failed_call_again(failure, wait):
    """RUN-COLLECTED-CANCEL"""
    shop = Shop(None)
    order = refunding(shop, failure, wait)
    await shop.begin(order)
    assert has_failed(await shop.work(order))
    await revive(shop.store, ORDER, force=wait in FOLLOWING)
    assert await shop.work(order) == Finished(None)
    assert (shop.done.count("ship"), shop.done.count("invoice")) == (1, 1)


@pytest.mark.parametrize("in_task", [False, True])
@in_turn(pytest.mark.parametrize("is_cancelled", [False, True]), POLICIES)
async def test_twin_a_compensated_failure_is_not_compensated_again(shop, in_task, is_cancelled):
    """RUN-COLLECTED-CANCEL: nor is the step revived."""

    async def ship(shop, run):
        try:
            await shop.exhausted(run)
        except StepFailed:
            undo = shop.step(run, "pay back")
            await (asyncio.gather(undo) if in_task else undo)
            raise

    order = refunding(shop, ship, Shop.sleep)
    await shop.begin(order)
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    else:
        await shop.work(order)
        await shop.store.revive(ORDER)
    ended = await (dismissed(shop, order) if is_cancelled else shop.work(order))
    assert ended.cancelled is is_cancelled
    assert [step for step in shop.done if step != "invoice"] == ["pay back"]


@in_turn(
    pytest.mark.parametrize("failure", REVIVABLE),
    pytest.mark.parametrize("learns_by", ["task", "both tasks", "event"]),
)
@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_twin_another_branch_has_compensated(failure, learns_by, is_cancelled):
    """RUN-COLLECTED-CANCEL"""
    shop = Shop(None)

    async def order(run):
        has_failed = asyncio.Event()

        async def ship():
            try:
                await failure(shop, run)
            except StepFailed:
                has_failed.set()
                raise

        async def pack():
            await has_failed.wait()
            await asyncio.sleep(0.001)

        async def pay_back():
            if learns_by == "event":
                await has_failed.wait()
            else:
                await asyncio.wait(tasks[:1] if learns_by == "task" else tasks)
            if has_failed.is_set():
                await shop.step(run, "pay back")

        tasks = [asyncio.create_task(ship()), asyncio.create_task(pack())]
        try:
            await raise_first(*tasks, pay_back(), run.sleep("due", HOUR))
        except Cancelled:
            await shop.step(run, "refund")
            raise

    await shop.begin(order)
    if is_cancelled:
        await cancel(shop.store, ORDER, "enough")
    else:
        await shop.work(order)
        await shop.store.revive(ORDER)
    ended = await (dismissed(shop, order) if is_cancelled else shop.work(order))
    assert ended.cancelled is is_cancelled
    assert shop.done == ["pay back"]


async def test_twin_any_later_call_may_compensate_a_failure_that_has_not_waited():
    """RUN-COLLECTED-CANCEL: so a revival does not ship what a busy branch has paid back."""
    shop = Shop(None)

    async def order(run):
        shipping = asyncio.create_task(shop.exhausted(run))

        async def pack():
            numbers = count()
            while not shipping.done():
                await shop.step(run, f"pack {next(numbers)}")
            if shipping.exception():
                await shop.step(run, "pay back")

        await raise_first(shipping, pack())

    assert has_failed(await shop.begin(order))
    await shop.store.revive(ORDER)
    assert has_failed(await shop.work(order))
    assert (shop.done.count("pay back"), shop.done.count("ship")) == (1, 0)


async def test_the_next_branch_at_a_semaphore_compensates_nothing():
    """RUN-COLLECTED-CANCEL"""
    shop = Shop(None)

    async def order(run):
        semaphore = asyncio.Semaphore()

        async def queued(branch, shop, run):
            async with semaphore:
                await branch(shop, run)

        await refunding(shop, partial(queued, Shop.exhausted), partial(queued, Shop.sleep))(run)

    await shop.begin(order)
    await cancel(shop.store, ORDER, "enough")
    assert await shop.work(order) == CANCELLED
    assert shop.done == ["refund"]


@pytest.mark.parametrize("collect", [raise_first, raise_all])
@in_turn(pytest.mark.parametrize("outages", [0, 1, 2]), POLICIES)
async def test_a_branch_cleans_up_beside_a_compensated_failure(shop, collect, outages):
    """RUN-COLLECTED-CANCEL: the charge comes only because the failure waits."""
    shop.outages["refund"] = outages

    async def ship(run):
        try:
            await shop.exhausted(run)
        except StepFailed:
            await shop.step(run, "apologize")
            raise

    async def rent(run):
        await run.sleep("begins", HOUR)
        await shop.step(run, "charge")
        try:
            await run.sleep("ends", 9 * HOUR)
        except Cancelled:
            await shop.step(run, "refund", retry=LATER)
            raise

    async def order(run):
        await collect(ship(run), rent(run))

    await shop.begin(order)
    await shop.work(order)
    await cancel(shop.store, ORDER, "enough")
    is_refunded = outages < 2
    assert (await shop.work(order)).cancelled is is_refunded
    assert shop.done == ["apologize", "charge"] + ["refund"] * is_refunded


async def test_cancel_repeats_no_refund_that_a_shielded_branch_may_have_made(shop):
    """RUN-COLLECTED-CANCEL"""
    order = refunding(shop, Shop.exhausted, lambda shop, run: asyncio.shield(shop.sleep(run)))
    await shop.begin(order)
    await cancel(shop.store, ORDER, "enough")
    assert isinstance(await shop.work(order), Failed)
    assert shop.done == ["invoice"]


@pytest.mark.parametrize("failure", REVIVABLE)
async def test_no_crash_ships_what_another_branch_has_paid_back(failure):
    """RUN-COLLECTED-CRASH"""

    async def order(run):
        shipping = asyncio.create_task(failure(shop, run))

        async def check():
            await run.sleep("check", HOUR)
            if shipping.done() and shipping.exception():
                await shop.step(run, "pay back")

        await raise_first(shipping, check())

    for writes in count():
        shop = Shop(None)
        functions = {"order": order, "ship": shop.exhausted}
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, ORDER)
            await world.run_worker(functions)
            has_died = await world.run_worker(functions, writes)
            assert has_failed(await world.settle(functions, ORDER))
        assert set(shop.done) == {"pay back"}
        if not has_died:
            return


async def test_twin_an_operator_supplies_the_result_of_the_failed_call():
    """RUN-COLLECTED-CRASH"""
    shop = Shop(None)
    order = refunding(shop, Shop.exhausted, Shop.sleep)
    await shop.begin(order)
    await shop.work(order)
    await shop.store.checkpointer.supply(ORDER, "ship", "by hand")
    await revive(shop.store, ORDER, force=True)
    assert await shop.work(order) == Finished(None)
    assert shop.done == ["invoice"]


@pytest.mark.parametrize("deadline", [None, 3 * HOUR])
async def test_twin_a_cleanup_whose_failure_has_waited_runs_again_only_if_revived(deadline):
    """RUN-COLLECTED-CRASH, RUN-CANCEL-DEADLINE"""
    shop = Shop(None)

    async def rent(shop, run):
        try:
            await shop.step(run, "rent")
        finally:
            await shop.step(run, "connect", retry=ONCE)

    order = refunding(shop, rent, Shop.sleep)
    await shop.begin(order, deadline=deadline)
    await shop.work(order)
    await (revive(shop.store, ORDER, force=True) if deadline else cancel(shop.store, ORDER))
    await shop.work(order)
    assert shop.done == ["rent", "invoice", *["connect"] * bool(deadline)]


@pytest.mark.parametrize("revived", [[ORDER], ["order/part", ORDER]])
async def test_twin_reviving_the_parent_runs_the_failed_call_again(revived):
    """RUN-COLLECTED-CRASH"""
    shop = Shop(None)

    async def order(run):
        if run.workflow == ORDER:
            return await run.child("part", "order/part", returns=object)
        return await raise_first(shop.exhausted(run), run.sleep("due", HOUR))

    await shop.begin(order)
    assert has_failed(await shop.work(order))
    for one in revived:
        await revive(shop.store, one, force=one != ORDER)
        await shop.work(order)
    assert await result(shop.store, ORDER) == Finished(None)
    assert shop.done == ["ship"]
