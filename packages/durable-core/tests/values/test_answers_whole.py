"""An answer of a subclass is refused if the wait would drop its fields."""

from dataclasses import dataclass, make_dataclass
from typing import TypedDict

import pydantic
import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, NotAsked
from durable_flow.runtime import Worker, answer, result, signal, start


@dataclass
class Payment:
    cents: int


@dataclass
class Card(Payment):
    number: str


@dataclass
class Checked(Payment):
    pass


class Row(TypedDict):
    paid: Payment


class User(pydantic.BaseModel):
    name: str


class Admin(User):
    rights: str


CARD = Card(500, "4242")
PAYMENT_AFTER_A_DEPLOY = make_dataclass("Payment", ["cents", "currency"])


async def waiting_for(declared):
    async def body(run):
        return repr(await run.awaiting("paid", declared))

    store = MemoryDurable()
    await start(store, "w")
    await Worker(store).settle(body)
    return store, body


@pytest.mark.parametrize("send", [answer, signal])
@pytest.mark.parametrize(
    ("declared", "value", "problem"),
    [
        (Payment, CARD, "it is of type Card, and would come back as Payment, without 'number'"),
        (list[Payment | None], [None, CARD], r"'\[1\]' is of type Card"),
        (tuple[int, Row], (1, {"paid": CARD}), r"'\[1\].paid' is of type Card"),
        (dict[str, User], {"a": Admin(name="ada", rights="all")}, "without 'rights'"),
    ],
)
async def test_a_subclass_with_more_fields_is_refused(send, declared, value, problem):
    """RUN-ANSWER-WHOLE"""
    store, _ = await waiting_for(declared)
    before = dict(await store.checkpointer.load("w"))
    with pytest.raises(NotAsked, match=problem):
        await send(store, "w", "paid", value)
    assert await store.checkpointer.load("w") == before


@pytest.mark.parametrize(
    ("declared", "value", "read"),
    [
        (Payment | Card, CARD, CARD),
        (Payment | dict, CARD, {"cents": 500, "number": "4242"}),
        (Payment, Checked(5), Payment(5)),
        (Payment, {"cents": 5, "attempt": 2}, Payment(5)),
        (Payment, PAYMENT_AFTER_A_DEPLOY(5, "EUR"), Payment(5)),
    ],
)
async def test_twin_other_answers_count(declared, value, read):
    """RUN-ANSWER-WHOLE"""
    store, body = await waiting_for(declared)
    await signal(store, "w", "paid", value)
    await Worker(store).settle(body)
    assert await result(store, "w", str) == Finished(repr(read))
