"""A `run.ask` that a release has begun gets its answer, and its message is handled once."""

from datetime import timedelta

import pytest

from conformance.compatibility import asks
from conformance.compatibility.asks import CENTS, Bank, Booking
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished, GiveUp
from durable_flow.runtime import Worker, result, revive

MINUTE = timedelta(minutes=1)

AT_DEBIT = [asks.SENT, asks.UNNOTED, asks.ANSWERED, asks.OWED]


async def bookings_of(store, bank, key):
    """Asks, so that a repeated message that still waits would show too."""
    for account in bank.wallet, bank.purse:
        await account.ask(store, key, Booking(0), once="last", timeout=MINUTE)
    return [(await account.state(store, key))[:-1] for account in (bank.wallet, bank.purse)]


async def end_of(store, bank, key):
    return await result(store, bank.gift.id(key), wait=MINUTE)


async def check_stages(store, bank):
    assert await bank.wallet.state(store, asks.SENT) == []
    for key in asks.UNNOTED, asks.ANSWERED, asks.OWED, asks.TO_RETRY, asks.SKIPPED:
        assert await bank.wallet.state(store, key) == [-CENTS], key
        assert await bank.purse.state(store, key) == [], key
    assert await bank.wallet.state(store, asks.UNDOING) == [-CENTS, CENTS]
    for key in *AT_DEBIT, asks.CANCELLED, asks.SKIPPED, asks.UNDOING:
        assert await result(store, bank.gift.id(key)) is None, key


async def check_is_sent(store, bank, key):
    assert await end_of(store, bank, key) == Finished([-CENTS, CENTS]), key
    assert await bookings_of(store, bank, key) == [[-CENTS], [CENTS]], key


async def check_is_undone(store, bank, key, reason):
    assert reason in (await end_of(store, bank, key)).value, key
    assert await bookings_of(store, bank, key) == [[-CENTS, CENTS], []], key


async def check_retried_requests_answer(store, bank):
    bank.errors[asks.TO_REFUSE, "credit"] = GiveUp("closed")
    for key in asks.TO_RETRY, asks.TO_REFUSE:
        assert await revive(store, await bank.request_of(store, bank.purse.id(key)))
    await check_is_sent(store, bank, asks.TO_RETRY)
    await end_of(store, bank, asks.TO_REFUSE)
    bank.errors.clear()
    await check_is_undone(store, bank, asks.TO_REFUSE, "closed")


async def check_a_cancelled_workflow_undoes_its_debit(store, bank):
    key = asks.CANCELLED
    assert await revive(store, await bank.request_of(store, bank.wallet.id(key)))
    assert (await end_of(store, bank, key)).cancelled
    assert await bookings_of(store, bank, key) == [[-CENTS, CENTS], []]


@pytest.mark.slow
@cases_of("asks")
async def test_each_ask_gets_its_answer_and_books_once(fixture):
    bank = Bank()
    async with restored(fixture) as (store, _):
        await check_stages(store, bank)
        async with Worker(store).running(bank.functions):
            for key in asks.DONE, *AT_DEBIT:
                await check_is_sent(store, bank, key)
            for key in asks.UNDONE, asks.UNDOING:
                await check_is_undone(store, bank, key, "closed")
            await check_is_undone(store, bank, asks.SKIPPED, "no such purse")
            await check_retried_requests_answer(store, bank)
            await check_a_cancelled_workflow_undoes_its_debit(store, bank)
