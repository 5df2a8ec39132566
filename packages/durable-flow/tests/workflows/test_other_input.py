"""A key names one piece of work, and a redelivery is no error."""

import pickle
import sqlite3
import traceback
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from hiding_codecs import Reversing
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_flow import Again, BlockingClient, Finished, OtherInput, Run, Worker, eager, workflow

NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)
TWICE = datetime(2030, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))  # as the clocks go back


@dataclass
class Event:
    cents: int
    attempt: int = field(default=1, compare=False)
    payload: dict = field(default_factory=dict)


@dataclass(eq=False)
class Line:
    cents: int


@dataclass
class Stamped:
    cents: int
    id: UUID = field(default_factory=uuid4)


class User(pydantic.BaseModel, extra="allow"):
    name: str


@pytest.fixture
def store():
    return MemoryDurable()


@pytest.fixture
def file(tmp_path):
    return tmp_path / "shop.db"


@pytest.fixture
def client(file):
    with BlockingClient(f"sqlite:///{file}") as client:
        client.connect()
        yield client


def taking(declared):
    @workflow(name="take")
    async def take(run: Run, value: declared) -> None: ...

    return take


take = taking(int)


@workflow
async def counter(run: Run, count: int) -> Again[int]:
    await run.awaiting("tick", bool)
    return Again(count + 1)


@pytest.mark.parametrize(
    ("declared", "first", "second", "part"),
    [
        (str, "a", "b", "the input"),
        (object, 1, "1", "the input"),
        (dict | None, {}, None, "the input"),
        (Event, Event(1), Event(2), "the input.cents"),
        (Event, {"cents": 1}, {"cents": 2}, "the input.cents"),
        (list[Line], [Line(1)], [Line(2)], "the input[0].cents"),
        (list[dict], [{}], [{}, {}], "the input"),
        (set[int], {1}, {2}, "the input"),
        (User, User(name="a"), User(name="b"), "the input.name"),
        (Stamped, {"cents": 1}, {"cents": 2}, "the input.cents"),
        (Stamped, Stamped(1), Stamped(1), "the input.id"),
        (Decimal, Decimal("NaN"), Decimal(1), "the input"),
        (datetime, TWICE, TWICE.replace(fold=1), "the input"),
    ],
)
async def test_another_input_is_refused_and_the_first_stays(store, declared, first, second, part):
    """RUN-TYPED-OTHER-INPUT"""
    typed = taking(declared)
    kept = await typed.start(store, 1, first)
    with pytest.raises(OtherInput) as refused:
        await typed.start(store, 1, second)
    assert (refused.value.workflow, refused.value.part) == ("take/1", part)
    assert await typed.start(store, 1, first) == kept


@pytest.mark.parametrize(
    ("declared", "first", "second"),
    [
        (dict, {"attempt": 1}, {"attempt": 2}),
        (object, [{"attempt": 1}], [{"attempt": 2}]),
        (Event, Event(1), Event(1, attempt=2, payload={"sent": 2})),
        (Line, {"cents": 1}, {"cents": 1, "attempt": 2}),
        (User, User(name="a", attempt=1), User(name="a", attempt=2)),
        (Decimal, Decimal("1.5"), Decimal("1.50")),
        (datetime, NOON, NOON.astimezone(timezone(timedelta(hours=1)))),
        (datetime, TWICE, TWICE.astimezone(UTC)),
        (Stamped, {"cents": 1, "attempt": 1}, {"cents": 1, "attempt": 2}),
        (Stamped, Stamped(1), {"cents": 1}),
        (tuple[Decimal, dict], (Decimal("NaN"), {}), (Decimal("NaN"), {"attempt": 2})),
    ],
)
async def test_twin_a_redelivery_is_no_error(store, declared, first, second):
    """RUN-TYPED-OTHER-INPUT"""
    typed = taking(declared)
    kept = await typed.start(store, 1, first)
    assert (await typed.start(store, 1, second)).value == kept.value


