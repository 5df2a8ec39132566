"""The library's own errors do not repeat a value."""

import traceback
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Annotated, Literal
from uuid import UUID

import msgspec
import pydantic
import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec, NotEncodable, NotParsed
from durable_core.parsing import parsed
from durable_flow.runtime import Worker, start, status

TOKEN = "token-7f3a91-and-a-long-tail-that-pydantic-cuts-out-of-the-middle-7f3a91"


class Colour(Enum):
    RED = "red"


@dataclass
class Grant:
    token: str
    expires_in: int


class Checked(pydantic.BaseModel):
    token: str

    @pydantic.field_validator("token")
    @classmethod
    def refuse(cls, token):
        raise ValueError(f"{token.upper()} has expired")


class Cat(pydantic.BaseModel):
    kind: Literal["cat"]


class Dog(pydantic.BaseModel):
    kind: Literal["dog"]


def wrapping(stored):
    try:
        return int(stored.split("-")[1])
    except ValueError as error:
        raise RuntimeError("no number") from error


REFUSING = [
    *[
        (kind, TOKEN)
        for kind in (
            int,
            float,
            date,
            datetime,
            Decimal,
            UUID,
            Colour,
            Literal["a"],
            int | None,
            wrapping,
        )
    ],
    (lambda stored: float(stored), TOKEN),
    (tuple[int, int], [TOKEN]),
    (Grant, {"token": TOKEN, "expires_in": TOKEN}),
    (Checked, {"token": TOKEN}),
    (Cat, {"other": TOKEN}),
    (Cat.model_validate, {"kind": TOKEN}),
    (Cat | Grant, {"kind": TOKEN}),
    (
        pydantic.RootModel[Annotated[Cat | Dog, pydantic.Field(discriminator="kind")]],
        {"kind": TOKEN},
    ),
    (msgspec.defstruct("Paint", [("colour", Colour)]), {"colour": TOKEN}),
]


def everything_shown(error):
    """The traceback, and the messages of the contexts that it leaves out."""
    shown = [*traceback.format_exception(error), repr(error), repr(error.__context__)]
    return "".join(shown).lower()


@pytest.mark.parametrize(("parse", "stored"), REFUSING, ids=range(len(REFUSING)))
def test_a_refusal_does_not_show_the_value(parse, stored):
    """RUN-PARSE-QUIET: code that asks for it finds it in `stored`."""
    with pytest.raises(NotParsed, match="'k' of workflow 'w'") as refused:
        parsed("w", "k", parse, stored)
    assert "7f3a91" not in everything_shown(refused.value)
    assert "7f3a91" in refused.value.stored


@pytest.mark.parametrize(
    "value",
    [
        TOKEN + "\udc80",
        Grant(TOKEN, TOKEN),
        Cat.model_construct(kind=TOKEN),
        [datetime(1987, 3, 9)],
    ],
    ids=range(4),
)
async def test_what_cannot_be_written_is_not_shown(value):
    """RUN-PARSE-QUIET"""
    with pytest.raises(NotEncodable) as refused:
        await start(MemoryDurable(), "w", value)
    assert "7f3a91" not in everything_shown(refused.value)
    assert "1987" not in str(refused.value)


async def test_the_error_of_a_codec_does_not_show_the_value():
    """RUN-PARSE-QUIET"""

    class Refusing(JsonCodec):
        def encode(self, value):
            raise TypeError(f"cannot encode {value!r}")

    with pytest.raises(NotEncodable, match="TypeError: cannot encode") as refused:
        await start(MemoryDurable(codec=Refusing()), "w", Grant(TOKEN, 1))
    assert "7f3a91" not in "".join(traceback.format_exception(refused.value))


async def test_the_result_of_a_step_reaches_neither_the_log_nor_the_reason(caplog):
    """RUN-PARSE-QUIET"""
    store = MemoryDurable()

    async def log_in() -> Grant:
        return Grant(TOKEN, "3600")

    async def body(run):
        await run.step("log in", log_in)

    await start(store, "w")
    await Worker(store).settle(body)
    reason = (await status(store, "w")).reason
    assert "at ['expires_in']: it is of type str, and must be exactly int" in reason
    assert "7f3a91" not in reason + caplog.text + (await store.failure("w")).trace


def test_a_refusal_lists_five_errors_of_pydantic_and_counts_the_rest():
    with pytest.raises(NotParsed, match=r"\.4: [^;]*; and 2 more$"):
        parsed("w", "k", pydantic.RootModel[list[int]], [TOKEN] * 7)
