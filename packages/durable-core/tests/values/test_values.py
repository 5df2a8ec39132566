"""A value of a declared type comes back as it was given, or is refused by name when it is
written.
"""

import gc
import json
import os
import subprocess
import sys
import threading
import typing
import weakref
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, tzinfo
from decimal import Decimal
from enum import Enum
from itertools import count
from typing import TYPE_CHECKING, Annotated, Any, Generic, Literal, TypeVar
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from typing_extensions import TypeAliasType, TypedDict

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, JsonCodec, NotEncodable, StepFailed
from durable_core.parsing import parsed
from durable_flow.runtime import Worker, answer, result, revive, start, status, tell, told

if TYPE_CHECKING:
    from sqlite3 import Connection
    from uuid import UUID as Identifier

BERLIN = ZoneInfo("Europe/Berlin")
NINE = datetime(2027, 3, 24, 9, tzinfo=BERLIN)
T = TypeVar("T")


def returning(value, declared):
    async def effect():
        effect.runs += 1
        return value

    effect.runs, effect.__annotations__["return"] = 0, declared
    return effect


async def run_step(effect, store=None, workflow="w", **options):
    """Returns what the step gave on the first pass and on a replay."""
    store, seen = store or MemoryDurable(), []

    async def body(run):
        seen.append(await run.step("step", effect, **options))
        await run.awaiting("never", bool)

    await start(store, workflow)
    for _ in range(2):
        await store.scheduler.make_due(workflow, revive=True)
        await Worker(store).settle({workflow.partition("/")[0]: body})
    return seen


async def as_input(value, declared, store=None):
    store = store or MemoryDurable()
    await start(store, "w", value)
    return parsed("w", "input", declared, (await store.checkpointer.load("w"))["input"])


# What is ordinary


class Cleanup(pydantic.BaseModel):
    dry_run: bool = pydantic.Field(default=False, validation_alias="dryRun")
    owner: str = pydantic.Field(default="", serialization_alias="Owner")
    first: str = pydantic.Field(default="", validation_alias=pydantic.AliasPath("names", 1))
    size: int = pydantic.Field(default=0, validation_alias=pydantic.AliasChoices("n", "count"))


class Area(pydantic.BaseModel, extra="forbid"):
    side: int

    @pydantic.computed_field
    @property
    def area(self) -> int:
        return self.side**2


@pydantic.dataclasses.dataclass
class Aliased:
    dry_run: bool = pydantic.Field(default=False, alias="dryRun")


class Patch(pydantic.BaseModel):
    city: str | None = None
    phone: str | None = None
    plan: str | None = None


class Article(pydantic.BaseModel):
    tags: set[str]


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Prices(Box[Decimal]):
    pass


class Page(pydantic.BaseModel, Generic[T]):
    items: list[T]


@dataclass
class Whole:
    amount: int


@dataclass
class Fraction:
    amount: float


class Corner(Enum):
    ORIGIN = (0, 0)


@dataclass
class Hidden:
    id: "Identifier | None"


class Size(Enum):
    SMALL = "small"


class Defaults(pydantic.BaseModel, use_enum_values=True):
    """Pydantic does not validate defaults."""

    size: Size = Size.SMALL
    cents: Annotated[int, pydantic.AfterValidator(lambda euros: euros * 100)] = 500
    price: Decimal = 0.1
    count: int = None


@dataclass
class Node:
    children: list[typing.Self]
    sibling: typing.Self | None = None


Tree = TypeAliasType("Tree", "dict[str, Tree] | date")
Pair = TypeAliasType("Pair", tuple[T, T], type_params=(T,))

ORDINARY = [
    (
        Cleanup.model_validate({"dryRun": True, "owner": "ada", "names": ["", "b"], "count": 3}),
        Cleanup,
    ),
    ({"a": [Cleanup.model_validate({"dryRun": True})]}, dict[str, list[Cleanup]]),
    (Area(side=2), Area),
    (Aliased(dryRun=True), Aliased),
    (Article(tags={f"tag-{number}" for number in range(50)}), Article),
    (
        pydantic.RootModel[dict[str, datetime]]({"b": NINE, "a": NINE}),
        pydantic.RootModel[dict[str, datetime]],
    ),
    ({"rail": 0.9, "air": 0.5, "barge": 0.1}, dict[str, float]),
    (NINE, datetime),
    (NINE.timetz(), type(NINE.time())),
    (BERLIN, ZoneInfo),
    ({"rows": 1}, typing.Dict),  # noqa: UP006
    ([1], typing.List),  # noqa: UP006
    ([1], Sequence),
    ((1, "a"), tuple),
    ({"a": 1}, dict[Any, Any]),
    (Box(1), Box),
    (Box(NINE), Box[datetime]),
    (Prices(Decimal("1.50")), Prices),
    (Page[Patch](items=[Patch(city="Porto")]), Page[Patch]),
    ({"home": 2}, TypeAliasType("Scores", dict[str, int])),
    ({"a": {"b": date(2027, 1, 1)}}, Tree),
    ((Decimal(1), Decimal(2)), Pair[Decimal]),
    ([1], list[Annotated[int, []]]),
    (Whole(1), Fraction | Whole),
    (1, float | int),
    (Corner.ORIGIN, Corner),
    (Hidden(None), Hidden),
    (Defaults(), Defaults),
    (Node([Node([])], Node([])), Node),
    (["text"], list[typing.LiteralString]),
    (timedelta.max, timedelta),
    ({"age": timedelta(days=200_000, microseconds=1)}, dict[str, timedelta]),
]


