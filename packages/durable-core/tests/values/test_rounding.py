"""An integer that no float equals is not read as a float."""

from dataclasses import dataclass

import msgspec
import pydantic
import pytest
from shop import Shop

from durable_core import Finished, NotParsed
from durable_core.errors import DurableError
from durable_flow.runtime import Run, answer, start

ODD = 2**53 + 1


@dataclass
class Plain:
    amount: float
    number: int = 0


class Model(pydantic.BaseModel):
    amount: float
    number: int = 0


class Struct(msgspec.Struct):
    amount: float
    number: int = 0


async def read_as(declared, value):
    """Returns what a workflow gets for its input, or the error."""
    read = []

    async def body(run: Run):
        try:
            read.append(await run.input(declared))
        except NotParsed as error:
            read.append(error)

    shop = Shop()
    await start(shop.store, "w", value)
    await shop.settle(body)
    return read[0]


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (float, ODD),
        (float, -ODD),
        pytest.param(float, 10**400, id="huge"),
        (float | None, ODD),
        (dict[str, list[float]], {"a": [1, ODD]}),
        *((kind, {"amount": ODD, "number": ODD}) for kind in (Plain, Model, Struct)),
    ],
)
async def test_it_is_refused(declared, value):
    refusal = await read_as(declared, value)
    assert isinstance(refusal, NotParsed)
    assert "a float would round" in str(refusal)


@pytest.mark.parametrize("kind", [Plain, Model, Struct])
async def test_what_stays_the_same_is_read(kind):
    assert await read_as(float | int, ODD) == ODD
    for amount in (2**53, 2.0**53, 2**60):
        read = await read_as(kind, {"amount": amount, "number": ODD})
        assert read == kind(amount=float(amount), number=ODD)


async def test_such_an_answer_is_refused_before_it_is_written():
    async def body(run: Run):
        return await run.awaiting("amount", float)

    shop = Shop()
    await start(shop.store, "w")
    await shop.settle(body)
    with pytest.raises(DurableError, match="a float would round"):
        await answer(shop.store, "w", "amount", ODD)
    await answer(shop.store, "w", "amount", 2)
    await shop.settle(body)
    assert await shop.result("w") == Finished(2.0)
