"""During `simulate` the application's clients use its store, and nothing reaches a real one."""

import asyncio
import sqlite3
from contextlib import closing, suppress

import pytest
from combining import in_turn
from ledgers import HOUR, failure_of, judged, ledger, write_once
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

import durable_core
from durable_conformance.testing import simulate
from durable_core.errors import Misconfigured
from durable_flow import (
    BlockingClient,
    Finished,
    NoReply,
    Retry,
    joined,
    serve,
    workflow,
)
from durable_flow.schedule import schedule
from durable_flow.sqlalchemy import transactional
from durable_flow.testing._simulation import api


@workflow
async def order(run) -> None:
    await run.step("charge", write_once, run.workflow)


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path / 'real.db'}"


@pytest.fixture
def client(url):
    with BlockingClient(url) as client:
        client.connect()
        yield client
        assert not client.workflows()


@pytest.fixture
def mail(client):
    @client.job(name="mail", retry=Retry(), queue="mail")
    def mail(to: str) -> None:
        ledger.append(to)

    return mail


async def test_a_job_that_a_step_enqueues_runs_in_the_simulation(mail):
    def enqueue() -> None:
        mail.delay("ada")

    @workflow
    async def signup(run) -> None:
        await run.step("enqueue", enqueue)

    async def scenario(sim):
        ledger.clear()
        await signup.start(sim.store, 1)
        await sim.run(until=HOUR)
        assert ledger == ["ada"]

    message = await failure_of(scenario, [signup, mail], skip="outage")
    assert "only='crash at signup/1 enqueue'" in message
    assert "'crash at call 1 of mail'" in message


async def test_a_thread_without_context_uses_the_simulation(client, mail):
    async def scenario(sim):
        await asyncio.get_running_loop().run_in_executor(None, client.start, order, 1)
        handle = await mail.adelay("ada")
        assert await sim.run(until=handle.id) == await asyncio.to_thread(handle.result)
        assert await sim.run(until=order.id(1)) == Finished(None) or sim.cancelled

    await simulate(scenario, [order, mail], skip="outage")


@pytest.mark.parametrize("opening", [durable_core.open, lambda url: serve(url, order)])
async def test_a_url_opens_the_store_of_the_simulation(opening, url, tmp_path):
    async def scenario(sim):
        async with opening(url) as store:
            await order.start(store, 1)
            assert await sim.run(until=order.id(1)) == Finished(None) or sim.cancelled

    await simulate(scenario, [order], skip="outage")
    assert not list(tmp_path.iterdir())


async def test_a_store_that_is_kept_for_a_later_run_is_refused(url):
    kept = []

    async def scenario(sim):
        kept.append(await durable_core.open(url).__aenter__())
        await order.start(kept[0], 1)

    with pytest.raises(Misconfigured, match="not the store of this run"):
        await simulate(scenario, [order])
    with pytest.raises(Misconfigured, match="that has ended"):
        await order.start(kept[0], 1)


@in_turn(
    pytest.mark.parametrize("server", ["url", "postgres_database", "shared_redis"]),
    pytest.mark.parametrize("join", [lambda store: store, lambda store: joined(store, None)]),
)
async def test_an_open_store_is_refused_even_if_the_step_catches_that(server, join, request):
    address = request.getfixturevalue(server)
    async with durable_core.open(getattr(address, "url", address)) as real:

        async def notify() -> None:
            with suppress(Exception):
                await order.start(join(real), "leaked")

        @workflow
        async def leaky(run) -> None:
            await run.step("notify", notify)

        with pytest.raises(Misconfigured, match=r"give the application sim\.store"):
            await simulate(judged(leaky), [leaky])
        assert await order.status(real, "leaked") is None


async def test_a_plain_connection_is_refused(client):
    def view():
        with closing(sqlite3.connect(":memory:")) as connection:
            client.joined(connection).start(order, 1)

    with pytest.raises(Misconfigured, match="cannot follow the transaction of a Connection"):
        await simulate(lambda sim: asyncio.to_thread(view), [order])


