"""A replay follows its history, or the workflow is held before it acts."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Completed, Finished, GiveUp, Retry, StepFailed
from durable_core.errors import HistoryLeft
from durable_flow import BlockingRun, Limit, Saga, result_of, workflow
from durable_flow.fork import fork
from durable_flow.runtime import Again, Worker, cancel, resume, revive, send, signal, start, status

DONE = Finished(None)
SECOND = timedelta(seconds=1)


class Shop(Orders):
    """Its order runs `body`, which knows whether it `is_new`, and then waits and mails."""

    is_new = False
    body = None

    async def order(self, run):
        if run.workflow != ORDER:
            return self.apply("child")
        try:
            await self.body(self, run)
        except _Return as early:
            return early.args[0]
        await self.pause(run)
        await self.step(run, "mail")

    async def pause(self, run):
        await run.awaiting("packed", bool)

    def charge(self, run):
        return self.step(run, "charge card" if self.is_new else "charge")

    async def deploy(self, body):
        """Runs the old code until it pauses, and the new code once its input has come."""
        self.body = body
        await start(self.store, ORDER)
        assert await self.work(self.order, hours=1) is None
        self.done.clear()
        self.is_new = True
        await send(self.store, ORDER, "a note")
        await signal(self.store, ORDER, "approved", False)
        await signal(self.store, ORDER, "packed", True)
        return await self.work(self.order, hours=5)

    async def roll_back(self):
        self.is_new = False
        return await self.work(self.order)


class _Return(BaseException):
    """Lets a body end the workflow."""


@pytest.fixture
def shop():
    return Shop()


# Changes that hold the workflow. The old code has recorded "charge".


async def renames_a_step(shop, run):
    await shop.charge(run)


def adding(call):
    async def body(shop, run):
        if shop.is_new:
            await call(shop, run)
        await shop.step(run, "charge")

    body.__name__ = f"adds_{call.__name__}"
    return body


@adding
async def a_step(shop, run):
    await shop.step(run, "log")


@adding
async def a_step_that_is_given_the_run(shop, run):
    async def log(_run) -> str:
        return shop.apply("log")

    await run.step("log", log, run)


@adding
async def a_transaction(shop, run):
    await run.transact("log", lambda _data: shop.apply("log"), str)


@adding
async def an_each(shop, run):
    await run.each("log", shop.do, "abcde", at_once=2)


@adding
async def a_child(shop, run):
    await run.child("log", "order/child", returns=str)


@adding
async def a_sleep(shop, run):
    await run.sleep("pause", HOUR)


@adding
async def a_wait(shop, run):
    await run.awaiting("reviewed", bool)


@adding
async def a_wait_whose_signal_has_come(shop, run):
    await run.awaiting("approved", bool)
    await shop.step(run, "refund")


@adding
async def a_wait_with_a_timeout(shop, run):
    await run.awaiting("reviewed", bool, timeout=HOUR, default=False)


@adding
async def a_read_whose_message_has_come(shop, run):
    await run.receive("notes", str, after=None)
    await shop.step(run, "refund")


@adding
async def a_look_at_the_inbox(shop, run):
    await run.pending("notes", str, after=None)
    await shop.step(run, "refund")


@adding
async def a_wait_for_another_workflow(shop, run):
    await result_of(run, "other", "order/other", str)


@adding
async def reports_and_a_step(shop, run):
    await run.tell("told", "hello")
    await run.tag("tagged", {"state": "new"})
    await run.now("now")
    await shop.step(run, "log")


@adding
async def a_return(shop, run):
    raise _Return("too expensive")


@adding
async def a_restart(shop, run):
    raise _Return(Again(None))


@adding
async def a_give_up(shop, run):
    raise GiveUp("too expensive")


@adding
async def a_bug(shop, run):
    raise KeyError("address")


@adding
async def a_step_whose_error_it_swallows(shop, run):
    with suppress(BaseException):
        await shop.step(run, "log")
    await shop.step(run, "refund")


async def turns_a_step_into_a_child(shop, run):
    await (as_child(run) if shop.is_new else shop.step(run, "charge"))
    await shop.step(run, "label")


async def turns_a_child_into_a_step(shop, run):
    await (shop.step(run, "charge") if shop.is_new else as_child(run))


async def turns_a_declined_step_into_a_child(shop, run):
    with suppress(StepFailed):
        await (as_child(run) if shop.is_new else run.step("charge", decline, failures=(KeyError,)))


async def decline() -> None:
    raise KeyError("card")


async def turns_a_branch_into_a_child(shop, run):
    charge = as_child(run) if shop.is_new else shop.step(run, "charge")
    await asyncio.gather(charge, shop.step(run, "label"))


async def turns_a_sleep_into_a_step(shop, run):
    await (shop.step(run, "pause") if shop.is_new else run.sleep("pause", timedelta(0)))
    await shop.step(run, "charge")


def as_child(run):
    return run.child("charge", "order/child", returns=str)


async def adds_a_wait_in_a_branch(shop, run):
    await asyncio.gather(a_wait(shop, run), shop.step(run, "label"))


async def renames_the_first_of_two_branches(shop, run):
    await asyncio.gather(shop.charge(run), shop.step(run, "label"))


async def renames_the_second_of_two_branches(shop, run):
    await asyncio.gather(shop.step(run, "label"), shop.charge(run))


async def lengthens_an_each(shop, run):
    await run.each("page", shop.do, "abc"[: 2 + shop.is_new])
    await shop.step(run, "charge")


async def gives_up_in_a_saga(shop, run):
    async with Saga(run) as saga:
        saga.undo("release", shop.do, "release")
        await shop.step(run, "reserve")
        await a_give_up(shop, run)


def adding_finish_on(timeout):
    async def body(shop, run):
        async with Saga(run) as saga:
            saga.undo("release", shop.do, "release")
            await shop.step(run, "reserve")
            if shop.is_new:
                await saga.finish_on("reviewed", bool, timeout=timeout)
            await shop.step(run, "charge")
            await run.sleep("packing", HOUR / 2)

    body.__name__ = f"adds_finish_on_for_{timeout}"
    return body


HELD = [
    *(renames_a_step, a_step, a_step_that_is_given_the_run, a_transaction, an_each, a_child),
    *(a_sleep, a_wait, a_wait_whose_signal_has_come, a_wait_with_a_timeout),
    *(a_read_whose_message_has_come, a_look_at_the_inbox, a_wait_for_another_workflow),
    *(reports_and_a_step, a_return, a_restart, a_give_up, a_bug, a_step_whose_error_it_swallows),
    *(adds_a_wait_in_a_branch, renames_the_first_of_two_branches),
    *(renames_the_second_of_two_branches, lengthens_an_each, gives_up_in_a_saga),
    *(turns_a_step_into_a_child, turns_a_child_into_a_step, turns_a_branch_into_a_child),
    *(turns_a_sleep_into_a_step, turns_a_declined_step_into_a_child),
    *(adding_finish_on(None), adding_finish_on(HOUR)),
]


@pytest.mark.parametrize("change", HELD, ids=lambda change: change.__name__)
async def test_a_rollback_mends_it(shop, change):
    """RUN-HISTORY, RUN-HISTORY-AHEAD, RUN-HISTORY-FAILURE, RUN-HISTORY-UNMARKED"""
    assert (await shop.deploy(change), shop.done) == (None, [])
    assert "HistoryLeft: workflow 'order/1' is held at 'charge'" in await shop.held()
    assert (await shop.roll_back(), shop.done) == (DONE, ["mail"])


async def test_a_patch_mends_it(shop):
    async def patched(shop, run):
        await shop.step(run, "charge card" if await run.patched("card") else "charge")

    await shop.deploy(renames_a_step)
    shop.body = patched
    assert (await shop.work(shop.order), shop.done) == (DONE, ["mail"])


async def test_only_a_forced_retry_goes_on_without_the_call(shop):
    """RUN-HISTORY-AHEAD"""
    await shop.deploy(renames_a_step)
    assert not await revive(shop.store, ORDER)
    assert (await shop.work(shop.order, hours=2), shop.done) == (None, [])
    assert await revive(shop.store, ORDER, force=True)
    assert (await shop.work(shop.order, hours=1), shop.done) == (DONE, ["charge card", "mail"])


async def test_twin_forcing_a_workflow_that_is_not_held_does_not_excuse_a_later_deploy(shop):
    shop.body = renames_a_step
    await shop.run(shop.order)
    assert not await revive(shop.store, ORDER, force=True)
    assert (await shop.deploy(renames_a_step), shop.done) == (None, [])


async def test_the_reason_names_the_first_call_that_lies_ahead(shop):
    async def body(shop, run):
        await shop.charge(run)
        await shop.step(run, "log")

    await shop.deploy(body)
    assert "is held at 'charge'" in await shop.held()


async def test_a_forced_retry_lets_a_step_take_the_name_of_a_child(shop):
    await shop.deploy(turns_a_child_into_a_step)
    await revive(shop.store, ORDER, force=True)
    assert (await shop.work(shop.order), shop.done) == (DONE, ["charge", "mail"])


async def test_twin_a_step_may_take_the_name_of_a_child_that_has_timed_out(shop):
    async def order(run):
        if run.workflow != ORDER:
            return await run.awaiting("never", bool)
        try:
            async with asyncio.timeout(60):
                return await run.child("book", "order/child", returns=str, cancellable=True)
        except TimeoutError:
            return await shop.step(run, "book")

    assert await shop.run(order) == Finished("book")


async def test_the_reason_of_a_held_failure_has_its_cause(shop):
    await shop.deploy(a_bug)
    assert "about to fail (KeyError: 'address')" in await shop.held()


async def test_a_step_that_was_revived_lies_ahead_too(shop):
    outages = [ConnectionError()]

    async def charge() -> str:
        if outages:
            raise outages.pop()
        return shop.apply("charge")

    async def order(run):
        await run.step("charge card" if shop.is_new else "charge", charge, retry=Retry(attempts=1))
        await shop.pause(run)

    await start(shop.store, ORDER)
    await shop.work(order)
    await revive(shop.store, ORDER)
    await shop.work(order)
    shop.is_new = True
    await signal(shop.store, ORDER, "packed", True)
    assert (await shop.work(order), shop.done) == (None, ["charge"])
    assert "is held at 'charge'" in await shop.held()


async def test_a_held_workflow_takes_no_slot(shop):
    async def count_stock(run):
        async with run.hold("stock", Limit("stock", at_once=1)):
            await shop.step(run, "count")

    async def adds_a_hold(shop, run):
        if shop.is_new:
            await count_stock(run)
        await shop.step(run, "charge")

    await shop.deploy(adds_a_hold)
    assert "is held at 'charge'" in await shop.held()
    await start(shop.store, "count/1")
    await Worker(shop.store).settle({"count": count_stock})
    assert shop.done == ["count"]


async def test_a_def_workflow_is_held_too(shop):
    @workflow(name="order")
    def order(run: BlockingRun) -> None:
        run.step("charge card" if shop.is_new else "charge", shop.apply, "charge")
        run.awaiting("packed", bool)

    shop.order = order
    assert (await shop.deploy(None), shop.done) == (None, [])
    assert await shop.roll_back() == DONE


async def test_a_renamed_step_is_held_although_its_neighbour_has_work(shop):
    async def label(run):
        await shop.step(run, "label")
        await run.sleep("drying", HOUR / 2)
        await shop.step(run, "stick")

    await shop.deploy(lambda shop, run: asyncio.gather(shop.charge(run), label(run)))
    assert (await shop.roll_back(), shop.done) == (DONE, ["stick", "mail"])


@pytest.mark.parametrize("raised", [GiveUp("too expensive"), LookupError(), TimeoutError()])
async def test_a_recorded_cleanup_passes_nothing(shop, raised):
    """RUN-HISTORY-AHEAD"""

    async def body(shop, run):
        try:
            try:
                if shop.is_new:
                    raise raised
                await shop.step(run, "ship")
            finally:
                await shop.step(run, "unlock")
        except type(raised):
            await shop.step(run, "refund")

    assert (await shop.deploy(body), shop.done) == (None, [])


async def test_a_block_that_a_held_pass_has_left_is_still_undone_after_the_rollback(shop):
    """RUN-HISTORY"""

    async def body(shop, run):
        async with Saga(run) as saga:
            saga.undo("refund", shop.do, "refund")
            await shop.step(run, "charge")
            if not shop.is_new:
                await shop.step(run, "reserve")
                await run.sleep("stocking", HOUR / 2)
                raise GiveUp("not in stock")
        await shop.step(run, "thank")

    await shop.deploy(body)
    assert ((await shop.roll_back()).saga, shop.done) == ("undone", ["refund"])


async def test_a_step_after_a_removed_last_one_looks_like_a_rename(shop):
    async def body(shop, run):
        await shop.step(run, "charge")
        await shop.step(run, "label" if shop.is_new else "log")

    await shop.deploy(body)
    assert "is held at 'log'" in await shop.held()


async def test_many_new_calls_read_the_history_once(shop, monkeypatch):
    async def body(shop, run):
        await asyncio.gather(*(shop.step(run, f"log {n}") for n in range(20 * shop.is_new)))
        await shop.step(run, "charge")

    await shop.deploy(body)
    history, reads = shop.store.checkpointer.history, []

    async def counted(workflow):
        reads.append(workflow)
        await asyncio.sleep(0)
        return await history(workflow)

    monkeypatch.setattr(shop.store.checkpointer, "history", counted)
    await shop.work(shop.order, hours=1)
    assert reads == [ORDER]


# A held workflow does not fail


@pytest.mark.parametrize("change", [a_step, a_give_up, a_bug], ids=lambda one: one.__name__)
async def test_the_parent_of_a_held_child_does_not_refund(shop, change):
    """RUN-HELD, RUN-HISTORY-FAILURE"""

    async def order(run):
        if run.workflow != ORDER:
            await change(shop, run)
            return await run.sleep("delivery", HOUR / 2)
        try:
            await run.child("shipment", "order/child", returns=object)
        except StepFailed:
            await shop.step(run, "refund")

    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    shop.is_new = True
    assert await shop.work(order) is None
    assert await shop.held("order/child")
    shop.is_new = False
    assert (await shop.work(order), shop.done) == (DONE, ["charge"])


async def test_being_held_uses_up_no_attempt(shop):
    """RUN-HELD"""

    async def pause(run):
        await shop.step(run, "pack")

    shop.body, shop.pause = renames_a_step, pause
    await start(shop.store, ORDER)
    shop.outages["pack"] = 2
    await shop.work(shop.order, hours=1)
    shop.is_new = True
    assert await shop.work(shop.order) is None
    assert await shop.roll_back() == DONE


async def test_the_delay_of_a_held_workflow_doubles_up_to_five_minutes(shop):
    """RUN-HELD"""
    shop.body = renames_a_step
    await shop.run(shop.order)
    shop.is_new = True
    await signal(shop.store, ORDER, "packed", True)
    delays = [timedelta(0)]
    for _ in range(11):
        await shop.settle({"order": shop.order}, after=delays[-1])
        listed = await status(shop.store, ORDER)
        delays.append(listed.due - listed.failed_at)
    assert [delay // SECOND for delay in delays[1:]] == [*(2**n for n in range(9)), 300, 300]


# A cancelled workflow


def cleaning_up(shop):
    async def order(run):
        try:
            await run.awaiting("packed", bool)
        except Cancelled:
            await shop.step(run, "refund card" if shop.is_new else "refund")
            await run.sleep("cool off", HOUR / 2)
            raise

    return order


async def deploy_during_the_cleanup(shop):
    shop.order = cleaning_up(shop)
    await shop.run(shop.order)
    await cancel(shop.store, ORDER)
    await shop.work(shop.order, hours=1)
    shop.is_new = True
    assert await shop.work(shop.order) is None


async def test_a_renamed_step_of_a_cleanup_does_not_refund_again(shop):
    """RUN-HISTORY, RUN-HELD"""
    await deploy_during_the_cleanup(shop)
    assert "is held at 'refund'" in await shop.held()
    assert (await shop.roll_back()).cancelled
    assert shop.done == ["refund"]


async def test_a_held_cleanup_can_be_dismissed(shop):
    """RUN-HELD"""
    await deploy_during_the_cleanup(shop)
    await cancel(shop.store, ORDER, dismiss=True)
    assert (await shop.work(shop.order)).cancelled
    assert shop.done == ["refund"]


async def test_an_added_cleanup_step_of_a_cancelled_workflow_does_not_run(shop):
    """RUN-HISTORY"""

    async def order(run):
        try:
            try:
                await shop.step(run, "charge")
            finally:
                if shop.is_new:
                    await shop.step(run, "audit")
            await shop.step(run, "ship")
        except ConnectionError:
            await shop.step(run, "refund")
        await run.awaiting("delivered", bool)

    await shop.run(order, audit=99)
    shop.order, shop.is_new = order, True
    await cancel(shop.store, ORDER)
    assert await shop.work(order) is None
    assert (await shop.roll_back()).cancelled
    assert (shop.done, shop.tried["audit"]) == (["charge", "ship"], 0)


# Outside a worker


async def one_pass(shop, order, **options):
    checkpointer = shop.store.checkpointer
    holder = await checkpointer.claim(ORDER, HOUR, HOUR)
    try:
        return await resume(checkpointer, holder, order, **options)
    finally:
        await checkpointer.release(holder)


async def test_resume_raises_before_a_renamed_step(shop):
    """RUN-HISTORY"""
    shop.body = renames_a_step
    await one_pass(shop, shop.order)
    shop.is_new = True
    with pytest.raises(HistoryLeft) as raised:
        await one_pass(shop, shop.order)
    assert (raised.value.workflow, raised.value.key, shop.done) == (ORDER, "charge", ["charge"])
    await one_pass(shop, shop.order, force=True)
    assert shop.done == ["charge", "charge card"]


async def test_twin_resume_repeats_a_step_whose_cleanup_has_run(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run):
        try:
            await shop.step(run, "ship")
        finally:
            await shop.step(run, "release")

    shop.outages["ship"] = 1
    with pytest.raises(ConnectionError):
        await one_pass(shop, order)
    assert await one_pass(shop, order) == Completed(None)


async def test_twin_resume_goes_on_at_a_wait_after_a_removed_step(shop):
    """RUN-HISTORY-BEGUN"""
    shop.body = removes_the_last_step
    await one_pass(shop, shop.order)
    shop.is_new = True
    await shop.store.checkpointer.supply(ORDER, "packed", True)
    assert await one_pass(shop, shop.order) == Completed(None)


# Changes that hold nothing


async def removes_the_last_step(shop, run):
    await shop.step(run, "charge")
    if not shop.is_new:
        await shop.step(run, "log")


async def at_a_signal(shop, run):
    await run.awaiting("packed", bool)


async def at_a_message(shop, run):
    await run.receive("notes", str, after=None)


async def at_a_sleep(shop, run):
    await run.sleep("packing", HOUR / 2)


async def at_a_backoff(shop, run):
    shop.outages["pack"] = not shop.is_new
    await shop.step(run, "pack", retry=Retry())


@pytest.mark.parametrize("pause", [at_a_signal, at_a_message, at_a_sleep, at_a_backoff])
async def test_a_removed_step_before_a_call_that_has_begun_is_harmless(shop, pause):
    """RUN-HISTORY-BEGUN"""
    shop.pause = lambda run: pause(shop, run)
    assert await shop.deploy(removes_the_last_step) == DONE


async def removes_the_first_step(shop, run):
    if not shop.is_new:
        await shop.step(run, "log")
    await shop.step(run, "charge")
    if shop.is_new:
        await shop.step(run, "label")


async def removes_a_branch(shop, run):
    await asyncio.gather(*(shop.step(run, name) for name in ["charge", "log"][: 2 - shop.is_new]))


async def shortens_an_each(shop, run):
    await run.each("page", shop.do, "abc"[: 3 - shop.is_new])


async def swaps_two_steps(shop, run):
    for name in ["charge", "label"][:: -1 if shop.is_new else 1]:
        await shop.step(run, name)


async def removes_a_tag(shop, run):
    await shop.step(run, "charge")
    await (shop.step(run, "label") if shop.is_new else run.tag("tagged", {"state": "paid"}))


@adding
async def a_tell(shop, run):
    await run.tell("told", "hello")


async def adds_a_wait_below_the_history(shop, run):
    await shop.step(run, "charge")
    if shop.is_new:
        await run.awaiting("reviewed", bool, timeout=HOUR, default=True)


@pytest.mark.parametrize(
    "change",
    [
        *(removes_the_first_step, removes_a_branch, shortens_an_each, swaps_two_steps),
        *(removes_a_tag, a_tell, adds_a_wait_below_the_history),
    ],
    ids=lambda change: change.__name__,
)
async def test_twin_a_change_that_follows_the_history_goes_on(shop, change):
    """RUN-HISTORY-AHEAD"""
    assert await shop.deploy(change) == DONE
    assert "charge" not in shop.done


async def test_twin_neither_a_supplied_result_nor_a_stray_signal_lies_ahead(shop):
    """RUN-HISTORY-AHEAD"""
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "no such step", None)
    await signal(shop.store, ORDER, "nobody waits", True)
    assert await shop.work(lambda run: shop.step(run, "charge")) == Finished("charge")


async def record_passes(shop, *passes, value="done"):
    """Writes the results of steps, without any marker."""
    checkpointer = shop.store.checkpointer
    await start(shop.store, ORDER)
    for names in passes:
        holder = await checkpointer.claim(ORDER, HOUR, HOUR)
        for name in names:
            await checkpointer.record(holder, name, value)
        await checkpointer.release(holder)


async def test_twin_a_stored_workflow_goes_on_past_a_rename_that_has_run(shop):
    """RUN-HISTORY-AHEAD"""
    await record_passes(shop, ["charge"], ["charge card"])

    async def order(run):
        await shop.step(run, "charge card")
        await shop.step(run, "ship")

    assert (await shop.work(order), shop.done) == (DONE, ["ship"])


# Steps inside steps


async def test_a_step_goes_on_whose_inner_step_has_no_marker(shop):
    """RUN-HISTORY-UNMARKED"""

    async def checkout(run) -> None:
        await shop.step(run, "charge")

    await record_passes(shop, ["charge"])
    assert await shop.work(lambda run: run.step("checkout", checkout, run)) == DONE


async def test_a_step_goes_on_whose_tell_has_no_marker(shop):
    """RUN-HISTORY-UNMARKED"""

    async def order(run):
        async def export() -> None:
            await run.tell("progress", "half")

        await run.step("export", export)

    await record_passes(shop, ["progress"], value=None)
    assert await shop.work(order) == DONE


def paying_through_a_helper(shop):
    async def order(run):
        async def pay() -> None:
            await helper()
            shop.apply("pay")

        def helper():
            return shop.step(run, "charge")

        await run.step("pay", pay)
        await shop.step(run, "ship")

    return order


async def test_twin_a_step_is_retried_after_its_inner_step(shop):
    """RUN-HISTORY-AHEAD"""
    assert await shop.run(paying_through_a_helper(shop), pay=1) == DONE
    assert shop.done == ["charge", "pay", "ship"]


async def test_twin_a_fork_begins_at_a_step_with_an_inner_step(shop):
    order = paying_through_a_helper(shop)
    await shop.run(order)
    await fork(shop.store, ORDER, "order/2", before="pay")
    await Worker(shop.store).settle({"order": order})
    assert await shop.result("order/2") == DONE


async def test_twin_a_workflow_without_a_deploy_is_not_looked_up(shop, monkeypatch):
    async def order(run):
        waiting = asyncio.create_task(run.awaiting("packed", bool))
        await shop.step(run, "charge")
        await shop.step(run, "label")
        await waiting
        await shop.step(run, "ship")

    await shop.run(order)
    await signal(shop.store, ORDER, "packed", True)
    monkeypatch.delattr(type(shop.store.checkpointer), "history")
    monkeypatch.delattr(type(shop.store), "look_up")
    await shop.settle({"order": order})
    assert shop.done == ["charge", "label", "ship"]
