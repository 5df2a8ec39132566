"""A step that a deploy has added fails, in a workflow whose history goes on behind it."""

import asyncio
from contextlib import suppress

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import (
    Failed,
    Finished,
    GiveUp,
    Run,
    StepFailed,
    Worker,
    result,
    revive,
    signal,
    start,
)
from durable_flow import workflow
from durable_flow.blocking import BlockingRun


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def deploy(shop, old, new, **outages):
    """Runs the old code until it waits, and the new code from the delivery on."""
    assert await shop.run(old) is None
    shop.done.clear()
    shop.outages.update(outages)
    await signal(shop.store, ORDER, "delivered", True)
    return await shop.work(new)


def saga(shop, *steps, later=()):
    async def order(run: Run):
        await shop.step(run, "charge")
        try:
            for step in steps:
                await shop.step(run, step)
            await run.awaiting("delivered", bool)
            for step in later:
                await shop.step(run, step)
        except Exception:
            await shop.step(run, "refund")
            return "refunded"
        return "delivered"

    return order


def plain_saga(shop, *steps, later=()):
    @workflow
    def order(run: BlockingRun) -> str:
        run.step("charge", shop.apply, "charge")
        try:
            for step in steps:
                run.step(step, shop.apply, step)
            run.awaiting("delivered", bool)
            for step in later:
                run.step(step, shop.apply, step)
        except Exception:
            run.step("refund", shop.apply, "refund")
            return "refunded"
        return "delivered"

    return order


KINDS = pytest.mark.parametrize("kind", [saga, plain_saga], ids=["async", "def"])


@KINDS
async def test_it_is_retried_and_not_compensated(shop, kind):
    """RUN-ADDED-FAILURE"""
    ended = await deploy(shop, kind(shop, "ship"), kind(shop, "audit", "ship"), audit=2)
    assert (ended, shop.done) == (Finished("delivered"), ["audit"])


@KINDS
@pytest.mark.parametrize(
    ("outages", "ending", "done"), [(3, "delivered", "audit"), (99, "refunded", "refund")]
)
async def test_the_last_attempt_fails_the_workflow_until_it_is_revived(
    shop, kind, outages, ending, done
):
    """RUN-ADDED-FAILURE"""
    new = kind(shop, "audit", "ship")
    ended = await deploy(shop, kind(shop, "ship"), new, audit=outages)
    assert isinstance(ended, Failed)
    assert ended.reason.startswith("step 'audit' failed: ConnectionError: audit is away.")
    assert "has not reached 'ship'" in ended.reason
    assert (shop.tried["audit"], shop.done) == (3, [])
    await revive(shop.store, ORDER)
    assert (await shop.work(new), shop.done) == (Finished(ending), [done])


async def test_an_error_that_is_not_retried_fails_the_workflow_at_once(shop):
    await shop.run(saga(shop, "ship"))
    shop.outages["audit"] = 1
    await signal(shop.store, ORDER, "delivered", True)
    await Worker(shop.store, give_up_on=(ConnectionError,)).settle(saga(shop, "audit", "ship"))
    assert "has not reached 'ship'" in (await result(shop.store, ORDER)).reason


@KINDS
async def test_the_second_of_two_added_steps_is_retried_too(shop, kind):
    """RUN-ADDED-FAILURE: although the first one is recorded after the shipment."""
    ended = await deploy(shop, kind(shop, "ship"), kind(shop, "check", "audit", "ship"), audit=2)
    assert (ended, shop.done) == (Finished("delivered"), ["check", "audit"])


@KINDS
async def test_an_earlier_added_step_does_not_hide_the_history(shop, kind):
    """RUN-ADDED-FAILURE: what counts is the last call, and not the last record."""
    old, new = kind(shop, "pack", "ship"), kind(shop, "check", "pack", "audit", "ship")
    ended = await deploy(shop, old, new, audit=99)
    assert "has not reached 'ship'" in ended.reason
    assert shop.done == ["check"]


