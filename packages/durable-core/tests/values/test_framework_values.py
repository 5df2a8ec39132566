"""Values that frameworks hand out: subclasses of supported types, and rows of SQLModel."""

import enum
import pickle
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest
from asyncpg.pgproto.pgproto import UUID as DriverUUID
from django.utils.datastructures import MultiValueDict
from django.utils.safestring import SafeString
from markupsafe import Markup
from sqlalchemy import JSON
from sqlalchemy.orm import load_only, registry
from sqlmodel import Field, Session, SQLModel, create_engine, select

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, JsonCodec, NotEncodable
from durable_core.parsing import parsed
from durable_flow.runtime import (
    Again,
    Worker,
    answer,
    cancel,
    delete,
    result,
    revive,
    send,
    signal,
    start,
    start_many,
    status,
    told,
    workflows,
)
from durable_flow.runtime.run._progress import checkpoint, last_checkpoint

ID = UUID("12345678-1234-5678-1234-567812345678")
NOON = datetime(2027, 3, 24, 12, tzinfo=UTC)


def subclass(base, **attributes):
    return type(f"My{base.__name__}", (base,), attributes)


def moved_to_end():
    ordered = OrderedDict(a=1, b=2)
    ordered.move_to_end("a")
    return ordered


@dataclass
class Letter:
    to: UUID
    text: str


class Model(pydantic.BaseModel):
    to: UUID
    text: str


class Struct(msgspec.Struct):
    to: UUID
    text: str


HANDED_OUT = [
    (SafeString("<b>"), str, "<b>"),
    (Markup("<b>"), str | None, "<b>"),
    (subclass(str, __str__=lambda _: "***")("text"), str, "text"),
    (DriverUUID(str(ID)), UUID, ID),
    (subclass(int)(5), int, 5),
    (subclass(float)(0.5), float, 0.5),
    (subclass(Decimal)("1.10"), Decimal, Decimal("1.10")),
    (subclass(date)(2027, 3, 24), date, date(2027, 3, 24)),
    (subclass(timedelta)(days=1), timedelta, timedelta(days=1)),
    (subclass(list)([DriverUUID(str(ID))]), list[UUID], [ID]),
    (subclass(tuple)((1, 2)), tuple[int, int], (1, 2)),
    (moved_to_end(), dict[str, int], {"b": 2, "a": 1}),
    (Counter("aa"), dict[str, int], {"a": 2}),
    ({SafeString("key"): SafeString("x")}, dict[str, str], {"key": "x"}),
    *(
        (kind(to=DriverUUID(str(ID)), text=SafeString("x")), kind, kind(to=ID, text="x"))
        for kind in (Letter, Model, Struct)
    ),
]


def returning(value, declared):
    async def effect():
        return value

    effect.__annotations__["return"] = declared
    return effect


async def through_every_entry(value, declared):
    """Returns a value as a workflow and its client get it back, at each entry point."""
    store, seen = MemoryDurable(), []

    async def keep() -> None:
        await checkpoint(value)
        seen.append(last_checkpoint(declared))

    async def child(run):
        return await run.input(declared)

    async def body(run):
        seen.append(await run.input(declared))
        seen.append(await run.step("step", returning(value, declared)))
        await run.step("keep", keep)
        seen.append(await run.child("child", "child/1", value, returns=declared))
        seen.append(await run.awaiting("signal", declared))
        seen.extend(entry.value for entry in await run.receive("message", declared, after=None))
        seen.append(await run.awaiting("answer", declared))
        return value

    await start(store, "body/1", value)
    await signal(store, "body/1", "signal", value)
    await send(store, "body/1", value)
    await Worker(store).settle({"body": body, "child": child})
    await answer(store, "body/1", "answer", value)
    await Worker(store).settle({"body": body, "child": child})
    ended = await result(store, "body/1", declared)
    assert isinstance(ended, Finished), ended
    return [*seen, ended.value]


@pytest.mark.parametrize(("value", "declared", "wanted"), HANDED_OUT)
async def test_a_subclass_comes_back_as_its_declared_base(value, declared, wanted, caplog):
    """RUN-VALUE-SUBCLASS: at every entry point, from the record that the base class has."""
    for read in await through_every_entry(value, declared):
        assert (type(read), repr(read)) == (type(wanted), repr(wanted))
    assert JsonCodec().encode(value) == JsonCodec().encode(wanted)
    assert not caplog.records


Urgency = enum.StrEnum("Urgency", {"HIGH": "high"})
MixedUrgency = enum.Enum("MixedUrgency", {"HIGH": "high"}, type=str)


@pytest.mark.parametrize("kind", [Urgency, MixedUrgency])
@pytest.mark.parametrize("declared", [dict[str, int], dict, object])
async def test_a_key_of_a_str_enum_comes_back_as_its_text(kind, declared):
    """RUN-VALUE-SUBCLASS"""
    for read in await through_every_entry({kind.HIGH: 2, "low": 1}, declared):
        assert repr(read) == "{'high': 2, 'low': 1}"


