"""A `run.ask` that has begun gets its answer, so that a saga keeps the money."""

import asyncio
import itertools
import logging
from contextlib import suppress
from unittest.mock import patch

import pytest
from asking_bench import Shop, Transfers
from entity_bench import DAY, HOUR, MINUTE

from durable_core import Finished, GiveUp, NotAsked, Retry
from durable_flow import BlockingRun, Limit, Saga, Undone, current_store, entity, workflow
from durable_flow.runtime import Run, cancel, delete


async def test_a_refusal_undoes_a_saga():
    """RUN-ENTITY-RUN-ASK"""
    bank = Transfers("closed")
    await bank.start()
    await bank.work()
    assert await bank.check_money() == Finished("Refused")


@pytest.mark.parametrize("replies", [0, 1])
async def test_a_deadline_while_the_entity_has_no_worker_keeps_the_money(replies):
    """RUN-ENTITY-RUN-ASK-ANSWERED"""
    bank = Transfers(queue="purses")
    await bank.start(deadline=5 * MINUTE)
    await bank.work()
    for _ in range(replies):
        await bank.work(queue="purses")
        await bank.work()
    await bank.work(6 * MINUTE)
    await bank.recover()
    assert (await bank.check_money() == Finished("moved")) == bool(replies)


async def cancel_transfer(bank):
    with suppress(NotAsked):
        await cancel(bank.store, "transfer/1")


@pytest.mark.slow
@pytest.mark.parametrize(("target", "cancels"), [("bob", True), ("closed", False)])
async def test_the_money_is_kept_if_the_worker_dies_at_any_call_of_the_store(target, cancels):
    for number in itertools.count():
        bank, calls = Transfers(target), itertools.count(1)

        async def before_call(bank=bank, calls=calls, number=number):
            if next(calls) == number and cancels:
                await cancel_transfer(bank)

        await bank.start()
        await bank.work_until_killed(number, before_call)
        await bank.recover()
        await bank.check_money()
        if next(calls) <= number:
            return


@pytest.mark.slow
async def test_the_money_is_kept_if_any_call_of_the_store_fails():
    for number in itertools.count(1):
        bank, calls = Transfers("closed"), itertools.count(1)

        async def before_call(calls=calls, number=number):
            if next(calls) == number:
                raise ConnectionError("the store is down")

        await bank.start()
        with suppress(ConnectionError):
            await bank.work_until_killed(10_000, before_call)
        await bank.recover()
        assert isinstance(await bank.check_money(), Finished)
        if next(calls) <= number:
            return


async def test_a_cancel_before_the_call_sends_nothing():
    """RUN-ENTITY-RUN-ASK-ANSWERED"""
    shop = Shop()

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        await run.awaiting("approved", bool)
        await run.ask("pay", shop.account, 1, cents)

    await shop.run(order, 5)
    await order.signal(shop.store, 1, "approved", True)
    await cancel(shop.store, "order/1")
    await shop.work()
    assert (await shop.result(order)).cancelled
    assert await shop.ids("account/") == []


async def test_a_cleanup_can_ask():
    shop, replies = Shop(), []

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        try:
            await run.sleep("wait", DAY)
        finally:
            replies.append(await run.ask("pay", shop.account, 1, cents))

    await shop.run(order, 5)
    assert await shop.balance() == 0
    await cancel(shop.store, "order/1")
    await shop.work()
    assert (await shop.result(order)).cancelled
    assert replies == [5]


async def test_skipping_a_failed_request_ends_a_cancelled_transfer():
    bank = Transfers()
    bank.bugs.add("bob")
    await bank.start()
    await bank.work()
    await cancel_transfer(bank)
    await bank.recover()
    assert await bank.transfer.result(bank.store, 1) is None
    await cancel(bank.store, *await bank.ids("purse/bob/"))
    await bank.recover()
    await bank.check_money()


