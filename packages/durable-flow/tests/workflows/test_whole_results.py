"""A result of which its declared type would drop a part is stored, and refused to that reader."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

import pydantic
import pytest
from hiding_codecs import Reversing

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import ManualClock
from durable_core import JsonCodec, NotParsed
from durable_flow import (
    BlockingRun,
    Finished,
    NotEncodable,
    Run,
    Saga,
    Worker,
    entity,
    result_of,
    workflow,
)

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
    assert await durable_flow.runtime.result(store, "find/1") == Finished({"numbers": [1, 2]})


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


CALLS = {
    "child": lambda run, pay, _: run.child("pay", pay, 1),
    "children": lambda run, pay, _: run.children("pay", pay, {1: None}),
    "ask": lambda run, _, till: run.ask("pay", till, 1, 5),
}


def careful(style, call, declared, effects):
    """Returns a program that refunds after any failure of its payment."""
    _, *others = paying(declared, effects)

    def refund() -> None:
        effects.append("refunded")

    async def catching(run: Run) -> None:
        try:
            await CALLS[call](run, *others)
        except Exception:
            await run.step("refund", refund)

    def blocking(run: BlockingRun) -> None:
        try:
            CALLS[call](run, *others)
        except Exception:
            run.step("refund", refund)

    async def gathering(run: Run) -> None:
        (paid,) = await asyncio.gather(CALLS[call](run, *others), return_exceptions=True)
        if isinstance(paid, Exception):
            await run.step("refund", refund)

    async def undoing(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            await CALLS[call](run, *others)

    function = {"except": catching, "def": blocking, "gather": gathering, "saga": undoing}[style]
    return workflow(name="order")(function), *others


async def refused_order(style, call, effects):
    """Returns the store and its clock once the order's first attempt has failed."""
    clock, program = ManualClock(), careful(style, call, Payment, effects)
    store = MemoryDurable(clock=clock)
    await program[0].start(store, 1)
    await Worker(store).settle(program)
    assert LOSS in (await program[0].failure(store, 1)).reason
    return store, clock


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("style", ["except", "def", "gather", "saga"])
async def test_a_caller_cannot_take_the_refusal_for_a_failure(style, call):
    """RUN-TYPED-WHOLE-RESULT"""
    effects = []
    store, clock = await refused_order(style, call, effects)
    clock.advance(timedelta(minutes=1))
    await Worker(store).settle(careful(style, call, Card, effects))
    assert await durable_flow.runtime.result(store, "order/1") == Finished(None)
    assert effects in (["charged"], ["booked"])


@pytest.mark.parametrize("call", CALLS)
async def test_a_saga_that_is_held_up_by_the_refusal_can_be_cancelled(call):
    effects = []
    store, clock = await refused_order("saga", call, effects)
    await durable_flow.runtime.cancel(store, "order/1")
    for _ in range(25):
        await Worker(store).settle(careful("saga", call, Payment, effects))
        clock.advance(timedelta(hours=1))
    assert (await durable_flow.runtime.result(store, "order/1")).cancelled
    assert effects[1:] == ["refunded"]


async def test_a_waiter_cannot_catch_the_refusal():
    """RUN-TYPED-WHOLE-RESULT"""
    store, find = MemoryDurable(), finding(Payment, CARD)
    await run_to_end(store, find)

    @workflow
    async def order(run: Run) -> None:
        with suppress(Exception):
            await result_of(run, "found", find, 1)

    await run_to_end(store, order)
    assert LOSS in (await order.failure(store, 1)).reason


async def test_twin_a_parent_catches_a_result_of_another_type():
    find = finding(str, "five")

    @workflow
    async def order(run: Run) -> int:
        try:
            return await run.child("find", find, 1, returns=int)
        except NotParsed:
            return 0

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle([order, find])
    assert await order.result(store, 1) == Finished(0)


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