async def test_a_codec_of_the_application_gets_the_members_of_a_str_enum():
    class Pickles:
        def encode(self, value):
            return pickle.dumps(value).hex()

        def decode(self, encoded):
            return pickle.loads(bytes.fromhex(encoded))

    async def body(run):
        return await run.step("tally", returning(await run.input(object), dict[str, int]))

    store = MemoryDurable(codec=Pickles())
    await start(store, "w", {Urgency.HIGH: 2})
    await Worker(store).settle(body)
    records = await store.checkpointer.load("w")
    assert [type(key) for name in ("input", "tally") for key in records[name]] == [Urgency] * 2


@pytest.mark.parametrize(
    ("declared", "advice"),
    [
        (dict[Urgency, int], "cannot be saved"),
        (subclass(UUID), "declare UUID"),
        (list[subclass(Decimal)], "declare Decimal"),
        (subclass(datetime), "declare datetime"),
        (SafeString, "declare str"),
    ],
)
async def test_a_declared_type_that_would_not_come_back_is_refused(declared, advice):
    async def body(run):
        await run.step("find", returning(None, declared))

    store = MemoryDurable()
    await start(store, "w")
    await Worker(store).settle(body)
    assert advice in (await result(store, "w")).reason


def with_attribute(value):
    value.currency = "EUR"
    return value


@pytest.mark.parametrize(
    "value",
    [
        with_attribute(subclass(str)("5")),
        with_attribute(subclass(Decimal)("5")),
        with_attribute(subclass(list, __slots__=("currency",))()),
        defaultdict(int),
        MultiValueDict({"colour": ["red", "blue"]}),
        subclass(list, __iter__=lambda _: iter([2]))([1]),
        {subclass(str, __hash__=lambda _: 1)("a"): 1, "a": 2},
    ],
)
async def test_a_subclass_that_would_lose_something_is_refused(value):
    """RUN-VALUE-SUBCLASS: nothing is written."""
    store = MemoryDurable()
    with pytest.raises(NotEncodable, match=r"input. of workflow 'w'.*of type .*(My|dict|Dict)"):
        await start(store, "w", value)
    assert await status(store, "w") is None


async def test_a_class_inside_a_subclass_is_still_compared():
    class Cents(pydantic.BaseModel):
        amount: int

        @pydantic.field_validator("amount")
        @classmethod
        def convert(cls, amount):
            return amount * 100

    with pytest.raises(NotEncodable, match="amount would come back with another value"):
        await start(MemoryDurable(), "w", OrderedDict(price=Cents(amount=1)))


async def test_a_subclass_of_dict_cannot_pass_for_a_signal_or_an_envelope():
    store = MemoryDurable()

    async def body(run):
        return [entry.value for entry in await run.receive("read", dict, after=None)]

    await start(store, "w")
    with pytest.raises(NotEncodable, match="reserved for signals"):
        await send(store, "w", OrderedDict({"durable:signal": "paid"}))
    await send(store, "w", OrderedDict({"durable:message": 1}))
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished([{"durable:message": 1}])


@pytest.mark.parametrize("text", [SafeString, Markup])
async def test_a_subclass_of_str_is_an_id_a_key_and_a_tag(text):
    """RUN-VALUE-SUBCLASS: it means its text, which `Markup` would escape where it is joined."""
    store, workflow = MemoryDurable(), text("body/<1>")

    async def child(run):
        return 1

    async def body(run):
        await run.step(text("<step>"), returning(1, int))
        await run.each(text("<each>"), child, [])
        await run.sleep(key=text("<sleep>"), duration=timedelta(0))
        await run.child(text("<child>"), text("child/<1>"), returns=int)
        await run.tag(text("<tag>"), {text("<b>"): DriverUUID(str(ID))})
        await run.tell(text("<tell>"), 1)
        assert run.idempotency_key(text("<k>")) == run.idempotency_key("<k>")
        assert run.child_id(text("child"), text("<k>")) == run.child_id("child", "<k>")
        return await run.awaiting(text("<a>"), int) + await run.awaiting(text("<s>"), int)

    await start(store, workflow, tags={text("<a>"): text("<x>")})
    await send(store, workflow, "hello", once=text("<1>"))
    await signal(store, workflow, text("<s>"), 1, once=text("<2>"))
    await Worker(store).settle({"body": body, "child": child})
    await answer(store, workflow, text("<a>"), 2)
    await Worker(store).settle({"body": body, "child": child})
    assert await result(store, workflow) == Finished(3)
    assert [entry.value async for entry in told(store, workflow)] == [1]
    (found,) = await workflows(store, tags={text("<a>"): "<x>", "<b>": ID}, prefix=text("body/<"))
    assert found == await status(store, workflow)
    records = await store.checkpointer.load("body/<1>")
    assert {"<step>", "sleep:<sleep>", "child:<child>", "<a>"} <= records.keys()
    assert {type(key) for key in records} == {str}
    assert not await revive(store, workflow)
    assert await delete(store, workflow)
    await start(store, text("child/<2>"))
    await start_many(store, {text("child/<3>"): None})
    await cancel(store, text("child/<3>"), text("why"))