@pytest.mark.parametrize("target", ["bob", "closed"])
@pytest.mark.parametrize("replies", [0, 1])
async def test_the_cancellation_of_a_healthy_call_logs_no_warning(target, replies, caplog):
    """RUN-CANCEL-WAITS"""
    caplog.set_level(logging.INFO, "durable_core")
    bank = Transfers(target, queue="purses")
    await bank.start()
    await bank.work()
    for _ in range(replies):
        await bank.work(queue="purses")
        await bank.work()
    await cancel_transfer(bank)
    await bank.recover()
    await bank.check_money()
    assert "its cancellation waits for the reply to" in caplog.text
    warnings = [one.message for one in caplog.records if one.levelno > logging.INFO]
    assert [one for one in warnings if one.startswith("transfer/")] == []


async def test_beside_a_failing_shielded_step_only_that_step_may_be_given_up(caplog):
    """RUN-CANCEL-WAITS"""
    shop = Shop(queue="accounts")

    async def mail() -> None:
        raise ConnectionError

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        paying = run.ask("pay", shop.account, 1, cents)
        await asyncio.gather(paying, asyncio.shield(run.step("mail", mail, retry=Retry(DAY, DAY))))

    await shop.run(order, 5)
    await cancel(shop.store, "order/1")
    await shop.work()
    assert "--give-up mail" in caplog.text
    assert "'pay'" not in caplog.text


async def test_a_call_whose_send_is_retried_is_not_to_be_given_up(caplog):
    """RUN-CANCEL-WAITS"""
    shop = Shop()
    with patch("durable_flow.entities._sending.address.deliver", side_effect=ConnectionError):
        await shop.run(shop.pay, 5)
        await cancel(shop.store, "pay/1")
        await shop.work()
    await shop.work(HOUR)
    assert shop.booked == [5]
    assert "--give-up" not in caplog.text


async def test_a_call_that_begins_in_except_is_logged_without_advice_for_a_step(caplog):
    """RUN-CANCEL-EXCEPT"""
    shop = Shop(queue="accounts")

    @shop.serve
    async def order(run: Run, cents: int) -> None:
        try:
            await run.ask("pay", shop.account, 1, cents)
        except GiveUp:
            await run.ask("top up", shop.account, 1, -cents)

    await shop.run(order, -5)
    await cancel(shop.store, "order/1")
    await shop.work(queue="accounts")
    await shop.work()
    assert "still runs 'top up' in" in caplog.text
    assert "give_up" not in caplog.text


async def test_an_operator_can_give_up_the_call():
    shop = Shop(queue="accounts")
    await shop.run(shop.pay, 5)
    await cancel(shop.store, "pay/1", give_up="pay")
    await shop.work()
    assert (await shop.result(shop.pay)).cancelled


async def test_a_refusal_in_one_branch_waits_for_the_reply_of_another():
    """RUN-ENTITY-RUN-ASK-ANSWERED"""
    bank = Transfers(queue="purses")

    @entity
    async def card(run: Run, cents: int) -> None:
        raise GiveUp("declined")

    async def take(run, saga):
        await run.ask("take", bank.purse, "ada", -30)
        saga.undo("take", bank.give_back, "ada", run.idempotency_key("take"))

    @workflow
    async def order(run: Run) -> None:
        with suppress(Undone):
            async with Saga(run) as saga:
                await asyncio.gather(take(run, saga), run.ask("pay", card, 1, 30))

    bank.functions += [card, order]
    await order.start(bank.store, 1)
    await bank.work()
    await bank.recover()
    assert (await order.result(bank.store, 1), await bank.cents_of("ada")) == (Finished(None), 100)


@pytest.mark.parametrize("is_in_saga", [False, True])
async def test_a_timeout_ends_the_wait_and_a_saga_says_so(is_in_saga, caplog):
    """RUN-ENTITY-RUN-ASK-ANSWERED"""
    shop = Shop(queue="accounts")

    async def is_paid(run, cents):
        with suppress(TimeoutError):
            async with asyncio.timeout(300):
                return bool(await run.ask("pay", shop.account, 1, cents))
        return False

    @shop.serve
    async def order(run: Run, cents: int) -> bool:
        if not is_in_saga:
            return await is_paid(run, cents)
        async with Saga(run):
            return await is_paid(run, cents)

    await shop.run(order, 5)
    assert "abandoned" not in caplog.text
    await shop.work(6 * MINUTE)
    await shop.work(queue="accounts")
    await shop.work(HOUR)
    assert (await shop.result(order), await shop.balance()) == (Finished(False), 5)
    assert ("has abandoned 'pay'" in caplog.text) == is_in_saga


