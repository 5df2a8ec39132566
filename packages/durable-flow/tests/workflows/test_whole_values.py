"""A value of which its declared type would drop a part is refused, and never in a replay."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Generic, NamedTuple, TypedDict, TypeVar
from uuid import uuid4

import msgspec
import pydantic
import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_core import keys
from durable_flow import (
    Again,
    BlockingClient,
    FakeRequest,
    Finished,
    NotEncodable,
    Run,
    Worker,
    eager,
    entity,
    workflow,
)
from durable_flow.schedule import schedule

T = TypeVar("T")
LOSS = "is of type Card, and would come back as Payment, without 'number': declare the subclass"


@dataclass(frozen=True)
class Payment:
    cents: int


@dataclass(frozen=True)
class Card(Payment):
    number: str


@dataclass(frozen=True)
class Shown(Payment):
    text: str = field(init=False, default="")


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Parcel:
    box: Box[Payment]


class Row(TypedDict):
    paid: Payment


class Pair(NamedTuple):
    paid: Payment


class User(pydantic.BaseModel):
    name: str


class Admin(User):
    rights: str


class Checked(User):
    name: str = pydantic.Field(min_length=1)

    @pydantic.computed_field
    def initial(self) -> str:
        return self.name[0]


class OpenUser(User, extra="allow"):
    pass


class Users(pydantic.RootModel[list[User]]):
    pass


class Point(msgspec.Struct):
    x: int


class Pixel(Point):
    colour: str


class Door(Enum):
    OPEN = "open"


class Ticket(Enum):
    OPEN = "open"


CARD = Card(500, "4242-secret")
ADMIN = Admin(name="ada", rights="secret")


@pytest.fixture
def store():
    return MemoryDurable()


@pytest.fixture
def client(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/{uuid4()}.db") as client:
        yield client


def taking(declared):
    @workflow(name="take")
    async def take(run: Run, value: declared) -> str:
        return repr(value)

    return take


pay = taking(Payment)


@entity
async def till(run: Run, payments: list[Payment]) -> int:
    return len(payments)


@pytest.mark.parametrize(
    ("declared", "value", "place"),
    [
        (Payment, CARD, "the value is of type Card"),
        (Payment | None, CARD, "the value is of type Card"),
        (list[Payment], [Payment(1), CARD], "the value[1] is of type Card"),
        (dict[int, tuple[Payment, ...]], {7: (CARD,)}, "the value[7][0] is of type Card"),
        (frozenset[Payment], frozenset({Payment(500), CARD}), "] is of type Card"),
        (Row, {"paid": CARD}, "the value['paid'] is of type Card"),
        (Pair, Pair(CARD), "the value[0] is of type Card"),
        (Box[Payment], Box(CARD), "the value.content is of type Card"),
        (Box[Payment], {"content": CARD}, "the value.content is of type Card"),
        (Parcel, Parcel(Box(CARD)), "the value.box.content is of type Card"),
        (User, ADMIN, "without 'rights'"),
        (User, OpenUser(name="ada", rights="secret"), "without 'rights'"),
        (Users, [ADMIN], "the value[0] is of type Admin"),
        (Point, Pixel(1, "secret"), "without 'colour'"),
        (list[Door | Ticket], [Ticket.OPEN], "of type Ticket, and would come back as Door"),
    ],
)
async def test_a_start_names_the_part_that_would_be_lost(store, declared, value, place):
    """RUN-TYPED-WHOLE"""
    with pytest.raises(NotEncodable, match="take/1") as refused:
        await taking(declared).start(store, 1, value)
    assert place in str(refused.value)
    assert "secret" not in str(refused.value)
    assert not await store.checkpointer.load("take/1")


@pytest.mark.parametrize(
    ("declared", "value", "read"),
    [
        (Payment | Card, CARD, CARD),
        (frozenset[Payment | Card], frozenset({CARD}), frozenset({CARD})),
        (list[Payment], [Shown(5)], [Payment(5)]),
        (User, Checked(name="ada"), User(name="ada")),
        (OpenUser, ADMIN, OpenUser(name="ada", rights="secret")),
        (Payment, {"cents": 5, "attempt": 2}, Payment(5)),
        (dict, CARD, {"cents": 500, "number": "4242-secret"}),
        (Door, Ticket.OPEN, Door.OPEN),
    ],
)
async def test_twin_a_value_that_loses_no_field_is_started(store, declared, value, read):
    """RUN-TYPED-WHOLE"""
    take = taking(declared)
    await take.start(store, 1, value)
    await Worker(store).settle([take])
    assert await take.result(store, 1) == Finished(repr(read))


@pytest.mark.parametrize(
    "call",
    [
        lambda store: pay.start_many(store, {1: Payment(1), 2: CARD}),
        lambda store: pay.start_next(store, 1, CARD),
        lambda store: pay.send(store, 1, "hello", start=CARD),
        lambda store: pay.ask(store, 1, "hello", start=CARD),
        lambda store: schedule(store, pay, every=timedelta(hours=1), input=CARD),
        lambda store: till.send(store, 1, [CARD], once=1),
        lambda store: till.ask(store, 1, [CARD], once=1),
    ],
    ids=["start_many", "start_next", "send", "ask", "schedule", "entity.send", "entity.ask"],
)
async def test_each_call_of_a_client_refuses_before_it_writes(store, call):
    """RUN-TYPED-WHOLE"""
    with pytest.raises(NotEncodable, match=LOSS):
        await call(store)
    assert await durable_flow.runtime.workflows(store) == []


@pytest.mark.parametrize("arguments", [(pay, CARD), (till, 1, [CARD])])
def test_then_refuses(arguments):
    """RUN-TYPED-WHOLE"""
    with pytest.raises(NotEncodable, match=LOSS):
        FakeRequest().then(*arguments)


async def test_a_timer_with_such_a_message_fails_its_request(store):
    """RUN-TYPED-WHOLE"""

    @entity(timers=lambda state: [(datetime(2100, 1, 1, tzinfo=UTC), [CARD])])
    async def reminder(run: Run, payments: list[Payment], state: dict) -> None: ...

    await reminder.send(store, 1, [], once=1)
    await Worker(store).settle([reminder])
    assert LOSS in (await store.failure("reminder/1/1")).reason


def test_the_arguments_of_a_job_are_checked_however_it_is_started(client):
    """RUN-TYPED-WHOLE"""

    @client.job(name="book")
    def book(box: Box[Payment], **more: Payment) -> None: ...

    for arguments in {"box": Box(CARD)}, {"box": Box(Payment(1)), "tip": CARD}:
        with pytest.raises(NotEncodable, match=LOSS):
            client.start(book, 1, arguments)
    with pytest.raises(NotEncodable, match=LOSS):
        book.delay({"content": CARD})
    assert client.workflows() == []


def test_such_a_result_of_a_job_is_not_stored(client):
    """RUN-TYPED-WHOLE"""

    @client.job(name="find")
    def find() -> Payment:
        return CARD

    with eager(), pytest.raises(NotEncodable, match=LOSS):
        find.delay().result()


async def test_again_fails_the_attempt_and_keeps_the_iteration(store):
    """RUN-TYPED-WHOLE"""

    @workflow
    async def loop(run: Run, payment: Payment) -> Again[Payment] | None:
        return Again(CARD) if payment.cents == 1 else None

    await loop.start(store, 1, Payment(1))
    await Worker(store).settle([loop])
    assert LOSS in (await loop.failure(store, 1)).reason
    assert (await store.checkpointer.load("loop/1"))[keys.INPUT] == {"cents": 1}


CALLS = {
    "child": lambda run, payment: run.child("call", pay, 1, payment),
    "children": lambda run, payment: run.children("call", pay, [Payment(1), payment], at_once=1),
    "groups": lambda run, payment: run.children("call", pay, [Payment(1)] * 50 + [payment]),
    "ask": lambda run, payment: run.ask("call", till, 1, [payment]),
}


def parent_with(call, payment):
    @workflow
    async def parent(run: Run) -> str:
        try:
            await CALLS[call](run, payment)
            outcome = "called"
        except NotEncodable as refused:
            outcome = str(refused)
        except durable_core.Cancelled:
            await run.sleep("cleanup", timedelta(hours=1))
            raise
        await run.awaiting("go", bool)
        return outcome

    return parent


async def settle(store, parent):
    await Worker(store).settle([parent, pay, till])


@pytest.mark.parametrize("call", CALLS)
async def test_a_workflow_is_refused_in_each_pass_and_starts_nothing(store, call):
    """RUN-TYPED-WHOLE"""
    parent = parent_with(call, CARD)
    await parent.start(store, 1)
    await settle(store, parent)
    await parent.signal(store, 1, "go", True)
    await settle(store, parent)
    assert LOSS in (await parent.result(store, 1)).value
    assert [one.workflow for one in await durable_flow.runtime.workflows(store)] == ["parent/1"]


@pytest.mark.parametrize("call", CALLS)
async def test_a_call_that_has_begun_goes_on_after_a_deploy(store, call):
    """RUN-TYPED-WHOLE-REPLAY"""
    old, new = parent_with(call, Payment(500)), parent_with(call, CARD)
    await old.start(store, 1)
    await settle(store, old)
    await new.signal(store, 1, "go", True)
    await settle(store, new)
    assert await new.result(store, 1) == Finished("called")


@pytest.mark.parametrize("call", ["child", "children", "ask"])
async def test_a_call_that_a_cancellation_has_stopped_is_not_refused(store, call):
    """RUN-TYPED-WHOLE-REPLAY"""
    parent = parent_with(call, CARD)
    await parent.start(store, 1)
    await parent.cancel(store, 1)
    await settle(store, parent)
    assert [wait.key for wait in (await parent.status(store, 1)).waiting] == ["cleanup"]