@pytest.mark.parametrize(
    ("form", "skipped"),
    [("directly", []), ("in a task", ["crash", "outage"]), ("blocking", ["outage"])],
)
async def test_ask_gets_its_reply(form, skipped, client):
    @workflow
    async def doubler(run) -> None:
        (entry,) = await run.receive("number", int, after=None)
        await run.step("note", write_once, "asked")
        await run.reply(entry, entry.value * 2)

    async def ask(sim):
        if form == "blocking":
            return await asyncio.to_thread(client.ask, doubler, 1, 21, timeout=HOUR)
        asking = doubler.ask(sim.store, 1, 21, timeout=HOUR)
        if form == "in a task":
            asking = asyncio.create_task(asking)
            await sim.run(until=doubler.id(1))
        return await asking

    async def scenario(sim):
        await doubler.start(sim.store, 1)
        try:
            assert await ask(sim) == 42
        except NoReply:
            assert sim.cancelled

    await simulate(scenario, [doubler], skip=["lost reply", *skipped])


async def test_a_session_starts_only_what_it_commits(url, mail):
    engine = create_async_engine(url.replace("sqlite", "sqlite+aiosqlite", 1))

    async def scenario(sim):
        ledger.clear()
        async with AsyncSession(engine) as session:
            await order.start(joined(sim.store, session), "rolled back")
            await session.rollback()
            async with session.begin_nested():
                await order.start(joined(sim.store, session), "kept")
            async with session.begin_nested() as savepoint:
                await order.start(joined(sim.store, session), "in a savepoint")
                await savepoint.rollback()
            await order.signal(joined(sim.store, session), "kept", "known", True)
            await mail.options(connection=session).adelay("ada")
            assert not await sim.store.workflows()
            await session.commit()
        await sim.run(until=HOUR)
        assert set(ledger) == {"order/kept", "ada"}

    await simulate(scenario, [order, mail], skip="outage")
    await engine.dispose()


@pytest.mark.slow
async def test_an_orm_step_and_its_job_happen_once_also_beside_a_crash(url, mail):
    engine = create_engine(url)

    @transactional(sessionmaker(engine))
    def take(session: Session) -> None:
        session.execute(text("INSERT INTO taken VALUES (1)"))
        mail.options(connection=session).delay("ada")

    @workflow
    async def seat(run) -> None:
        await asyncio.gather(
            run.step("take", take), run.step("beside", asyncio.sleep, 0.001, returns=object)
        )

    async def scenario(sim):
        with engine.begin() as connection:
            connection.execute(text("CREATE TABLE IF NOT EXISTS taken (seat)"))
            connection.execute(text("DELETE FROM taken"))
        await seat.start(sim.store, 1)
        await sim.run(until=HOUR)
        with engine.begin() as connection:
            taken = connection.scalar(text("SELECT count(*) FROM taken"))
        assert taken == 1 or (sim.cancelled and taken == 0)
        assert len(await sim.store.workflows(prefix="mail/")) == taken

    await simulate(scenario, [seat, mail])
    engine.dispose()


async def test_a_task_that_outlives_the_simulation_is_refused(mail):
    has_ended = asyncio.Event()
    tasks = []

    async def enqueue_later():
        await has_ended.wait()
        await mail.adelay("ada")

    async def scenario(sim):
        tasks.append(asyncio.create_task(enqueue_later()))
        await judged(order)(sim)

    await simulate(scenario, [order], skip="outage")
    has_ended.set()
    for task in tasks:
        with pytest.raises(Misconfigured, match="that has ended"):
            await task


@pytest.mark.parametrize(
    "call",
    [
        lambda store: order.start(store, 1),
        lambda store: order.start_next(store, 1),
        lambda store: order.fork(store, 1, 2, before="charge"),
        lambda store: schedule(store, order, every=HOUR),
    ],
)
async def test_an_older_task_is_kept_from_its_store(url, call, monkeypatch):
    monkeypatch.setattr(api, "_CHECK_EVERY", 0.01)
    is_asked = asyncio.Event()

    async def dispatch(store):
        await is_asked.wait()
        await call(store)

    async with durable_core.open(url) as real:
        dispatcher = asyncio.create_task(dispatch(real))

        async def scenario(sim):
            is_asked.set()
            await asyncio.Event().wait()  # as for an answer of the dispatcher

        with pytest.raises(Misconfigured, match="not the store of this run"):
            await simulate(scenario, [order])
        assert dispatcher.exception()
        assert not await real.workflows()