@pytest.mark.parametrize(("value", "declared"), ORDINARY, ids=lambda given: type(given).__name__)
async def test_an_ordinary_value_comes_back(value, declared, caplog):
    """RUN-VALUE, RUN-VALUE-NOTES: as an input, as the result of a step, and on replay.

    `repr` shows order, types and zones.
    """
    for read in [await as_input(value, declared), *await run_step(returning(value, declared))]:
        assert read == value
        assert isinstance(value, Article) or repr(read) == repr(value)
    assert len(await run_step(returning(value, declared))) == 2
    assert not caplog.records


async def test_a_week_later_is_the_same_time_of_day():
    """RUN-VALUE-NOTES: the week has a clock change."""
    assert f"{await as_input(NINE, datetime) + timedelta(weeks=1):%H:%M%z}" == "09:00+0200"


async def test_a_patch_leaves_out_what_was_not_set():
    """RUN-VALUE-NOTES: a field that was set to its default counts as set."""
    patch = await as_input(Patch(city="Porto", phone=None), Patch)
    assert patch.model_dump(exclude_unset=True) == {"city": "Porto", "phone": None}


async def test_notes_reach_no_other_reader():
    """RUN-VALUE-NOTES: neither a reader of the JSON, nor a body that declares no type, nor a reader
    of the stream.
    """
    value, expected = (
        [Patch(), NINE],
        [{"city": None, "phone": None, "plan": None}, NINE.isoformat()],
    )
    assert (
        json.loads(JsonCodec().encode(value))
        == msgspec.json.decode(JsonCodec().encode(value))
        == expected
    )

    async def telling() -> None:
        tell(value)

    store = MemoryDurable()
    await run_step(telling, store)
    entry = await anext(entries := told(store, "w"))
    await entries.aclose()
    for read in [
        entry.value,
        *[
            await as_input(value, parse)
            for parse in (object, list, list[Any], lambda stored: stored)
        ],
    ]:
        assert read == expected
        assert [type(read), *map(type, read)] == [list, dict, str]


def test_many_notes_take_little_room():
    text = JsonCodec().encode([Patch(city="Porto")] * 1000)
    assert len(text) < 2 * len(text.rstrip())
    assert all(
        patch.model_fields_set == {"city"}
        for patch in parsed("w", "k", list[Patch], JsonCodec().decode(text))
    )


def test_damaged_notes_are_an_error_and_other_white_space_is_none():
    with pytest.raises(ValueError, match="metadata that is corrupt"):
        JsonCodec().decode(JsonCodec().encode(NINE)[:-9])
    assert JsonCodec().decode('"a" \t ') == JsonCodec().decode('"a"\n') == "a"


def test_a_set_is_written_in_order():
    """RUN-VALUE-NOTES"""
    tags = [f"tag-{letter}" for letter in "abcdefghijkl"]
    assert json.loads(JsonCodec().encode(Article(tags=set(tags)))) == {"tags": tags}
    assert (
        JsonCodec().encode(msgspec.defstruct("Numbers", [("all", set[int])])({1024, 9, 10}))
        == '{"all":[9,10,1024]}'
    )


@pytest.mark.slow
def test_the_text_is_the_same_in_every_process():
    """RUN-VALUE-NOTES: whatever the seed of its hashes."""
    program = (
        "import pydantic, durable_core; fields = {name: (set[str], set('abcdef')) for name in "
        "'uvwxyz'};print(durable_core.JsonCodec().encode(pydantic.create_model('Tags', "
        "**fields)()))"
    )
    texts = {
        subprocess.check_output(
            [sys.executable, "-c", program], env=os.environ | {"PYTHONHASHSEED": seed}
        )
        for seed in "123"
    }
    assert len(texts) == 1


# What is harmless


@dataclass(eq=False)
class Unequal:
    number: int


@dataclass
class Derived:
    text: str
    length: int = field(init=False)
    lock: object = field(init=False, default_factory=threading.Lock)
    serial: int = field(init=False, compare=False, default_factory=count().__next__)

    def __post_init__(self):
        self.length = len(self.text)


