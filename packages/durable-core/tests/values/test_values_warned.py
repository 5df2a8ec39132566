"""What a writer cannot check, the reader warns of: once, and only where something is lost."""

import json
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Generic, Literal, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec
from durable_core._values.readers import moment
from durable_core.parsing import optional, parsed
from durable_flow.runtime import Again, Worker, answer, result, send, signal, start

NINE = datetime(2027, 3, 24, 9, tzinfo=ZoneInfo("Europe/Berlin"))
T = TypeVar("T")
ENTRY_POINTS = ["input", "answer", "signal", "message", "child", "again", "result"]


async def through(entry_point, value, declared, store=None):
    """Returns what comes back for a value that is written at an entry point."""
    store, seen = store or MemoryDurable(), []

    async def body(run):
        if run.workflow == "child" or entry_point in ("input", "again"):
            given = await run.input(optional(declared))
            if given is None:
                return Again(value)
            seen.append(given)
        elif entry_point == "child":
            await run.child("child", "child", value, returns=object)
        elif entry_point == "message":
            seen.extend(entry.value for entry in await run.receive("message", declared, after=None))
        elif entry_point != "result":
            seen.append(await run.awaiting("reply", declared))
        return value if entry_point == "result" else None

    await start(store, "w", value if entry_point == "input" else None)
    await Worker(store).settle(body)
    if entry_point in ("answer", "signal"):
        await (answer if entry_point == "answer" else signal)(store, "w", "reply", value)
    if entry_point == "message":
        await send(store, "w", value)
    await Worker(store).settle(body)
    return (await result(store, "w", declared)).value if entry_point == "result" else seen[0]


class Row(TypedDict):
    prices: list[Decimal]


@pytest.mark.parametrize("declared", [dict, dict[str, Any]])
@pytest.mark.parametrize("entry_point", ENTRY_POINTS)
async def test_a_decimal_in_a_bare_dict_is_warned_of(entry_point, declared, caplog):
    """RUN-VALUE-ANY"""
    read = await through(entry_point, {"prices": [Decimal("12.50")]}, declared)
    assert read == {"prices": ["12.50"]}
    (warning,) = caplog.messages
    assert "the value['prices'][0] is of type Decimal" in warning
    assert "12.50" not in warning


@pytest.mark.parametrize("entry_point", ENTRY_POINTS)
async def test_a_dict_whose_reader_declares_its_types_is_not_warned_of(entry_point, caplog):
    """RUN-VALUE-ANY"""
    row = {"prices": [Decimal("12.50")]}
    assert await through(entry_point, row, Row) == row
    assert not caplog.records


async def test_text_in_place_of_a_date_that_was_not_written_is_not_warned_of(caplog):
    """RUN-VALUE-ANY: of two starts, the first one counts."""
    store = MemoryDurable()
    await start(store, "w", {"due": "soon"})
    await store.checkpointer.supply("w", "input", {"due": date.min})
    assert parsed("w", "input", dict, {"due": "soon"}) == {"due": "soon"}
    assert not caplog.records


@dataclass
class Payment:
    amount: int


@dataclass
class Refund(Payment):
    reason: str


@dataclass
class Box(Generic[T]):
    content: T


@pytest.mark.parametrize(
    ("value", "declared", "untyped", "place"),
    [
        ({"paid": Payment(1)}, dict[str, Payment], dict, "the value['paid'] is of type Payment"),
        (Box(date.min), Box[date], Box, "Box.content is of type date"),
    ],
)
async def test_a_class_or_a_type_argument_that_is_not_declared_is_warned_of(
    value, declared, untyped, place, caplog
):
    """RUN-VALUE-ANY"""
    assert await through("input", value, declared) == value
    assert not caplog.records
    await through("input", value, untyped)
    (warning,) = caplog.messages
    assert place in warning


class User(pydantic.BaseModel):
    name: str


class Admin(User):
    rights: str


class Point(msgspec.Struct):
    x: int


class Pixel(Point):
    colour: str


@pytest.mark.parametrize(
    ("value", "base", "field"),
    [
        (Refund(1, "late"), Payment, "reason"),
        (Admin(name="ada", rights="all"), User, "rights"),
        (Pixel(1, "red"), Point, "colour"),
    ],
)
async def test_a_subclass_that_is_read_as_its_base_is_warned_of(value, base, field, caplog):
    """RUN-VALUE-AMBIGUOUS"""
    await through("input", [value, value], list[base])
    (warning,) = caplog.messages
    assert f"read as its base class {base.__name__}, without {field!r}" in warning


async def test_a_removed_field_and_a_declared_subclass_are_not_warned_of(caplog):
    """RUN-VALUE-AMBIGUOUS"""
    assert await through("input", {"amount": 1, "removed": 2}, Payment) == Payment(1)
    assert await through("input", Refund(1, "late"), Payment | Refund) == Refund(1, "late")
    assert not caplog.records


class Door(Enum):
    OPEN = "open"


class Ticket(Enum):
    OPEN = "open"
    SOLVED = "solved"


@pytest.mark.parametrize("declared", [Door | Ticket, Literal["open"] | Ticket])
async def test_a_value_that_members_of_a_union_share_is_warned_of(declared, caplog):
    """RUN-VALUE-AMBIGUOUS"""
    assert await through("input", Ticket.SOLVED, declared) is Ticket.SOLVED
    assert not caplog.records
    await through("input", Ticket.OPEN, declared)
    assert caplog.text.count("and Ticket share") == 1


class Patch(pydantic.BaseModel):
    call_at: datetime | None = None
    plan: str | None = None


def read_back(value, parse):
    return parsed("w", "input", parse, JsonCodec().decode(JsonCodec().encode(value)))


def test_model_validate_and_moment_keep_what_the_type_keeps(caplog):
    """RUN-VALUE-NOTES"""
    patch = read_back(Patch(call_at=NINE), Patch.model_validate)
    assert patch.model_fields_set == {"call_at"}
    assert patch.call_at.tzinfo is read_back(NINE, moment).tzinfo is NINE.tzinfo
    assert not caplog.records


def test_another_function_keeps_its_own_result_and_is_warned_of(caplog):
    """RUN-VALUE-NOTES"""
    assert read_back(Patch(plan="gold"), lambda stored: stored["plan"]) == "gold"
    assert not caplog.records
    assert read_back(NINE, lambda text: moment(text).astimezone(UTC)).tzinfo is UTC
    assert caplog.text.count("its parser is a function") == 1


async def test_a_codec_that_drops_unset_fields_is_warned_of(caplog):
    """RUN-VALUE-NOTES"""

    class Indented:
        def encode(self, value):
            return json.dumps(json.loads(JsonCodec().encode(value)), indent=2)

        def decode(self, text):
            return json.loads(text)

    await through("input", Patch(call_at=None, plan="gold"), Patch, MemoryDurable(codec=Indented()))
    assert not caplog.records
    await through("input", Patch(plan="gold"), Patch, MemoryDurable(codec=Indented()))
    (warning,) = caplog.messages
    assert "Patch comes back with its unset fields marked as set" in warning
