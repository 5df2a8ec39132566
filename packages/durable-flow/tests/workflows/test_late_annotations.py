"""Annotations without quotes that name a later class, or one under `if TYPE_CHECKING`.

This module must not have `from __future__ import annotations`.
"""

import contextlib
import functools
import importlib
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, Annotated, NamedTuple, NotRequired, Protocol, TypedDict
from unittest import mock

import pytest
import sqlalchemy.orm
from pydantic import BaseModel

import durable_core
import durable_flow.runtime
from durable_conformance.testing import MemoryDurable, crash_everywhere
from durable_core import Finished, StepFailed
from durable_core.contract import offers
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.limit import Limit
from durable_flow.runtime import Run, Worker, in_thread
from durable_flow.runtime.execution import step_context
from durable_flow.sqlalchemy import transactional

if TYPE_CHECKING:
    import decimal
    from decimal import Decimal

    from not_installed import Missing
    from sqlalchemy.orm import Session

    from durable_flow.blocking import BlockingRun

unused = BlockingClient("sqlite:///never-opened.db")


def price(cents):
    from decimal import Decimal

    return Decimal(cents) / 100


def passing_on(function):
    @functools.wraps(function)
    def wrapper(*args: Missing, **kwargs: Missing):
        return function(*args, **kwargs)

    return wrapper


async def charge(cart: Cart, log: Missing = None) -> Receipt:
    return Receipt(price(cart.cents), [Line(price(1))], {"tax": price(19)})


def total(cart: Cart) -> decimal.Decimal | None:
    return price(cart.cents)


class Teller:
    async def __call__(self, cart: Cart, log: Missing = None) -> Annotated[Receipt, "paid"]:
        return await charge(cart)


@workflow
async def order(run: Run, cart: Cart) -> Receipt:
    return await run.step("charge", charge, cart)


@workflow
def blocking_order(run: BlockingRun, cart: Cart | None = None) -> Receipt:
    return run.step("charge", charge, cart)


@workflow
@passing_on
async def decorated_order(run: Run, cart: Cart) -> Receipt:
    return await run.step("charge", passing_on(charge), cart)


@workflow
async def partial_order(run: Missing, cart: Cart) -> Receipt:
    assert await run.step("total", in_thread(total), cart) == price(950)
    return await run.step("charge", functools.partial(Teller(), cart))


@workflow
async def without_a_run(cart: Cart) -> None: ...


def by_day(cart: Cart) -> Limit:
    return Limit(f"day {cart.day}", at_once=1)


@unused.job(limit=by_day)
@passing_on
def bill(cart: Cart, tip: Decimal | None = None, log: Missing = None) -> Decimal:
    return price(cart.cents) + tip


@unused.job
def without_a_result_type(cart: Cart):
    return cart.day.year


@dataclass
class Receipt:
    amount: Decimal
    lines: list[Line]
    extras: Extras
    next: Receipt | None = None


class Line(NamedTuple):
    amount: Decimal


class Extras(TypedDict):
    tax: Decimal
    tip: NotRequired[Decimal]


class Cart(BaseModel):
    cents: int
    day: date


CART = Cart(cents=950, day=date(2030, 1, 2))
RECEIPT = Receipt(price(950), [Line(price(1))], {"tax": price(19)})


@pytest.mark.parametrize("function", [order, blocking_order, decorated_order, partial_order])
async def test_a_workflow_and_its_steps_keep_their_types(function):
    assert (await crash_everywhere(function, value=CART)).value == RECEIPT


OTHER_MODULE = """
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from datetime import date as Day

type Days = list[Day]

class Dated(TypedDict):
    day: Day
"""


async def test_an_alias_and_an_inherited_field_have_the_imports_of_their_module(
    tmp_path, monkeypatch
):
    (tmp_path / "late_dates.py").write_text(OTHER_MODULE)
    monkeypatch.syspath_prepend(tmp_path)
    dates = importlib.import_module("late_dates")

    class Booking(dates.Dated):
        others: dates.Days

    def book() -> Booking:
        return {"day": CART.day, "others": [CART.day]}

    async def booking(run: Run) -> bool:
        return await run.step("book", book) == book()

    assert (await crash_everywhere(booking)).value is True


async def test_an_input_in_the_place_of_the_run_is_refused():
    with pytest.raises(Misconfigured, match="gets the run first, and takes `cart: Cart`"):
        await without_a_run.start(MemoryDurable(), 1)


async def test_a_wait_checks_its_answer():
    async def approve(run: Run) -> Receipt:
        return await run.awaiting("receipt", Receipt)

    store = MemoryDurable()
    await durable_flow.runtime.start(store, "approve/1")
    await Worker(store).settle({"approve": approve})
    with pytest.raises(durable_core.errors.DurableError, match="decimal"):
        await durable_flow.runtime.signal(store, "approve/1", "receipt", {"amount": "much"})
    await durable_flow.runtime.signal(store, "approve/1", "receipt", RECEIPT)
    await Worker(store).settle({"approve": approve})
    assert await durable_flow.runtime.result(store, "approve/1", Receipt) == Finished(RECEIPT)


def test_a_job_keeps_its_types(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/jobs.db") as client:
        jobs = [client.job(bill.func, limit=by_day), client.job(without_a_result_type.func)]
        handles = [jobs[0].delay(CART, price(50)), jobs[1].delay(CART)]
        client.call(lambda store: Worker(store).settle(jobs))
        assert [one.result() for one in handles] == [Finished(price(1000)), Finished(2030)]


@pytest.mark.parametrize("options", [{"autospec": True}, {"spec": True}, {}])
async def test_a_step_can_be_mocked(options):
    with mock.patch.dict(globals()), mock.patch.object(Teller, "__call__", **options) as fake:
        fake.return_value = RECEIPT
        globals()["charge"] = functools.partial(fake, None)
        assert (await crash_everywhere(order, value=CART)).value == RECEIPT


async def test_a_step_context_is_entered():
    entered = []

    @contextlib.contextmanager
    def context(log: Missing = None) -> Missing:
        entered.append(True)
        yield

    store = MemoryDurable()
    await order.start(store, 1, CART)
    with step_context(context):
        await Worker(store).settle(order)
    assert entered == [True]


async def test_a_transactional_step_is_recorded(tmp_path):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/app.db")

    @transactional(sqlalchemy.orm.sessionmaker(engine))
    def book(session: Session, cart: Cart) -> Decimal:
        return price(cart.cents)

    @workflow
    async def booking(run: Run, cart: Cart) -> Decimal:
        return await run.step("book", book, cart)

    async with durable_core.open(f"sqlite:///{tmp_path}/app.db") as store:
        await booking.start(store, 1, CART)
        await Worker(store).settle(booking)
        assert await booking.result(store, 1) == Finished(price(950))
    engine.dispose()


def test_transactional_without_its_sessions_is_refused():
    def book(session: Session) -> None: ...

    with pytest.raises(Misconfigured):
        transactional(book)


def test_an_error_of_the_library_can_be_extended():
    class Declined(StepFailed):
        card: Missing = None

    assert "card" in Declined.__dataclass_fields__


def test_a_protocol_of_the_application_can_be_offered():
    class Priced(Protocol):
        cents: Missing

    class Shelf:
        cents = 1

    assert offers(Shelf(), Priced)
    assert not offers(MemoryDurable(), Priced)