class Loose(pydantic.BaseModel):
    numbers: Sequence[int] = (1, 2)
    anything: Any = (1, (2,))
    left_out: int = pydantic.Field(default=0, exclude=True)
    _private: int = pydantic.PrivateAttr(default_factory=count().__next__)


@pytest.mark.parametrize(
    ("value", "declared"),
    [
        (Unequal(1), Unequal),
        (Derived("abc"), Derived),
        (Loose(left_out=5), Loose),
        (Fraction(1), Fraction),
        ({"amount": 1}, Whole),
        ((Whole(1),), list[Whole]),
    ],
    ids=lambda given: type(given).__name__,
)
async def test_a_harmless_difference_is_not_refused(value, declared, caplog):
    """RUN-VALUE"""
    await as_input(value, declared)
    assert len(await run_step(returning(value, declared))) == 2
    assert not caplog.records


@pytest.mark.parametrize("in_union", [False, True])
async def test_a_field_that_can_be_read_only_once_comes_back_whole(in_union):
    """RUN-VALUE-STEP"""
    lazy = pydantic.create_model("Lazy", numbers=(Iterable[int], ...))
    store = MemoryDurable()
    seen = await run_step(returning(lazy(numbers=[1, 2]), lazy | int if in_union else lazy), store)
    assert [list(read.numbers) for read in seen] == [[1, 2], [1, 2]]
    assert (await store.checkpointer.load("w"))["step"] == {"numbers": [1, 2]}


# What would change


class Payment(pydantic.BaseModel):
    amount: int

    @pydantic.field_validator("amount")
    @classmethod
    def in_cents(cls, euros):
        return euros * 100


class Approved(pydantic.BaseModel):
    note: str


class Rejected(pydantic.BaseModel):
    note: str


class Assessment(pydantic.BaseModel):
    verdict: Approved | Rejected


class Account(pydantic.BaseModel):
    codes: list[pydantic.SecretStr] | None = None


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class DayOrText(pydantic.BaseModel):
    when: str | date


@dataclass
class Ticket:
    number: int = field(init=False, default_factory=count().__next__)


@dataclass
class Invoice:
    total: int

    def __post_init__(self):
        self.total += self.total // 5


@dataclass
class Refund(Whole):
    pass


CHANGING = [
    (Payment(amount=5), Payment, "Payment.amount would come back with another value"),
    (Box(Payment(amount=5)), Box[Payment], "content.amount would come back"),
    ({"a": [Payment(amount=5)]}, dict[str, list[Payment]], "['a'][0].amount would come back"),
    (
        Assessment(verdict=Rejected(note="")),
        Assessment,
        "verdict is of type Rejected, and would come back as Approved",
    ),
    (Account(codes=["1234"]), Account, "Account.codes[0] is a SecretStr"),
    (
        DayOrText(when=date(2027, 1, 1)),
        DayOrText,
        "when is of type date, and would come back as str",
    ),
    (Ticket(), Ticket, "Ticket.number would come back"),
    (Invoice(100), Invoice, "Invoice.total would come back"),
]


@pytest.mark.parametrize(
    ("value", "why"),
    [(value, why) for value, _, why in CHANGING] + [(Whole("1"), "Whole cannot read")],
)
async def test_an_input_that_would_change_is_refused_and_nothing_is_written(value, why):
    """RUN-VALUE"""
    store = MemoryDurable()
    with pytest.raises(NotEncodable, match="'input' of workflow 'w' cannot be stored") as refused:
        await start(store, "w", value)
    assert why in str(refused.value)
    assert await status(store, "w") is None


@pytest.mark.parametrize(
    ("value", "declared", "why"),
    [*CHANGING, (Refund(1), Whole, "of type Refund, and would come back as")],
)
async def test_a_step_that_would_change_runs_once_and_stays_refused(value, declared, why):
    """RUN-VALUE-STEP: reviving the workflow neither runs the effect again nor lets the changed
    value through.
    """
    store, effect = MemoryDurable(), returning(value, declared)
    assert await run_step(effect, store) == []
    assert why in (await status(store, "w")).reason
    assert effect.runs == 1


async def test_a_step_that_returns_a_subclass_is_told_to_declare_it():
    store = MemoryDurable()
    await run_step(returning(Refund(1), Whole), store)
    reason = (await status(store, "w")).reason
    assert "would come back as Whole: declare the subclass Refund" in reason
    assert "optional" not in reason


async def test_a_refused_step_goes_on_when_its_class_is_corrected():
    """RUN-VALUE-STEP: the corrected class has the same name, and one more field."""
    store, effect = MemoryDurable(), returning(Invoice(100), Invoice)
    await run_step(effect, store)
    corrected = pydantic.create_model("Invoice", total=(int, ...), currency=(str, "EUR"))
    assert await run_step(effect, store, returns=corrected) == [corrected(total=120)] * 2
    assert effect.runs == 1