def in_plain_function(bank):
    def transfer(run: BlockingRun, target: str) -> str:
        with Saga(run) as saga:
            run.ask("debit", bank.purse, "ada", -30)
            saga.undo("debit", bank.give_back, "ada", run.idempotency_key("debit"))
            run.ask("credit", bank.purse, target, 30)
        return "moved"

    return transfer


def in_a_child(bank):
    moving = workflow(name="moving", retry=Retry.forever())(in_plain_function(bank))
    bank.functions.append(moving)

    async def transfer(run: Run, target: str) -> str:
        return await run.child("move", moving, 1, target)

    return transfer


def in_branches_beside_a_sleep(bank):
    async def take_back(key: str, once: str) -> None:
        await bank.purse.send(current_store(), key, -30, once=once)

    async def book(run, saga, key, cents, undo):
        await run.ask(key, bank.purse, key, cents)
        saga.undo(key, undo, key, run.idempotency_key(key))

    async def transfer(run: Run, target: str) -> str:
        async with Saga(run) as saga:
            await asyncio.gather(
                book(run, saga, "ada", -30, bank.give_back),
                book(run, saga, target, 30, take_back),
                run.sleep("cooling off", MINUTE),
            )
        return "moved"

    return transfer


def under_a_hold_and_before_a_finish(bank):
    async def credit(key: str, once: str) -> None:
        await bank.purse.send(current_store(), key, 30, once=once)

    async def transfer(run: Run, target: str) -> str:
        async with run.hold("turn", Limit("transfers", at_once=1)), Saga(run) as saga:
            await run.ask("debit", bank.purse, "ada", -30)
            saga.undo("debit", bank.give_back, "ada", run.idempotency_key("debit"))
            await saga.finish("credit", credit, target, run.idempotency_key("credit"))
            await run.ask("look", bank.purse, target, 0)
        return "moved"

    return transfer


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "queue", "kills"),
    [
        (in_plain_function, "purses", False),
        (in_a_child, "purses", False),
        (in_branches_beside_a_sleep, "purses", False),
        (under_a_hold_and_before_a_finish, None, True),
    ],
)
async def test_other_forms_of_a_transfer_keep_the_money_after_any_cancel(form, queue, kills):
    for number in itertools.count(1):
        bank, calls = Transfers(queue=queue), itertools.count(1)
        bank.functions.remove(bank.transfer)
        bank.transfer = workflow(retry=Retry.forever())(form(bank))
        bank.functions.append(bank.transfer)

        async def before_call(bank=bank, calls=calls, number=number):
            if next(calls) == number:
                await cancel_transfer(bank)

        await bank.start()
        await bank.work_until_killed(number if kills else 10_000, before_call)
        await bank.recover()
        assert await bank.transfer.result(bank.store, 1) is not None, number
        assert await bank.cents_of("ada") + await bank.cents_of("bob") == 200, number
        if next(calls) <= number:
            return


@pytest.mark.parametrize("is_whole_key", [False, True])
async def test_after_a_deletion_the_advised_cancel_gives_the_money_back(is_whole_key):
    """RUN-ENTITY-RUN-ASK-LOOK"""
    bank = Transfers()
    bank.bugs.add("bob")
    await bank.start()
    await bank.work()
    (request,) = await bank.ids("purse/bob/")
    await delete(bank.store, "purse/bob" if is_whole_key else request)
    await bank.recover()
    assert "`durable cancel transfer/1` runs the undos" in (await bank.status("transfer/1")).reason
    assert await bank.cents_of("ada") == 70
    await cancel_transfer(bank)
    await bank.recover()
    assert (await bank.check_money()).cancelled
