"""A protected step keeps failing. Only a person knows whether to run it again or to give it up."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders, dismissed
from refunding import (
    BLOCKS,
    OPTIONS,
    SLOWLY,
    before_an_unlock,
    beside_a_branch,
    cancel_in_vain,
    fail_after_cancel,
    in_except,
    in_finally,
    refund_by_flag,
    refund_in_except,
    refunding,
)

from durable_core import Cancelled, Finished, Retry, StepFailed
from durable_core.errors import NotAsked, ReservedKey
from durable_flow.runtime import Run, cancel, result, revive, start
from durable_flow.runtime.history import cancellation_warnings


@pytest.fixture
def shop(policy):
    return Orders(policy)


def hold_ups(caplog):
    return [message for message in caplog.messages if "its cancellation" in message]


@in_turn(OPTIONS, BLOCKS, POLICIES)
async def test_no_repeated_cancel_drops_it_but_give_up_does(shop, block, options):
    """RUN-CANCEL-GIVE-UP: and the outer cleanup runs once."""
    order = refunding(shop, block, options)
    await cancel_in_vain(shop, order, 2)
    shop.outages.clear()
    await cancel(shop.store, ORDER, give_up="other")
    assert (await shop.work(order)).cancelled
    assert "other" not in shop.done
    assert shop.done.count("refund") == 1
    assert len(shop.done) == len(set(shop.done))


async def test_a_step_that_is_given_up_is_not_reported_as_an_accident(shop, caplog):
    order = refunding(shop, in_except, {})
    await cancel_in_vain(shop, order, 1)
    await cancel(shop.store, ORDER, give_up="other")
    assert (await shop.work(order)).cancelled
    (warning,) = cancellation_warnings(await shop.records())
    assert warning.startswith("The cleanup step 'other' was given up")
    assert "the cleanup step 'other' was given up" in caplog.text
    assert "landed" not in caplog.text


@in_turn(OPTIONS, POLICIES)
async def test_the_log_names_the_step_and_both_ways_on(shop, options, caplog):
    """RUN-CANCEL-WAITS: when it first waits, and when the workflow has failed."""
    order = refunding(shop, in_except, options)
    shop.outages.update(ship=1, other=999)
    await start(shop.store, ORDER)
    await shop.work(order, attempts=5, hours=1)
    await cancel(shop.store, ORDER)
    await shop.work(order, attempts=5)
    assert hold_ups(caplog) == 2 * [
        "order/1: its cancellation waits for the cleanup step 'other'. To retry it: durable retry "
        "order/1. To give it up, and raise Cancelled there: durable cancel order/1 --give-up other"
    ]


async def test_a_step_that_begins_in_except_is_logged_once(shop, caplog):
    """RUN-CANCEL-EXCEPT: not for each attempt, nor for each round of a loop."""

    async def order(run: Run):
        try:
            raise KeyError
        except KeyError:
            for name in "abc":
                await shop.step(run, name, retry=SLOWLY)

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    shop.outages.update(a=2, b=1)
    assert await shop.work(order) == Finished(None)
    [logged] = [message for message in caplog.messages if "`except` block" in message]
    assert "still runs 'a'" in logged


async def test_giving_up_another_step_drops_nothing(shop, caplog):
    """RUN-CANCEL-GIVE-UP"""
    order = refunding(shop, in_except, {"retry": SLOWLY})
    await cancel_in_vain(shop, order, 1)
    await cancel(shop.store, ORDER, give_up="mail")
    assert not (await shop.work(order, hours=24)).cancelled
    assert caplog.text.count("give_up='mail' has changed nothing so far") == 1
    shop.outages.clear()
    await revive(shop.store, ORDER)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["other", "refund"]


@pytest.mark.parametrize(
    ("reason", "name", "error", "message"),
    [
        ("", 5, TypeError, "give_up= of workflow 'order/1' must be a str"),
        ("", "x" * 5_000, ValueError, "give_up= of workflow 'order/1' .* the limit is"),
        ("", "life:x", ReservedKey, "order/1"),
        (KeyError(), "ship", TypeError, "reason to cancel workflow 'order/1' must be a str"),
    ],
    ids=["number", "long", "reserved", "reason"],
)
async def test_a_bad_request_is_refused_before_any_write(shop, reason, name, error, message):
    await start(shop.store, ORDER)
    before = await shop.records()
    with pytest.raises(error, match=message):
        await cancel(shop.store, ORDER, reason, give_up=name)
    assert await shop.records() == before


async def test_an_unknown_workflow_is_refused_as_by_a_plain_cancel(shop):
    with pytest.raises(NotAsked, match="'order/1' cannot be cancelled: there is none"):
        await cancel(shop.store, ORDER, give_up="ship")


def raising_again(ship, *, is_wrapped=False):
    async def block(shop, run, options):
        try:
            await shop.step(run, "ship", **ship)
        except (StepFailed, ConnectionError) as error:
            await shop.step(run, "other", **options)
            if is_wrapped:
                raise LookupError("not shipped") from error
            raise

    return block


FAILURES = pytest.mark.parametrize(
    "ship",
    [{"failures": (ConnectionError,)}, {"retry": Retry(attempts=1)}, {}],
    ids=["declared", "exhausted", "undeclared"],
)


@pytest.mark.parametrize("is_wrapped", [False, True])
@in_turn(FAILURES, POLICIES)
async def test_a_failure_that_was_raised_again_can_be_given_up(shop, ship, is_wrapped, caplog):
    """RUN-CANCEL-GIVE-UP: also after a wrong name, which is no second `cancel`."""
    order = refunding(shop, raising_again(ship, is_wrapped=is_wrapped), {"retry": SLOWLY})
    await fail_after_cancel(shop, order)
    assert "compensated already: durable cancel order/1 --give-up ship" in hold_ups(caplog)[-1]
    for _ in range(2):
        await cancel(shop.store, ORDER, give_up="shipp")
        assert not (await shop.work(order)).cancelled
    await cancel(shop.store, ORDER, give_up="ship")
    assert (await shop.work(order)).cancelled
    assert shop.done == ["other", "refund"]


@in_turn(FAILURES, POLICIES)
async def test_a_second_plain_cancel_does_not_compensate_twice(shop, ship):
    """RUN-CANCEL-CLEANUP: here "other" is the compensation."""
    order = refunding(shop, raising_again(ship), {"retry": SLOWLY})
    await fail_after_cancel(shop, order)
    await cancel(shop.store, ORDER)
    assert (await dismissed(shop, order)).cancelled
    assert shop.done == ["other"]


@pytest.mark.parametrize("has_later_step", [False, True])
@in_turn(FAILURES, POLICIES)
async def test_a_step_can_be_given_up_after_cancelled_was_raised(shop, ship, has_later_step):
    """RUN-CANCEL-GIVE-UP"""

    async def order(run: Run):
        try:
            try:
                await run.awaiting("paid", bool)
            finally:
                await shop.step(run, "unlock", **ship)
        except Cancelled:
            await run.sleep("grace", HOUR)  # so there is a replay
            await shop.step(run, "refund")
            raise
        finally:
            if has_later_step:
                await shop.step(run, "log")

    shop.outages.update(unlock=999)
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    assert not (await shop.work(order)).cancelled
    tried = shop.tried["unlock"]
    await cancel(shop.store, ORDER, give_up="unlock")
    assert (await shop.work(order)).cancelled
    assert shop.done == ["log"] * has_later_step + ["refund"]
    assert shop.tried["unlock"] == tried


@in_turn(pytest.mark.parametrize(("rounds", "tried"), [(3, 0), (10**9, 1)]), POLICIES)
async def test_a_workflow_that_insists_on_the_step_does_not_spin(shop, rounds, tried):
    """RUN-CANCEL-GIVE-UP"""

    async def order(run: Run):
        for _ in range(rounds):
            with suppress(Cancelled):
                await shop.step(run, "unlock", retry=Retry(attempts=1))

    shop.outages.update(unlock=999)
    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, give_up="unlock")
    assert await shop.work(order, hours=1) is not None
    assert shop.tried["unlock"] == tried


async def test_a_wait_in_a_cleanup_can_be_given_up(shop):
    """RUN-CANCEL-GIVE-UP"""

    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await run.awaiting("returned", bool)

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    assert await shop.work(order, hours=1) is None
    await cancel(shop.store, ORDER, give_up="returned")
    assert (await shop.work(order)).cancelled


@in_turn(pytest.mark.parametrize("is_delivered", [False, True]), POLICIES)
async def test_a_running_pass_learns_that_a_step_is_given_up(shop, is_delivered):
    """RUN-CANCEL-GIVE-UP"""

    async def mail(number: int) -> None:
        shop.done.append(number)
        if number == 1:
            await cancel(shop.store, ORDER, give_up="mail")
            shop.clock.advance(timedelta(seconds=10))  # so the next call looks for that

    async def block(shop, run, _):
        try:
            if is_delivered:
                await run.awaiting("paid", bool)
        finally:
            await run.each("mail", mail, range(30), at_once=1)

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    assert (await shop.work(refunding(shop, block, {}))).cancelled
    assert shop.done == [0, 1, "refund"]


@in_turn(
    pytest.mark.parametrize("options", [{}, {"retry": Retry(attempts=1)}], ids=["worker", "retry"]),
    POLICIES,
)
async def test_a_step_is_given_up_during_its_last_attempt(shop, options):
    """RUN-CANCEL-GIVE-UP: `cancel` finds nothing to revive at that moment."""

    async def other() -> None:
        await cancel(shop.store, ORDER, give_up="other")
        raise ConnectionError

    async def block(shop, run, options):
        try:
            pass
        finally:
            await run.step("other", other, **options)

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER)
    assert (await shop.work(refunding(shop, block, options), attempts=1)).cancelled
    assert shop.done == ["refund"]


async def inside_a_lock(shop, run, options):
    @asynccontextmanager
    async def lock():
        try:
            yield
        finally:
            await shop.step(run, "unlock")

    async with lock():
        await in_except(shop, run, options)


async def beside_steps(shop, run, options):
    async def pack():
        for number in range(4):
            await shop.step(run, f"pack {number}")

    try:
        await asyncio.gather(in_except(shop, run, options), pack())
    finally:
        await shop.step(run, "unlock")


async def fail_before_the_deadline(shop, order):
    shop.outages.update(ship=1, other=999)
    await start(shop.store, ORDER, deadline=100 * HOUR)
    assert not (await shop.work(order)).cancelled
    shop.clock.advance(100 * HOUR)


@in_turn(
    OPTIONS,
    pytest.mark.parametrize(
        "block",
        [in_except, in_finally, beside_a_branch, before_an_unlock, inside_a_lock, beside_steps],
    ),
    pytest.mark.parametrize("revivals_in_vain", [0, 2]),
    POLICIES,
)
async def test_reviving_after_the_deadline_runs_it_again(shop, block, options, revivals_in_vain):
    """RUN-CANCEL-DEADLINE"""
    is_followed = block in (before_an_unlock, inside_a_lock, beside_steps)
    order = refunding(shop, block, options)
    await fail_before_the_deadline(shop, order)
    for _ in range(revivals_in_vain):
        tried = shop.tried["other"]
        await revive(shop.store, ORDER, force=is_followed)
        assert not (await shop.work(order)).cancelled
        assert tried < shop.tried["other"] <= tried + 3
    shop.outages.clear()
    await revive(shop.store, ORDER, force=is_followed)
    assert (await shop.work(order)).cancelled
    assert shop.done[-2:] == ["other", "refund"]
    assert len(shop.done) == len(set(shop.done))


async def refund_cancellably(shop, run, options):
    try:
        await in_except(shop, run, options)
    except Exception:
        await shop.step(run, "refund", cancellable=True)
        raise


async def refund_by_list(shop, run, options):
    to_undo = ["refund"]
    try:
        await in_except(shop, run, options)
        to_undo.clear()
    finally:
        await run.each("undo", shop.do, to_undo)


async def refund_by_stack(shop, run, options):
    async with AsyncExitStack() as undo:
        undo.push_async_callback(shop.step, run, "refund")
        await in_except(shop, run, options)
        undo.pop_all()


async def refund_after_gather(shop, run, options):
    [error] = await asyncio.gather(in_except(shop, run, options), return_exceptions=True)
    if error:
        await asyncio.gather(shop.step(run, "refund"))
        raise error


REFUNDS = pytest.mark.parametrize(
    "saga",
    [
        refund_in_except,
        refund_cancellably,
        refund_by_flag,
        refund_by_list,
        refund_by_stack,
        refund_after_gather,
    ],
)


@OPTIONS
@in_turn(REFUNDS, POLICIES)
async def test_reviving_after_the_deadline_runs_no_step_whose_failure_was_compensated(
    shop, saga, options
):
    """RUN-CANCEL-DEADLINE"""

    async def order(run: Run):
        await saga(shop, run, options)

    await fail_before_the_deadline(shop, order)
    shop.outages.clear()
    await shop.store.revive(ORDER)
    assert "durable retry --force" in (await shop.work(order)).reason
    assert shop.done == ["refund"]


async def test_a_step_that_was_exhausted_after_cancel_is_retried_behind_a_finally(shop):
    """RUN-CANCEL-DEADLINE"""
    order = refunding(shop, before_an_unlock, {"retry": SLOWLY})
    await cancel_in_vain(shop, order, 1)
    await revive(shop.store, ORDER, force=True)
    assert not (await shop.work(order)).cancelled
    assert shop.tried["other"] == 6
    shop.outages.clear()
    await revive(shop.store, ORDER, force=True)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["unlock", "other", "refund"]


@in_turn(pytest.mark.parametrize("saga", [refund_in_except, refund_by_flag]), POLICIES)
async def test_it_is_not_retried_once_it_was_compensated(shop, saga):
    """RUN-CANCEL-DEADLINE"""

    async def order(run: Run):
        await saga(shop, run, {"retry": SLOWLY})

    await fail_after_cancel(shop, order, other=999)
    shop.outages.clear()
    await shop.store.revive(ORDER)
    await shop.work(order)
    assert shop.done == ["refund"]


async def test_the_deadline_alone_runs_no_failed_step_again(shop):
    """RUN-CANCEL-DEADLINE: the `finally` may have compensated for it."""

    async def order(run: Run):
        try:
            await in_except(shop, run, {"retry": Retry(attempts=1)})
        finally:
            await shop.step(run, "refund", retry=SLOWLY)

    shop.outages.update(ship=1, other=1, refund=1)
    await start(shop.store, ORDER, deadline=HOUR)
    assert not (await shop.work(order)).cancelled
    assert shop.done == ["refund"]


async def test_cancel_does_not_run_a_fallback_that_had_failed_behind_a_finally(shop):
    """RUN-CANCEL-DEADLINE"""
    order = refunding(shop, before_an_unlock, {"retry": SLOWLY})
    await fail_before_the_deadline(shop, order)
    shop.outages.clear()
    await cancel(shop.store, ORDER)
    assert (await dismissed(shop, order)).cancelled
    assert "other" not in shop.done


async def test_cancel_still_ends_an_order_that_has_failed_at_its_fallback(shop):
    """RUN-CANCEL-DEADLINE: only the deadline leaves such a step protected."""
    order = refunding(shop, in_except, {"retry": SLOWLY})
    await fail_before_the_deadline(shop, order)
    shop.outages.clear()
    await cancel(shop.store, ORDER)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["refund"]


def with_plan_b(shop, child):
    async def order(run: Run):
        if run.workflow != ORDER:
            return await child(run)
        with suppress(Cancelled):
            try:
                await run.child("part", "order/2", returns=object)
            except StepFailed as failed:
                return await shop.step(run, failed.kind)
        return "Cancelled"

    return order


@in_turn(pytest.mark.parametrize("cancelled", [ORDER, "order/2"]), POLICIES)
async def test_a_cancelled_parent_does_not_act_on_the_failure_of_its_child(shop, cancelled):
    """RUN-CANCEL-CHILD: one that is not cancelled does."""
    order = with_plan_b(shop, lambda run: in_except(shop, run, {"retry": SLOWLY}))
    shop.outages.update(ship=1, other=999)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, cancelled)
    assert await shop.work(order) == Finished("Cancelled" if cancelled == ORDER else "Failed")


async def test_giving_up_the_call_of_a_child_points_to_that_child(shop, caplog):
    """RUN-CANCEL-GIVE-UP"""
    order = with_plan_b(shop, lambda run: in_except(shop, run, {"retry": SLOWLY}))
    shop.outages.update(ship=1, other=999)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER, give_up="part")
    assert await shop.work(order, hours=1) is None
    assert caplog.text.count("it waits for the end of its child order/2") == 1
    await cancel(shop.store, "order/2", give_up="other")
    assert await shop.work(order, hours=1) == Finished("Cancelled")


async def test_the_refund_of_a_child_can_be_retried_after_its_parent_has_ended(shop):
    """RUN-CANCEL-CHILD"""

    async def nothing(*_):
        pass

    order = with_plan_b(shop, refunding(shop, nothing, {}))
    shop.outages.update(refund=999)
    await start(shop.store, ORDER)
    await shop.work(order, hours=1)
    await cancel(shop.store, ORDER)
    assert await shop.work(order) == Finished("Cancelled")
    shop.outages.clear()
    await revive(shop.store, "order/2")
    await shop.work(order)
    assert (await result(shop.store, "order/2")).cancelled
    assert shop.done == ["refund"]


async def test_a_step_that_raises_while_it_is_stopped_is_not_called_a_cleanup_step(caplog):
    """RUN-CANCEL-WAITS"""
    shop = Orders()

    async def copy() -> None:
        try:
            await cancel(shop.store, ORDER)
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise ConnectionError("the rollback has failed") from None

    async def body(run):
        await run.step("copy", copy, cancellable=True)

    assert (await shop.run(body)).cancelled
    assert "cleanup step" not in caplog.text


async def test_an_error_after_a_step_was_given_up_fails_the_workflow(shop):
    """RUN-CANCEL-GIVE-UP: there is no failure of that step to void."""

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        except Cancelled as error:
            raise LookupError("no receipt") from error

    await start(shop.store, ORDER)
    await cancel(shop.store, ORDER, "enough")
    await cancel(shop.store, ORDER, give_up="ship")
    assert "no receipt" in (await shop.work(order)).reason