async def test_a_step_with_a_parser_of_its_own_is_not_held_to_its_class():
    """RUN-VALUE-STEP"""
    assert await run_step(
        returning(Invoice(100), Invoice), returns=lambda stored: stored["total"]
    ) == [120, 120]


@pytest.mark.parametrize("value", [Login(password="secret"), Whole(None)])
async def test_a_result_that_its_class_cannot_read_is_kept_with_a_warning(value, caplog):
    """RUN-VALUE: the work is done, and a reader without a type gets it."""
    store, workflow = MemoryDurable(), f"returns {type(value).__name__}"

    async def body(run):
        return value

    await start(store, workflow)
    await Worker(store).settle(body)
    assert isinstance(await result(store, workflow), Finished)
    assert caplog.text.count("it can be read only without its type") == 1


async def test_an_answer_that_its_model_cannot_write_is_refused_by_name():
    """RUN-VALUE"""
    store, upload = MemoryDurable(), pydantic.create_model("Upload", data=(bytes, ...))

    async def body(run):
        await run.awaiting("file", upload)

    await start(store, "w")
    await Worker(store).settle(body)
    with pytest.raises(NotEncodable, match="'file' of workflow 'w' cannot be stored"):
        await answer(store, "w", "file", upload(data=b"\xff"))


class Row(TypedDict):
    due: date
    extra: dict[str, Any]


@pytest.mark.parametrize(
    ("name", "value", "declared", "read"),
    [
        ("dict", {"price": Decimal("12.50")}, dict[str, Any], {"price": "12.50"}),
        ("object", Decimal("12.50"), object, "12.50"),
        (
            "row",
            {"due": date.min, "extra": {"on": date.min}},
            Row,
            {"due": date.min, "extra": {"on": "0001-01-01"}},
        ),
        ("generic", Box(date.min), Box, Box("0001-01-01")),
        ("field", Page[Any](items=[Decimal(1)]), Page[Any], Page[Any](items=["1"])),
    ],
)
async def test_an_undeclared_type_keeps_its_plain_form_with_one_warning(
    name, value, declared, read, caplog
):
    """RUN-VALUE-ANY: however many workflows of the kind there are."""
    for number in range(2):
        assert await run_step(returning(value, declared), workflow=f"untyped {name}/{number}") == [
            read,
            read,
        ]
    (warning,) = caplog.messages
    assert warning.startswith(f"'step' of workflow 'untyped {name}/0'")
    assert "declare the type instead of Any or object" in warning


async def test_a_zone_without_a_name_keeps_its_offset_with_a_warning(caplog):
    class Seasonal(tzinfo):
        def utcoffset(self, moment):
            return moment and timedelta(hours=1)

    await start(MemoryDurable(), "seasonal", NINE.replace(tzinfo=Seasonal()))
    assert "comes back with a fixed offset" in caplog.text


# Effects


async def typed_parameter(
    connection: "Connection | None" = None,
) -> "list[Identifier | Literal[1]]":
    return [1]


@dataclass
class Counter:
    rows: int

    async def __call__(self) -> list[int]:
        return [self.rows]


@pytest.mark.parametrize("effect", [typed_parameter, Counter(1)])
async def test_an_ordinary_callable_is_an_effect(effect):
    """RUN-PARSE: its annotations may name what only type checkers import, and it needs no hash."""
    assert await run_step(effect) == [[1], [1]]


async def test_what_an_inner_effect_closes_over_is_freed():
    store, alive = MemoryDurable(), weakref.WeakSet()

    async def body(run):
        document = Unequal(2)
        alive.add(document)

        async def count_words() -> int:
            return document.number

        return await run.step("count", count_words)

    await start(store, "w")
    await Worker(store).settle(body)
    gc.collect()
    assert await result(store, "w") == Finished(2)
    assert not alive


@pytest.mark.parametrize(
    "failures",
    [[KeyError], {KeyError}, KeyError, (KeyError,), "KeyError", [KeyError("a")]],
    ids=repr,
)
async def test_failures_work_in_any_collection_or_are_refused_before_the_effect(failures):
    """RUN-STEP-FAILURES"""
    store, calls = MemoryDurable(), []

    async def decline() -> None:
        calls.append(1)
        raise KeyError

    async def body(run):
        try:
            await run.step("charge", decline, failures=failures)
        except StepFailed as failed:
            return failed.kind

    await start(store, "w")
    await Worker(store).settle(body)
    if calls:
        assert await result(store, "w") == Finished("KeyError")
    else:
        assert failures == "KeyError" or isinstance(failures[0], KeyError)
        assert "step 'charge' was given failures=" in (await status(store, "w")).reason
        assert await revive(store, "w")
