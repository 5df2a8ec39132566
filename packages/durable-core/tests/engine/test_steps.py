"""Steps and transactions, and what follows from their failures."""

import asyncio
import threading
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal

import pytest

from durable_core import (
    Completed,
    Fenced,
    Finished,
    GiveUp,
    Retry,
    SizeLimits,
    StepFailed,
    result,
    resume,
    set_limits,
)

DAY = timedelta(days=1)
DAILY = Retry(DAY, DAY, attempts=2)


async def test_a_replay_returns_the_recorded_result_as_its_type(shop):
    @dataclass
    class Price:
        amount: Decimal

    async def quote() -> Price:
        shop.done.append("quote")
        return Price(Decimal("1.10"))

    async def order(run):
        price = await run.step("quote", quote)
        await run.sleep("think", DAY)
        return str(price.amount * 2)

    assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) == Finished("2.20")
    assert shop.done == ["quote"]


async def test_a_plain_function_runs_in_a_thread(shop):
    def is_in_thread() -> bool:
        return threading.current_thread() is not threading.main_thread()

    async def order(run):
        return await run.step("ask", is_in_thread)

    assert await shop.settle(order) == Finished(True)


async def test_a_context_variable_of_a_step_does_not_reach_the_workflow(shop):
    user = ContextVar("user", default="nobody")

    async def log_in() -> None:
        user.set("Ada")

    async def order(run):
        await run.step("log in", log_in)
        return user.get()

    assert await shop.settle(order) == Finished("nobody")


async def test_a_name_is_not_used_twice(shop):
    async def order(run):
        await shop.step(run, "mail")
        with suppress(Exception):
            await shop.step(run, "mail")

    assert (await shop.settle(order)).reason.startswith("DuplicateStep")


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
async def test_a_forgotten_await_fails_the_workflow(shop):
    async def order(run):
        shop.step(run, "mail")

    assert "write `await run.step('mail', ...)`" in (await shop.settle(order)).reason


async def test_an_exception_that_leaves_the_function_repeats_its_step(shop):
    async def order(run):
        await shop.step(run, "charge")
        return await shop.step(run, "ship")

    shop.fails["ship"] = 1
    assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) == Finished("ship")
    assert shop.done == ["charge", "ship"]


async def test_a_backoff_is_shown_and_runs_no_cleanup(shop):
    async def order(run):
        try:
            return await shop.step(run, "pay", retry=DAILY)
        finally:
            await shop.step(run, "unlock")

    shop.fails["pay"] = 1
    await shop.settle(order)
    assert await shop.replay(order) is None
    assert shop.done == []
    assert (await shop.listed()).reason == "step 'pay': ConnectionError: pay"
    assert await shop.settle(order, after=DAY) == Finished("pay")
    assert shop.done == ["pay", "unlock"]


async def test_a_revival_gives_new_attempts(shop):
    async def order(run):
        return await shop.step(run, "pay", retry=Retry(attempts=1))

    shop.fails["pay"] = 1
    assert (await shop.settle(order)).reason.startswith("StepFailed")
    await shop.store.revive(shop.id)
    assert await shop.settle(order) == Finished("pay")


@pytest.mark.parametrize("options", [{}, {"retry": Retry(attempts=1)}, {"failures": OSError}])
async def test_no_revival_ships_after_a_refund(shop, options):
    async def order(run):
        try:
            await shop.step(run, "ship", **options)
        except Exception:
            await shop.step(run, "refund")
            raise

    shop.fails["ship"] = 1
    failed = await shop.settle(order)
    await shop.store.revive(shop.id)
    assert await shop.settle(order) == failed
    assert shop.done == ["refund"]


async def test_a_cleanup_makes_the_first_failure_final_and_the_reason_advises_a_retry(shop):
    async def order(run):
        try:
            await shop.step(run, "work")
        finally:
            await shop.step(run, "unlock")

    shop.fails["work"] = 1
    assert "give the step retry=" in (await shop.settle(order)).reason
    assert shop.done == ["unlock"]


async def test_a_failed_compensation_is_retried(shop):
    async def order(run):
        try:
            await shop.step(run, "ship")
        except ConnectionError:
            return await shop.step(run, "refund")

    shop.fails.update(ship=1, refund=1)
    assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) == Finished("refund")
    assert shop.done == ["refund"]