@pytest.mark.parametrize("outages", [2, 99])
async def test_a_recorded_cleanup_on_its_way_does_not_hide_the_history(shop, outages):
    """RUN-ADDED-FAILURE"""

    def version(*steps):
        async def order(run: Run):
            try:
                try:
                    for step in steps:
                        await shop.step(run, step)
                finally:
                    await shop.step(run, "unlock")
            except ConnectionError:
                return await shop.step(run, "refund")
            return await run.awaiting("delivered", bool)

        return order

    ended = await deploy(shop, version("ship"), version("audit", "ship"), audit=outages)
    assert shop.done == ["audit"] * (outages == 2)
    assert ended == Finished(True) if outages == 2 else "has not reached 'ship'" in ended.reason


async def test_a_crash_before_the_failure_is_stored_is_no_revival(shop):
    """RUN-ADDED-FAILURE"""
    await shop.run(saga(shop, "ship"))
    await shop.store.checkpointer.supply(ORDER, "again:1:audit", {"revived": False})
    shop.outages["audit"] = 99
    await signal(shop.store, ORDER, "delivered", True)
    assert isinstance(await shop.work(saga(shop, "audit", "ship")), Failed)
    assert "refund" not in shop.done


async def returns(shop, run):
    return "not shipped"


async def gives_up(shop, run):
    raise GiveUp("not shipped")


async def sleeps(shop, run):
    await run.sleep("cool down", HOUR)
    await shop.step(run, "refund")


async def waits(shop, run):
    await run.awaiting("decided", bool)


async def fans_out(shop, run):
    await asyncio.gather(shop.step(run, "refund"), run.each("letter", shop.do, ["a", "b"]))


async def swallows_everything(shop, run):
    with suppress(BaseException):
        await shop.step(run, "refund")
    return "not shipped"


@pytest.mark.parametrize("react", [returns, gives_up, sleeps, waits, fans_out, swallows_everything])
async def test_nothing_else_follows_from_it(shop, react):
    """RUN-ADDED-FAILURE"""

    async def new(run: Run):
        try:
            await shop.step(run, "audit")
        except ConnectionError:
            return await react(shop, run)
        return await saga(shop, "ship")(run)

    ended = await deploy(shop, saga(shop, "ship"), new, audit=2)
    assert (ended, shop.done) == (Finished("delivered"), ["audit"])


async def test_a_cleanup_does_not_run_after_the_last_attempt(shop):
    async def new(run: Run):
        try:
            await shop.step(run, "audit")
            return await saga(shop, "ship")(run)
        finally:
            await shop.step(run, "release")

    ended = await deploy(shop, saga(shop, "ship"), new, audit=99)
    assert "has not reached 'charge'" in ended.reason
    assert shop.done == []


@pytest.mark.parametrize("failing", "abc")
@pytest.mark.parametrize("outages", [2, 99])
@pytest.mark.parametrize("refunds_in_branch", [True, False])
async def test_each_branch_has_its_own_history(shop, failing, outages, refunds_in_branch):
    """RUN-ADDED-FAILURE"""

    def version(*steps):
        async def parcel(run, name):
            try:
                for step in steps:
                    await shop.step(run, f"{step} {name}")
            except ConnectionError:
                if refunds_in_branch:
                    await shop.step(run, "refund")
                return False
            return True

        async def order(run: Run):
            if not all(await asyncio.gather(*(parcel(run, name) for name in "abc"))):
                await shop.step(run, "complain")
            return await run.awaiting("delivered", bool)

        return order

    old, new = version("pack", "ship"), version("pack", "audit", "ship")
    ended = await deploy(shop, old, new, **{f"audit {failing}": outages})
    assert all(step.startswith("audit") for step in shop.done)
    if outages == 2:
        assert ended == Finished(True)
    else:
        assert f"has not reached 'ship {failing}'" in ended.reason


