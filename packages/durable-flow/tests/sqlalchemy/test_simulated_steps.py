"""Steps that use SQLAlchemy under `simulate`, with the pools and fixtures of real test suites."""

from contextlib import AsyncExitStack
from datetime import timedelta
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

from durable_conformance.testing import simulate
from durable_flow import Finished, Retry, workflow
from durable_flow.sqlalchemy import transactional
from orm_worker import Base, Row

RETRY = Retry(attempts=5, first=timedelta(minutes=10))
ONLY_CRASHES = ["lost reply", "outage", "cancel"]
COUNT = sa.select(sa.func.count(Row.id))
POOLS = {"null": {"poolclass": sa.NullPool}, "ping": {"pool_pre_ping": True}}

bank = SimpleNamespace()


def order_with(function):
    @workflow
    async def order(run) -> None:
        await run.step("pay", function, retry=RETRY)

    return order


@pytest.mark.parametrize(
    ("driver", "setup"),
    [
        ("aiosqlite", "cold"),
        pytest.param("asyncpg", "cold", marks=pytest.mark.slow),
        pytest.param("psycopg", "null", marks=pytest.mark.slow),
        pytest.param("asyncpg", "ping", marks=pytest.mark.slow),
        pytest.param("psycopg", "savepoint", marks=pytest.mark.slow),
    ],
)
async def test_an_async_step_writes_once_however_it_gets_its_connection(driver, setup, url_for):
    engine = create_async_engine(url_for(driver), **POOLS.get(setup, {}))
    sessions = async_sessionmaker(engine)
    charges = set()

    @transactional(sessions)
    async def pay(session) -> None:
        await session.execute(sa.insert(Row))
        bank.charge(500)

    order = order_with(pay)

    async def scenario(sim):
        charged = []
        bank.charge = sim.service(charged.append, raises=TimeoutError)
        async with sessions.begin() as session:
            await session.execute(sa.delete(Row).where(Row.id != -1))
        if setup == "cold":
            await engine.dispose()
        await order.start(sim.store, 1)
        is_paid = await sim.run(until=order.id(1)) == Finished(None)
        assert is_paid or sim.cancelled
        async with sessions() as session:
            assert await session.scalar(COUNT) == 1 + is_paid
        charges.add(len(charged))

    async with AsyncExitStack() as stack:
        stack.push_async_callback(engine.dispose)
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)
        if setup == "savepoint":
            connection = await stack.enter_async_context(engine.connect())
            await connection.begin()
            sessions.configure(bind=connection, join_transaction_mode="create_savepoint")
        async with sessions.begin() as session:
            session.add(Row(id=-1))  # of a fixture
        await simulate(scenario, [order])
    assert charges == {1, 2}


@pytest.fixture
def sessions(url_for):
    engine = sa.create_engine(url_for("pysqlite"), connect_args={"timeout": 0})
    Base.metadata.create_all(engine)
    yield sessionmaker(engine)
    engine.dispose()


async def check(pay, sessions, *, rule=lambda charged: True, is_wrapped=True, skip=ONLY_CRASHES):
    order = order_with(pay)

    async def scenario(sim):
        charged = []
        bank.charge = charged.append
        if is_wrapped:
            bank.charge = sim.service(bank.charge, raises=TimeoutError)
        with sessions.begin() as session:
            session.execute(sa.delete(Row))
        await order.start(sim.store, 1)
        assert await sim.run(until=order.id(1)) == Finished(None)
        assert rule(charged)

    await simulate(scenario, [order], skip=skip)


def paying_in_transaction(sessions):
    @transactional(sessions)
    def pay(session) -> None:
        session.add(Row(id=1))
        bank.charge(500)

    return pay


async def test_a_transaction_hides_no_double_charge(sessions):
    with pytest.raises(AssertionError, match="no rollback takes back a call") as raised:
        await check(paying_in_transaction(sessions), sessions, rule=[500].__eq__)
    assert "@transactional" not in str(raised.value)


async def test_twin_a_bare_fake_in_a_transaction_is_called_once(sessions):
    pay = paying_in_transaction(sessions)
    await check(pay, sessions, rule=[500].__eq__, is_wrapped=False, skip=[])


async def test_a_repeated_row_is_advised_a_step_of_its_own(sessions):
    def insert(session) -> None:
        session.add(Row(id=1))

    def pay() -> None:
        with sessions.begin() as session:
            insert(session)

    with pytest.raises(AssertionError, match="a step of its own that calls no service"):
        await check(pay, sessions, is_wrapped=False)
    await check(transactional(sessions)(insert), sessions, is_wrapped=False, skip=[])


async def test_a_transaction_that_a_crash_leaves_open_is_named(sessions):
    opened = []

    def write_and_charge(session):
        session.execute(sa.delete(Row))
        bank.charge(500)

    def without_block() -> None:
        opened.append(session := sessions())
        write_and_charge(session)
        session.commit()

    def with_block() -> None:
        opened.append(session := sessions())
        with session.begin():
            write_and_charge(session)

    await check(with_block, sessions)
    with pytest.raises(AssertionError, match=r"use `with session\.begin") as raised:
        await check(without_block, sessions)
    assert "idempotency" not in str(raised.value)
    for session in opened:
        session.close()


@pytest.mark.parametrize(("event", "calls"), [("before_commit", {1, 2}), ("after_commit", {0, 1})])
async def test_a_crash_in_a_listener_leaves_one_row(sessions, event, calls):
    found = set()

    @transactional(sessions)
    def pay(session) -> None:
        sa.event.listen(session, event, lambda _: bank.charge(500))
        session.add(Row())

    def has_one_row(charged):
        found.add(len(charged))
        with sessions() as session:
            return session.scalar(COUNT) == 1

    await check(pay, sessions, rule=has_one_row)
    assert found == calls