@pytest.mark.parametrize("earlier", [{"cents": 1}, "of a type that is gone"])
async def test_twin_a_repeat_after_a_deploy_has_changed_the_type(store, earlier):
    """RUN-TYPED-OTHER-INPUT"""
    await durable_flow.runtime.start(store, "take/1", earlier)
    assert (await taking(Event).start(store, 1, Event(1))).value == earlier


async def test_twin_a_repeat_after_a_deploy_has_added_a_default_factory(store):
    """RUN-TYPED-OTHER-INPUT"""
    await taking(Line).start(store, 1, Line(1))
    assert (await taking(Stamped).start(store, 1, Stamped(1))).value == {"cents": 1}


def test_twin_a_loop_is_started_at_every_boot(client, file):
    """RUN-TYPED-OTHER-INPUT"""
    client.start(counter, 1, 0)
    client.signal(counter, 1, "tick", True)
    client.call(lambda store: Worker(store).settle([counter]))
    assert client.start(counter, 1, 0).value == 1
    with closing(sqlite3.connect(file)) as connection, connection:
        connection.execute("BEGIN IMMEDIATE")
        assert client.joined(connection).start(counter, 1, 0).value == 1


async def test_start_many_makes_all_other_starts_and_lists_the_refused(store):
    """RUN-TYPED-OTHER-INPUT"""
    await take.start_many(store, {1: 1, 2: 2, 3: 3})
    with pytest.raises(OtherInput, match=r"'take/1'.*1 more") as refused:
        await take.start_many(store, {1: 0, 2: 2, 3: 0, 4: 4})
    assert refused.value.workflows == ("take/1", "take/3")
    assert await take.status(store, 4) is not None


async def test_the_error_holds_no_value(caplog):
    """RUN-TYPED-OTHER-INPUT"""
    store, typed = MemoryDurable(codec=Reversing()), taking(User)
    first, second = User(name="secret 1"), User(name="secret 2")
    await typed.start(store, 1, first)
    with pytest.raises(OtherInput) as refused:
        await typed.start(store, 1, second)
    pickled = pickle.dumps(refused.value)
    assert str(pickle.loads(pickled)) == str(refused.value)
    assert "secret" not in f"{pickled} {traceback.format_exception(refused.value)} {caplog.text}"


def test_delay_compares_the_arguments_with_their_defaults(either):
    """RUN-TYPED-OTHER-INPUT"""

    @either.declare
    def mail(user: int, event: dict, language: str = "en", **headers: str) -> None: ...

    keyed = mail.options(key=1)
    keyed.delay(7, {"attempt": 1}, a="1", b="2")
    keyed.delay(7, {"attempt": 2}, language="en", b="2", a="1")
    with pytest.raises(OtherInput, match="the argument 'language' differs"):
        keyed.delay(7, {}, "de", a="1", b="2")
    with pytest.raises(OtherInput, match="the argument 'headers'"):
        keyed.delay(7, {}, a="1")


def test_a_job_that_is_started_as_a_workflow_is_compared_too(bench):
    """RUN-TYPED-OTHER-INPUT"""

    @bench.declare
    def mail(user: int) -> None: ...

    def start_twice():
        bench.start(mail, 1, {"user": 7})
        with pytest.raises(OtherInput, match="the argument 'user'"):
            bench.start_many(mail, {1: {"user": 8}, 2: {"user": 9}})

    start_twice()
    with eager(run=[]) as calls:
        start_twice()
    assert [call.arguments for call in calls] == [{"user": 7}, {"user": 9}]


async def test_what_is_refused_is_not_logged_as_well(store, caplog):
    """RUN-TYPED-OTHER-INPUT"""
    take = taking(Event)
    await take.start_many(store, {1: Event(1), 2: Event(2)})
    with pytest.raises(OtherInput):
        await take.start(store, 1, Event(9))
    with pytest.raises(OtherInput):
        await take.start_many(store, {1: Event(9), 2: Event(2, attempt=2)})
    assert [line.split()[0] for line in caplog.messages] == ["take/2"]