async def test_again_takes_a_subclass():
    store = MemoryDurable()

    async def body(run):
        return await run.input(str) or Again(SafeString("second"))

    await start(store, "w", "")
    await Worker(store).settle(body)
    assert await result(store, "w", str) == Finished("second")


# SQLModel


class Table(SQLModel, registry=registry()):
    pass


class Plan(enum.Enum):
    FREE = "free"


class Account(Table, table=True):
    id: UUID = Field(default_factory=uuid4, primary_key=True)
    name: str = Field(default="", max_length=3)
    plan: Plan = Plan.FREE
    balance: Decimal = Decimal("1.50")
    born: date | None = None
    groups: list[str] = Field(default_factory=list, sa_type=JSON)


class Visit(Table, table=True):
    id: int = Field(default=None, primary_key=True)
    at: datetime | None = None
    count: int = 0


class Accounts(SQLModel):
    data: list[Account]


@pytest.fixture
def session():
    engine = create_engine("sqlite://")
    Table.metadata.create_all(engine)
    with Session(engine) as opened:
        opened.add(Account(id=ID, name="longer", born=date(2000, 1, 2), groups=["a"]))
        opened.commit()
        opened.expunge_all()
        yield opened
    engine.dispose()


async def test_a_row_comes_back_with_the_types_of_its_columns(session, caplog):
    """RUN-VALUE-ROW: also where the database holds what the class would not validate."""
    row = session.get(Account, ID)
    for read in await through_every_entry(row, Account):
        assert (type(read), read.model_dump()) == (Account, row.model_dump())
    assert not caplog.records


async def test_rows_inside_a_model_and_a_list_come_back(session):
    """RUN-VALUE-ROW: pydantic builds these without asking the library."""
    rows = list(session.exec(select(Account)))
    for read in await through_every_entry(Accounts(data=rows), Accounts):
        assert read.data[0].id == ID
    for read in await through_every_entry(rows, list[Account]):
        assert read[0].plan is Plan.FREE


async def test_a_new_row_keeps_what_it_holds_and_can_be_saved(session):
    for read in await through_every_entry(Visit(at=NOON, count="5"), Visit):
        assert (read.id, read.at, read.count) == (None, NOON, "5")
    session.add(read)
    session.commit()
    assert session.exec(select(Visit.id)).all() == [1]


@pytest.mark.parametrize(
    "held", [{"balance": 0}, {"balance": 1.5}, {"born": "2000-01-02"}, {"id": str(ID)}]
)
async def test_a_new_row_keeps_a_plain_value_in_a_typed_column(held):
    """RUN-VALUE-ROW: a table class does not convert what it is given."""
    row = Account(**held)
    for read in await through_every_entry(row, Account):
        assert vars(read).items() >= {"id": row.id, **held}.items()
        assert all(type(getattr(read, name)) is type(value) for name, value in held.items())


def test_a_row_is_read_from_the_json_of_another_program():
    assert parsed("w", "input", Visit, {"at": NOON.isoformat()}).at == NOON


@pytest.mark.parametrize("is_expired", [True, False])
async def test_a_row_that_has_not_loaded_a_column_is_refused(session, is_expired):
    """RUN-VALUE-ROW: it would come back with defaults, and with a new id."""
    row = session.exec(select(Account).options(load_only(Account.name))).one()
    if is_expired:
        session.commit()
    session.close()
    with pytest.raises(NotEncodable, match=r"Account that has not loaded .*balance.*refresh"):
        await start(MemoryDurable(), "w", [row])


class Point:
    pass


class Shop(Table, table=True):
    model_config = {"arbitrary_types_allowed": True}

    id: int = Field(primary_key=True)
    prices: dict[str, Decimal] = Field(sa_type=JSON)
    place: Point | None = Field(default=None, sa_type=JSON)


def test_a_row_converts_a_dict_beside_a_column_of_an_unknown_type():
    read = parsed("w", "input", Shop, {"id": 1, "prices": {"tea": "1.50"}, "place": [1, 2]})
    assert (read.prices, read.place) == ({"tea": Decimal("1.50")}, [1, 2])


def test_a_row_may_have_a_serializer_of_its_own():
    class Code(Table, table=True):
        id: UUID = Field(primary_key=True)

        @pydantic.model_serializer
        def write(self):
            return f"id:{self.id}"

    assert JsonCodec().encode(Code(id=str(ID))) == f'"id:{ID}"'