async def test_a_child_lies_ahead_as_a_step_does(shop):
    async def ship(run: Run) -> None:
        await shop.step(run, "ship")

    async def order(run: Run):
        try:
            if shop.outages or shop.tried["audit"]:
                await shop.step(run, "audit")
            await run.child("ship", "ship/1", None, returns=type(None))
        except ConnectionError:
            await shop.step(run, "refund")
        await run.awaiting("delivered", bool)

    worker = Worker(shop.store, cache=shop.cache)
    await start(shop.store, ORDER)
    await worker.settle({"order": order, "ship": ship})
    shop.outages["audit"] = 1
    await signal(shop.store, ORDER, "delivered", True)
    assert (await shop.work(order), shop.done) == (Finished(None), ["ship", "audit"])


# What is not held up


async def test_code_that_catches_it_may_go_on_to_the_recorded_calls(shop):
    """RUN-ADDED-FAILURE"""

    async def new(run: Run):
        with suppress(ConnectionError):
            await shop.step(run, "audit")
        return await saga(shop, "check", "ship")(run)

    ended = await deploy(shop, saga(shop, "ship"), new, audit=1)
    assert (ended, shop.done, shop.tried["audit"]) == (Finished("delivered"), ["check"], 1)


async def test_code_that_catches_it_from_a_task_may_go_on_too(shop):
    """RUN-ADDED-FAILURE"""

    async def new(run: Run):
        with suppress(ConnectionError):
            await asyncio.create_task(shop.step(run, "audit"))
        return await saga(shop, "check", "ship")(run)

    ended = await deploy(shop, saga(shop, "ship"), new, audit=1)
    assert (ended, shop.done, shop.tried["audit"]) == (Finished("delivered"), ["check"], 1)


async def test_a_recorded_call_before_its_task_is_awaited_does_not_hide_the_history(shop):
    """RUN-ADDED-FAILURE: the exception still lies in the task, so nothing has caught it."""

    async def new(run: Run):
        auditing = asyncio.create_task(shop.step(run, "audit"))
        while not auditing.done():  # noqa: ASYNC110 - to await the task would show the exception
            await asyncio.sleep(0.001)
        await shop.step(run, "charge")
        try:
            await auditing
            await shop.step(run, "ship")
        except ConnectionError:
            return await shop.step(run, "refund")
        return await run.awaiting("delivered", bool)

    ended = await deploy(shop, saga(shop, "ship"), new, audit=1)
    assert (ended, shop.done) == (Finished(True), ["audit"])


async def test_a_declared_failure_is_acted_on(shop):
    async def new(run: Run):
        try:
            await shop.step(run, "audit", failures=(ConnectionError,))
        except StepFailed:
            return await shop.step(run, "refund")

    assert await deploy(shop, saga(shop, "ship"), new, audit=1) == Finished("refund")


@KINDS
@pytest.mark.parametrize(
    "steps",
    [("pack", "send"), ("wrap", "ship"), ("pack",), ("ship",)],
    ids=["last renamed", "first renamed", "last removed", "first removed"],
)
async def test_a_step_that_is_gone_does_not_hold_up_a_failure_after_the_wait(shop, kind, steps):
    """RUN-ADDED-FAILURE"""
    new = kind(shop, *steps, later=["thank"])
    assert await deploy(shop, kind(shop, "pack", "ship"), new, thank=1) == Finished("refunded")
    assert shop.tried["thank"] == 1


@KINDS
async def test_a_removed_step_before_a_recorded_one_does_not_hold_up_a_failure(shop, kind):
    """RUN-ADDED-FAILURE"""
    ended = await deploy(shop, kind(shop, "pack", "ship"), kind(shop, "ship", "thank"), thank=1)
    assert (ended, shop.done) == (Finished("refunded"), ["refund"])


async def test_a_removed_sleep_does_not_hold_up_a_failure(shop):
    async def old(run: Run):
        await shop.step(run, "charge")
        await run.sleep("pack", 100 * HOUR)

    assert await deploy(shop, old, saga(shop, "ship"), ship=1) == Finished("refunded")


