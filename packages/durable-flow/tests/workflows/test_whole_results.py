"""A result of which its declared type would drop a part is stored, and refused to that reader."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

import pydantic
import pytest
from hiding_codecs import Reversing

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import JsonCodec, NotParsed
from durable_flow import Finished, NotEncodable, Run, Worker, entity, workflow

LOSS = "is of type Card, and would come back as Payment, without 'number': declare the subclass"


@dataclass
class Payment:
    cents: int


@dataclass
class Card(Payment):
    number: str


class Cash(Payment):
    pass


class Door(Enum):
    OPEN = "open"


class Ticket(Enum):
    OPEN = "open"


class Rows(pydantic.BaseModel):
    numbers: Iterable[int]


@dataclass
class Till:
    paid: list[int] = field(default_factory=list)


CARD = Card(5, "4242")


def finding(declared, value):
    @workflow(name="find")
    async def find(run: Run) -> declared:
        return value

    return find


async def run_to_end(store, function):
    await function.start(store, 1)
    await Worker(store).settle([function])


@pytest.mark.parametrize("codec", [JsonCodec(), Reversing()], ids=["json", "wrapped"])
@pytest.mark.parametrize(
    ("declared", "corrected", "value"),
    [
        (Payment, Card, CARD),
        (list[Payment], list[Card], [CARD]),
        (Door | Ticket, Ticket, Ticket.OPEN),
    ],
    ids=["whole", "item", "enum"],
)
async def test_a_result_is_refused_until_its_type_is_corrected(codec, declared, corrected, value):
    """RUN-TYPED-WHOLE-RESULT"""
    store, find = MemoryDurable(codec=codec), finding(declared, value)
    await run_to_end(store, find)
    with pytest.raises(NotParsed, match="would come back as"):
        await find.result(store, 1)
    assert await finding(corrected, value).result(store, 1) == Finished(value)


@pytest.mark.parametrize(
    ("declared", "value", "read"),
    [
        (Payment, Cash(5), Payment(5)),
        (Payment, {"cents": 5, "note": ""}, Payment(5)),
        (object, CARD, {"cents": 5, "number": "4242"}),
    ],
    ids=["no further field", "dict", "untyped"],
)
async def test_twin_a_result_that_loses_no_field_is_read(declared, value, read):
    store, find = MemoryDurable(), finding(declared, value)
    await run_to_end(store, find)
    assert await find.result(store, 1) == Finished(read)


async def test_twin_the_check_uses_up_no_iterator():
    store = MemoryDurable()
    await run_to_end(store, finding(Rows, Rows(numbers=iter([1, 2]))))
    assert await durable_core.result(store, "find/1") == Finished({"numbers": [1, 2]})


async def test_twin_a_result_that_was_stored_without_the_note_is_read_as_before():
    store = MemoryDurable()
    await run_to_end(store, finding(object, CARD))
    assert await finding(Payment, CARD).result(store, 1) == Finished(Payment(5))


def paying(declared, effects):
    @workflow(name="pay")
    async def pay(run: Run) -> declared:
        await run.step("charge", effects.append, "charged", returns=type(None))
        return CARD

    @entity(name="till")
    async def till(run: Run, cents: int, state: Till) -> declared:
        await run.step("book", effects.append, "booked", returns=type(None))
        state.paid.append(cents)
        return CARD

    @workflow(name="order")
    async def order(run: Run, by_child: bool) -> str:
        paid = await (run.child("pay", pay, 1) if by_child else run.ask("pay", till, 1, 5))
        return paid.number

    return order, pay, till


@pytest.mark.parametrize("by_child", [True, False])
async def test_a_caller_goes_on_after_the_fix_and_no_effect_is_repeated(by_child):
    """RUN-TYPED-WHOLE-RESULT"""
    clock, effects = ManualClock(), []
    store = MemoryDurable(clock=clock)
    order, *others = paying(Payment, effects)
    await order.start(store, 1, by_child)
    await Worker(store).settle([order, *others])
    assert LOSS in (await order.failure(store, 1)).reason

    clock.advance(timedelta(minutes=1))
    await Worker(store).settle(paying(Card, effects))
    assert await order.result(store, 1) == Finished("4242")
    assert len(effects) == 1


@pytest.mark.parametrize("steps", [True, False])
async def test_a_reply_is_refused_and_its_message_is_handled_once(tmp_path, steps):
    """RUN-TYPED-WHOLE-RESULT"""

    def till_of(declared):
        @entity(name="till", steps=steps)
        def till(_run, cents: int, state: Till) -> declared:
            state.paid.append(cents)
            return CARD

        return till

    till = till_of(Payment)
    async with durable_core.open(f"sqlite:///{tmp_path}/shop.db") as store:
        await till.send(store, 1, 5, once="first")
        await Worker(store).settle([till])
        with pytest.raises(NotParsed, match=LOSS):
            await till.ask(store, 1, 5, once="first")
        assert await till_of(Card).ask(store, 1, 5, once="first") == CARD
        assert await till.state(store, 1) == Till([5])


async def test_a_refusal_is_not_logged_as_well(caplog):
    @dataclass
    class Base:  # of this test alone, because each warning comes once in a process
        cents: int

    @dataclass
    class Wider(Base):
        only_here: str

    @workflow
    async def take(run: Run, given: Base) -> Base:
        return Wider(5, "")

    @entity
    async def keep(run: Run, given: list[Base]) -> None: ...

    store = MemoryDurable()
    with pytest.raises(NotEncodable):
        await take.start(store, 1, Wider(5, ""))
    with pytest.raises(NotEncodable):
        await keep.send(store, 1, [Wider(5, "")], once=1)
    await take.start(store, 1, Base(5))
    await Worker(store).settle([take])
    with pytest.raises(NotParsed):
        await take.result(store, 1)
    assert not caplog.text
