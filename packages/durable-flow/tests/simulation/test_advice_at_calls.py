"""A failure inside a step names its call, and its advice mends the program."""

import re
from contextlib import suppress
from types import SimpleNamespace
from unittest import mock

import pytest
from ledgers import FAULTS, HOUR, failure_of, judged

from durable_conformance.testing import simulate
from durable_flow import BlockingClient, Finished, GiveUp, Retry, Saga, Snooze, StepFailed, workflow

RETRY = Retry(first=HOUR / 6)

shop = SimpleNamespace()


class Bank:
    def __init__(self):
        self.charges = set()

    def charge(self, key=None) -> None:
        self.charges.add(key or object())

    def refund(self, key) -> None:
        self.charges.discard(key)


def charge() -> None:
    shop.bank.charge("key")


def refund() -> None:
    shop.bank.refund("key")


def ordering(pay=charge, undo=refund, retry=RETRY):
    """Returns the arguments of `simulate` for an order that is paid exactly if it finishes."""

    @workflow
    async def order(run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", undo, retry=RETRY)
            await run.step("pay", pay, retry=retry)

    async def scenario(sim):
        bank = Bank()
        shop.bank, shop.is_paid = sim.service(bank, raises=TimeoutError), False
        await order.start(sim.store, 1)
        is_done = await sim.run(until=order.id(1)) == Finished(None)
        assert is_done or sim.cancelled
        assert len(bank.charges) == is_done

    return scenario, [order]


def without_key() -> None:
    shop.bank.charge()


def marking_first() -> None:
    if not shop.is_paid:
        shop.is_paid = True
        charge()


def marking_last() -> None:
    if not shop.is_paid:
        charge()
        shop.is_paid = True


def refund_if_marked() -> None:
    if shop.is_paid:
        refund()


def swallowing() -> None:
    with suppress(TimeoutError):
        charge()


def giving_up() -> None:
    try:
        charge()
    except TimeoutError as error:
        raise GiveUp("declined") from error


@pytest.mark.parametrize(
    ("wrong", "fault", "advice"),
    [
        ({"pay": without_key}, "crash", "Pass an idempotency key"),
        ({"pay": marking_first}, "outage", "mark the work as done last"),
        ({"pay": swallowing}, "outage", "let the error out"),
        ({"pay": giving_up}, "lost reply", "turns TimeoutError into GiveUp"),
        ({"retry": Retry(on=ConnectionError)}, "outage", "Add TimeoutError to `Retry(on=...)`"),
        ({"retry": Retry(attempts=2)}, "outage", "gave up after 2 attempts"),
        ({"pay": marking_last, "undo": refund_if_marked}, "crash + cancel", "ask the service"),
    ],
)
async def test_the_advice_fits_the_mistake(wrong, fault, advice):
    message = await failure_of(*ordering(**wrong), only=f"{fault} at order/1 pay > Bank.charge 1")
    assert "Bank.charge() in step 'pay'" in message
    assert re.search(r"The call is at test_advice_at_calls.py:\d+: shop.bank.charge\(", message)
    assert advice in message
    assert ("Pass an idempotency key" in message) == (wrong == {"pay": without_key})
    assert "@" not in message


@pytest.mark.slow
async def test_the_program_that_follows_all_that_advice_passes():
    retry = Retry(first=RETRY.first, on=(ConnectionError, TimeoutError))
    await simulate(*ordering(marking_last, retry=retry))


async def test_a_step_that_ran_twice_is_offered_no_transaction():
    message = await failure_of(*ordering(without_key), only="crash at order/1 pay")
    assert "ran twice" in message
    assert "@" not in message


@pytest.mark.parametrize(
    ("fake", "call", "name"),
    [
        (mock.create_autospec(Bank, instance=True), lambda one: one.charge(), "Bank.charge()"),
        (mock.create_autospec(Bank), lambda one: one().charge(), "Bank.charge()"),
        (mock.create_autospec(charge), lambda one: one(), "charge()"),
        (mock.Mock(name="stripe"), lambda one: one.v1.pay(), "stripe.v1.pay()"),
        (mock.MagicMock(), lambda one: one.charge(), "charge()"),
        (Bank().charge, lambda one: one(), "Bank.charge()"),
        (mock.MagicMock(), lambda one: one(), "the service at test_advice_at_calls.py:"),
        (lambda: None, lambda one: one(), "the service at test_advice_at_calls.py:"),
    ],
)
async def test_a_call_has_the_name_that_its_author_knows(fake, call, name):
    def pay() -> None:
        try:
            call(shop.bank)
        except TimeoutError:
            pytest.fail("struck")

    _, (order,) = ordering(pay)

    async def scenario(sim):
        shop.bank = sim.service(fake, raises=TimeoutError)
        await judged(order)(sim)

    message = await failure_of(scenario, [order], skip=FAULTS - {"lost reply"})
    assert message.startswith(f"The scenario fails if {name}")


def booking_with(error, *caught):
    def send() -> None:
        raise error("no mail today")

    @workflow
    async def booking(run) -> None:
        with suppress(*caught):
            await run.step("mail", send, retry=Retry(attempts=3))

    return judged(booking, lambda sim, ended: ended == Finished(None)), [booking]


@pytest.mark.slow
async def test_a_step_that_gave_up_is_not_blamed_on_the_clock():
    message = await failure_of(*booking_with(ConnectionError))
    assert "'mail' gave up with ConnectionError. Catch `StepFailed`" in message
    assert "datetime.now()" not in message
    await simulate(*booking_with(ConnectionError, StepFailed), skip=["cancel"])


async def test_a_bug_is_advised_no_retries():
    message = await failure_of(*booking_with(TypeError))
    assert "'mail' ends with TypeError at test_advice_at_calls.py:" in message
    assert not re.search("Catch|forever|datetime", message)


@pytest.mark.slow
async def test_a_last_step_that_cannot_be_undone_is_advised_to_finish_its_saga():
    def checkout(finishes):
        @workflow
        async def order(run) -> None:
            async with Saga(run) as saga:
                saga.undo("refund", refund)
                await run.step("pay", charge, retry=Retry.forever())
                await (saga.finish if finishes else run.step)("ship", shop.ship, "parcel")

        async def scenario(sim):
            bank, parcels = Bank(), Bank()
            shop.bank = sim.service(bank, raises=TimeoutError)
            shop.ship = sim.service(parcels.charge, raises=TimeoutError)
            await judged(order, lambda sim, ended: len(bank.charges) == len(parcels.charges))(sim)

        return scenario, [order]

    advice = await failure_of(*checkout(finishes=False))
    assert "with `saga.finish`. Keep the steps that must follow it inside the block" in advice
    await simulate(*checkout(finishes=True))


def enqueuing(pay):
    """Returns the arguments of `simulate` for a job that has charged exactly if it finishes."""
    job = BlockingClient("memory://").job(name="pay", retry=RETRY)(pay)

    async def scenario(sim):
        bank = Bank()
        shop.bank, shop.polls = sim.service(bank, raises=TimeoutError), 0
        is_done = await sim.run(until=(await job.adelay()).id) == Finished(None)
        assert is_done or sim.cancelled
        assert len(bank.charges) == is_done

    return scenario, [job]


async def test_a_charge_of_a_cancelled_job_needs_a_saga():
    skip = {"crash", "outage"}
    with pytest.raises(AssertionError, match="make the job a workflow, with a `Saga`"):
        await simulate(*enqueuing(charge), skip=skip)
    await simulate(*ordering(charge), skip=skip)


@pytest.mark.slow
async def test_give_up_after_has_to_outlast_an_outage():
    def polling(give_up_after):
        def pay() -> None:
            shop.polls += 1
            if shop.polls < 3:
                raise Snooze(HOUR / 60, give_up_after)
            charge()

        return enqueuing(pay)

    skip = FAULTS - {"outage"}
    with pytest.raises(AssertionError, match="Raise it to an hour"):
        await simulate(*polling(HOUR / 12), skip=skip)
    await simulate(*polling(HOUR), skip=skip)