async def test_an_early_answer_does_not_hold_up_a_failure(shop):
    await start(shop.store, ORDER)
    await shop.store.checkpointer.supply(ORDER, "delivered", True)
    shop.outages["charge"] = shop.outages["ship"] = 1
    assert await shop.work(saga(shop, "ship")) == Finished("refunded")


async def test_a_removed_last_step_looks_like_one_that_lies_ahead(shop):
    """RUN-ADDED-FAILURE: so only `revive` lets the workflow act."""
    new = saga(shop, "thank")
    assert isinstance(await deploy(shop, saga(shop, "ship"), new, thank=99), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(new) == Finished("refunded")


@KINDS
async def test_a_renamed_last_step_only_delays_the_next_failure(shop, kind, caplog):
    """RUN-ADDED-FAILURE: nothing tells it from an added one."""
    ended = await deploy(shop, kind(shop, "ship"), kind(shop, "send", "thank"), thank=99)
    assert (ended, shop.done) == (Finished("refunded"), ["send", "refund"])
    assert shop.tried["thank"] == 3
    assert "acts on the failure of step 'thank', although" in caplog.text


async def test_a_background_step_beside_a_removed_one_fails_nothing(shop):
    """RUN-CAUGHT-BACKGROUND"""

    async def remind(run: Run):
        async with asyncio.Lock():
            await shop.step(run, "remind")

    async def new(run: Run):
        await shop.step(run, "charge")
        reminder = asyncio.create_task(remind(run))
        try:
            return await run.awaiting("approved", bool)
        finally:
            reminder.cancel()

    assert await deploy(shop, saga(shop, "ship"), new, remind=99) is None
    await signal(shop.store, ORDER, "approved", True)
    assert await shop.work(new) == Finished(True)


async def test_an_added_each_of_which_one_step_fails_is_not_compensated(shop):
    """RUN-ADDED-FAILURE"""

    async def new(run: Run):
        await shop.step(run, "charge")
        try:
            await run.each("notice", shop.do, ["mail", "text"])
        except ConnectionError:
            return await shop.step(run, "refund")
        return await shop.step(run, "ship")

    ended = await deploy(shop, saga(shop, "ship"), new, text=99)
    assert shop.done == ["mail"]
    assert "has not reached 'ship'" in ended.reason
    await revive(shop.store, ORDER)
    assert await shop.work(new) == Finished("refund")


async def test_a_removed_sleep_does_not_hold_up_the_failures_of_an_each(shop):
    """RUN-ADDED-FAILURE: only a result or a child counts as history that lies ahead."""

    async def old(run: Run):
        await run.sleep("pause", HOUR)
        await run.awaiting("delivered", bool)

    async def new(run: Run):
        try:
            await run.each("notice", shop.do, ["mail", "text"])
        except Exception:
            return await shop.step(run, "call")

    assert await deploy(shop, old, new, mail=1, text=1) == Finished("call")


async def test_two_calls_that_follow_from_one_failure_warn_once(shop, monkeypatch, caplog):
    """RUN-ADDED-FAILURE: the first records the exception while the second reads the history."""
    history, reads, refunded = shop.store.checkpointer.history, [], asyncio.Event()

    async def slow_history(workflow):
        reads.append(workflow)
        await (refunded.wait() if len(reads) == 2 else asyncio.sleep(0.001))
        return await history(workflow)

    async def refund() -> None:
        refunded.set()

    async def new(run: Run):
        await shop.step(run, "charge")
        await shop.step(run, "send")  # was "ship"
        try:
            await shop.step(run, "thank")
        except ConnectionError:
            await asyncio.gather(run.step("refund", refund), shop.step(run, "apologize"))

    assert await shop.run(saga(shop, "ship"), thank=1) is None
    await signal(shop.store, ORDER, "delivered", True)
    monkeypatch.setattr(shop.store.checkpointer, "history", slow_history)
    assert await shop.work(new, attempts=1) == Finished(None)
    assert caplog.text.count("acts on the failure of step 'thank'") == 1