async def test_a_loop_that_only_repeats_its_calls_records_no_failure(shop):
    async def order(run):
        with suppress(ConnectionError):
            await shop.step(run, "pack")
            await shop.step(run, "ship")
        await shop.step(run, "pack")
        return await shop.step(run, "ship")

    shop.fails["ship"] = 2
    assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) is not None
    assert shop.done == ["pack", "ship"]


async def test_a_failure_is_recorded_before_the_function_returns(shop):
    async def order(run):
        with suppress(ConnectionError):
            return await shop.step(run, "mail")
        return "never mind"

    shop.fails["mail"] = 1
    assert await shop.resume(order) == await shop.resume(order) == Completed("never mind")


async def test_a_bug_is_not_retried_after_a_compensation(shop):
    async def order(run):
        try:
            raise KeyError("adress")
        except KeyError:
            await shop.step(run, "refund")
            raise

    assert "'refund' may have compensated" in (await shop.settle(order)).reason


async def test_an_exception_around_the_event_loop_makes_no_failure_final(shop):
    error = KeyError()

    async def order(run):
        await shop.step(run, "charge")
        raise error

    def main():
        try:
            raise error
        except KeyError:
            return asyncio.run(shop.settle(order))

    assert await asyncio.to_thread(main) is None
    assert list(await shop.records()) == ["input", "charge"]


async def test_a_failure_keeps_its_details(shop):
    async def order(run):
        raise GiveUp("no such street", details={"field": "street"})

    await shop.settle(order)
    failed = await result(shop.store, shop.id)
    assert failed.details_as(dict[str, str]) == {"field": "street"}


async def test_a_result_that_is_too_large_is_a_recorded_failure(shop):
    async def order(run):
        try:
            await run.step("export", shop.do, "x" * 3000)
        except StepFailed as failed:
            await run.sleep("rest", DAY)
            return failed.kind

    set_limits(shop.store, SizeLimits(value=2000))
    await shop.settle(order)
    assert await shop.settle(order, after=DAY) == Finished("TooLarge")
    assert len(shop.done) == 1


async def test_a_fenced_pass_writes_nothing_and_runs_no_handler(shop):
    checkpointer = shop.store.checkpointer
    holder = await checkpointer.claim(shop.id, DAY, DAY)

    async def lose_claim() -> None:
        await checkpointer.release(holder)
        await checkpointer.claim(shop.id, DAY, DAY)

    async def order(run):
        try:
            await run.step("pay", lose_claim)
        except BaseException:
            await shop.step(run, "refund")

    with pytest.raises(Fenced):
        await resume(checkpointer, holder, order)
    assert (shop.done, await shop.records()) == ([], {})


# Transactions


def book(data):
    data["booked"] = data.get("booked", 0) + 1
    return data["booked"]


def booking(shop, effect=book):
    async def order(run):
        try:
            return await run.transact("book", effect, int)
        except Exception:
            return await shop.step(run, "refund")

    return order


async def test_an_error_of_the_effect_reaches_the_handler(shop):
    assert await shop.settle(booking(shop, lambda data: data["missing"])) == Finished("refund")


async def test_a_commit_whose_reply_is_lost_counts(shop, monkeypatch):
    transact = type(shop.store.checkpointer).transact

    async def lose_reply(*arguments):
        await transact(*arguments)
        raise ConnectionResetError

    monkeypatch.setattr(type(shop.store.checkpointer), "transact", lose_reply)
    assert await shop.settle(booking(shop)) == Finished(1)


async def test_no_handler_runs_while_a_commit_may_still_land(shop, monkeypatch):
    async def lose_request(*_arguments):
        raise ConnectionResetError

    with monkeypatch.context() as patch:
        patch.setattr(type(shop.store.checkpointer), "transact", lose_request)
        assert await shop.settle(booking(shop)) is None
    assert await shop.settle(booking(shop), after=DAY) == Finished(1)
    assert shop.done == []


async def test_a_transaction_keeps_its_claim_for_the_time_of_within(shop, monkeypatch):
    checkpointer, budgets = shop.store.checkpointer, []
    extend = checkpointer.extend

    async def note_budget(holder, budget, alive):
        budgets.append(budget)
        return await extend(holder, budget, alive)

    async def order(run):
        return await run.transact("book", book, int, within=DAY)

    monkeypatch.setattr(checkpointer, "extend", note_budget)
    assert await shop.settle(order) == Finished(1)
    assert min(budgets) >= DAY
