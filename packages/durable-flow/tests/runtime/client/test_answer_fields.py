"""An answer with a wrong field or format is refused where it is given, and the corrected one
counts.
"""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Annotated, Literal, NotRequired, TypedDict
from uuid import UUID

import msgspec
import pydantic
import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import Finished, NotAsked, NotEncodable, optional
from durable_flow.runtime import Worker, answer, result, signal, start
from durable_flow.runtime._values.wait_types import type_stored


@dataclass
class Decision:
    approved: bool = False
    line1: str = ""
    then: "Decision | None" = None


class Line(TypedDict):
    count: int
    note: NotRequired[str]


class Refund(pydantic.BaseModel, extra="forbid"):
    amount: int = pydantic.Field(gt=0)
    due_on: date | None = pydantic.Field(default=None, alias="dueOn")
    urgent: bool = False


class Tolerant(pydantic.BaseModel):
    day: Annotated[date, pydantic.BeforeValidator(lambda text: "-".join(reversed(text.split("."))))]
    tags: list[str]

    @pydantic.field_validator("tags", mode="before")
    @classmethod
    def split(cls, tags):
        return tags.split(",")


class Move(msgspec.Struct, rename="camel"):
    to_place: Annotated[str, msgspec.Meta(min_length=2)]


@dataclass
class Yes:
    kind: Literal["yes"]


@dataclass
class No:
    kind: Literal["no"]
    why: str


async def waiting_for(declared):
    store = MemoryDurable()

    async def body(run):
        await run.awaiting("reply", declared)
        return "read"

    await start(store, "w")
    await Worker(store).settle(body)
    return store, body


@pytest.mark.parametrize(
    ("declared", "wrong", "why", "right"),
    [
        (date, "25.12.2026", "it has to be a date such as 2026-12-25", "2026-12-25"),
        (Decimal, "12,50", "it has to be a decimal number", "12.50"),
        (
            datetime,
            "2026-12-25T14:00",
            "it has to be a time with an offset",
            "2026-12-25T14:00:00Z",
        ),
        (optional(UUID), "7", "it has to be a UUID or null", None),
        (
            Decision,
            {"aproved": True},
            "'aproved' is not a field: write 'approved'",
            {"approved_by": "ada", "line2": ""},
        ),
        (
            Decision,
            {"approved": "yes"},
            "'approved' has to be true or false",
            Decision(True, then=Decision()),
        ),
        (list[Line], [{"count": 1}, {}], "'[1].count' is missing", [{"count": 1}]),
        (dict[str, int], {"a": "1"}, "'a' has to be a whole number", {"a": 1}),
        (tuple[int, int], [1], "it has to have 2 items", [1, 2]),
        (
            Refund,
            {"amount": "five"},
            "'amount' has to be a whole number, more than 0",
            {"amount": "5", "urgent": "yes"},
        ),
        (Refund, {"amount": 0}, "'amount' has to be a whole number, more than 0", Refund(amount=1)),
        (
            Refund,
            {"amount": 1, "dueOn": "soon"},
            "'dueOn' has to be a date",
            {"amount": 1, "dueOn": "2026-12-25T00:00:00"},
        ),
        (Refund, {"amount": 1, "colour": 1}, "'colour' is not a field", {"amount": 1.0}),
        (
            Tolerant,
            {"day": "25.12.2026"},
            "'tags' is missing",
            {"day": "25.12.2026", "tags": "a,b"},
        ),
        (
            Move,
            {"toPlace": "x"},
            "'toPlace' has to be text, of a length of at least 2",
            {"toPlace": "Lyon"},
        ),
        (Yes | No, {"kind": "no", "why": 5}, "has to be", {"kind": "no", "why": "too dear"}),
    ],
    ids=lambda given: getattr(given, "__name__", ""),
)
async def test_a_mistyped_answer_is_refused_and_the_corrected_one_counts(
    declared, wrong, why, right
):
    """RUN-ANSWER-FIELDS"""
    store, body = await waiting_for(declared)
    with pytest.raises(
        NotAsked, match="the answer to 'reply' of workflow 'w' is refused"
    ) as refused:
        await answer(store, "w", "reply", wrong)
    assert why in refused.value.problem
    assert (await answer(store, "w", "reply", right)).first
    await Worker(store).settle(body)
    assert await result(store, "w") == Finished("read")


def test_a_huge_class_is_described_less_deeply():
    """RUN-ANSWER-FIELDS: the description is stored with each waiting workflow."""
    inner = pydantic.create_model(
        "Inner", **{f"field_{number}": (int, ...) for number in range(20)}
    )
    outer = pydantic.create_model(
        "Outer", **{f"part_{number}": (inner, ...) for number in range(20)}
    )
    assert "part_19" in type_stored(outer)
    assert "field_0" not in type_stored(outer)


@pytest.mark.parametrize(
    "declared", [bool, str, dict, dict[str, object], list, Literal["a", "b"], int | None]
)
def test_a_plain_type_needs_no_description(declared):
    assert "shape" not in type_stored(declared)


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)


async def test_the_error_of_an_answers_serializer_does_not_quote_the_value(store):
    class Card(pydantic.BaseModel):
        number: str

        @pydantic.field_serializer("number")
        def refuse(self, number):
            raise ValueError(f"{number} is secret")

    await start(store, "w")
    await Worker(store).settle(lambda run: run.awaiting("card", dict))
    with pytest.raises(NotEncodable) as refused:
        await signal(store, "w", "card", Card(number="4111-1111"))
    assert (refused.value.workflow, refused.value.key) == ("w", "card")
    assert "4111-1111" not in f"{refused.value} {refused.value.__cause__}"