def test_a_refused_job_is_not_logged_as_well(either, caplog):
    """RUN-TYPED-OTHER-INPUT"""

    @either.declare
    def book(event: Event) -> None: ...

    book.options(key=1).delay(Event(1))
    with pytest.raises(OtherInput):
        book.options(key=1).delay(Event(9))
    assert "another input" not in caplog.text
    book.options(key=1).delay(Event(1, attempt=2))
    assert caplog.text.count("another input") == 1


def test_in_a_job_it_is_only_logged(either, caplog):
    """RUN-TYPED-OTHER-INPUT-RUNNING"""

    @either.declare
    def inner(number: int) -> None: ...

    @either.declare
    def outer() -> str:
        inner.options(key=1).delay(2)
        return "went on"

    inner.options(key=1).delay(1)
    handle = outer.delay()
    either.settle(outer, inner)
    assert handle.result() == Finished("went on")
    assert "inner/1 was started before with another input" in caplog.text


async def test_in_a_step_or_a_workflow_it_is_only_logged(store, caplog):
    """RUN-TYPED-OTHER-INPUT-RUNNING"""

    async def start_again() -> bool:
        return (await take.start(store, 1, 2)).first

    @workflow
    async def outer(run: Run) -> list[bool]:
        return [await run.step("start", start_again), await start_again()]

    await take.start(store, 1, 1)
    await outer.start(store, 1)
    await Worker(store).settle([outer, take])
    assert await outer.result(store, 1) == Finished([False, False])
    assert "take/1 was started before with another input" in caplog.text


def test_a_session_stays_usable(client, file):
    client.start(take, 1, 1)
    engine = create_engine(f"sqlite:///{file}")
    with Session(engine) as session, session.begin():
        session.execute(text("BEGIN IMMEDIATE"))
        with pytest.raises(OtherInput):
            client.joined(session).start_many(take, {1: 0, 2: 2})
        client.joined(session).start(take, 3, 3)
    engine.dispose()
    assert {one.workflow for one in client.workflows()} == {"take/1", "take/2", "take/3"}


def test_eager_mode_sees_the_earlier_calls_of_a_session(client):
    """RUN-TYPED-OTHER-INPUT"""

    @client.job(name="mail")
    def mail(user: int) -> None: ...

    with eager(run=[]) as calls, Session() as session:
        keyed = mail.options(key=1, connection=session)
        keyed.delay(5)
        session.rollback()
        with session.begin_nested() as savepoint:
            keyed.delay(6)
            savepoint.rollback()
        keyed.delay(7)
        keyed.delay(7)
        with pytest.raises(OtherInput):
            keyed.delay(8)
        session.commit()
    assert [call.arguments for call in calls] == [{"user": 7}]


async def test_adelay_raises_in_an_async_session_which_stays_usable(file):
    client = BlockingClient(f"sqlite:///{file}")

    @client.job(name="mail")
    def mail(user: int) -> None: ...

    await mail.options(key=1).adelay(7)
    engine = create_async_engine(f"sqlite+aiosqlite:///{file}")
    async with AsyncSession(engine) as session, session.begin():
        await session.execute(text("BEGIN IMMEDIATE"))
        with pytest.raises(OtherInput):
            await mail.options(key=1, connection=session).adelay(8)
        await mail.options(key=2, connection=session).adelay(8)
    await engine.dispose()
    client.close()
    async with durable_core.open(f"sqlite:///{file}") as store:
        assert await durable_flow.runtime.status(store, "mail/2") is not None


async def test_the_input_of_a_first_run_that_a_message_has_started_is_compared(store):
    """RUN-TYPED-OTHER-INPUT"""
    await take.send(store, 1, "message", start=500)
    with pytest.raises(OtherInput):
        await take.start(store, 1, 900)
