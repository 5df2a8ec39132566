"""The classes of states, messages and replies, and what a deploy may change in them."""

from dataclasses import dataclass, field, make_dataclass
from datetime import datetime
from decimal import Decimal
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from entity_bench import DAY, HOUR, MINUTE, Bench
from pydantic import AwareDatetime, BaseModel, model_validator

from durable_core import SizeLimits, set_limits
from durable_core.errors import Misconfigured
from durable_flow import entity
from durable_flow.runtime import Again, Run, revive


@dataclass
class Add:
    item: str


@dataclass
class Remove:
    item: str


def basket_for(annotation):
    @entity
    async def basket(run: Run, message: annotation, seen: list[str]) -> None:
        seen.append(repr(message))

    return basket


async def test_classes_with_the_same_fields_need_no_tags():
    """RUN-ENTITY-MESSAGE"""
    basket = basket_for(Add | Remove | int | None)
    bench = Bench(basket)
    messages = [Remove("tea"), Add("tea"), 5, None]
    for number, message in enumerate(messages):
        await basket.send(bench.store, 1, message, once=number)
    await bench.work()
    assert await basket.state(bench.store, 1) == [repr(message) for message in messages]


@pytest.mark.parametrize("message", ["tea", {"item": "tea"}, Add(5), None])
async def test_a_message_that_does_not_fit_is_refused_before_anything_is_written(message):
    """RUN-ENTITY-MESSAGE"""
    basket, bench = basket_for(Add | Remove), Bench()
    with pytest.raises(Misconfigured, match="does not take this message"):
        await basket.send(bench.store, 1, message, once="e")
    assert await bench.ids() == []


async def test_a_worker_that_lacks_the_class_of_a_message_does_not_take_it_for_another():
    """RUN-ENTITY-MESSAGE"""
    new = basket_for(Add | Remove)
    bench = Bench(basket_for(Add))
    await new.send(bench.store, 1, Remove("tea"), once="e")
    await bench.work()
    assert "takes no message of class Remove" in await bench.failure()

    bench.functions = [new]
    await revive(bench.store, "basket/1/e")
    await bench.work()
    assert await new.state(bench.store, 1) == [repr(Remove("tea"))]


class Booking(BaseModel):
    starts: AwareDatetime
    price: Decimal


class Calendar(BaseModel):
    bookings: list[Booking] = []
    reminded: list[Booking] = []

    def timers(self):
        return [(booking.starts - HOUR, Reminder(booking=booking)) for booking in self.bookings]


class Reminder(BaseModel):
    booking: Booking


@dataclass
class Visit:
    at: datetime | None = None


async def test_models_of_pydantic_are_states_messages_timers_and_replies():
    @entity(timers=Calendar.timers)
    async def room(run: Run, message: Booking | Reminder, calendar: Calendar) -> Calendar:
        if isinstance(message, Booking):
            calendar.bookings.append(message)
        else:
            calendar.reminded.append(message.booking)
        return calendar

    bench = Bench(room)
    starts = datetime(2030, 1, 2, 9, tzinfo=ZoneInfo("America/New_York"))
    booking = Booking(starts=starts, price=Decimal("19.90"))
    for _ in range(2):
        assert await bench.ask(room, 1, booking, "e") == Calendar(bookings=[booking])
    await bench.work(after=7 * DAY)
    assert await room.state(bench.store, 1) == Calendar(bookings=[booking], reminded=[booking])


async def test_a_time_keeps_its_offset_in_a_message_a_state_and_a_reply():
    @entity
    async def guest(run: Run, at: datetime, visit: Visit) -> datetime:
        visit.at = at
        return at

    bench = Bench(guest)
    sent = datetime(2030, 7, 1, 9, tzinfo=ZoneInfo("Asia/Kolkata"))
    reply = await bench.ask(guest, 1, sent, "e")
    stored = (await guest.state(bench.store, 1)).at
    assert reply.isoformat() == stored.isoformat() == "2030-07-01T09:00:00+05:30"


class Deploys(Bench):
    """Runs each change with its own class for the state."""

    async def change(self, state_class, change):
        @entity
        async def record(run: Run, _message: None, state: state_class) -> None:
            change(state)

        self.functions = [record]
        await record.send(self.store, 1, None, once=uuid4())
        await self.work()
        return await record.state(self.store, 1)


def assign(**values):
    return lambda state: vars(state).update(values)


Old = make_dataclass("State", [("count", int, 0)])
New = make_dataclass("State", [("count", int, 0), ("note", str, "")])


async def test_a_field_that_the_class_lacks_is_kept_with_a_warning(caplog):
    """RUN-ENTITY-FIELDS: so a rollback loses nothing."""
    deploys = Deploys()
    await deploys.change(New, assign(note="keep me"))
    assert await deploys.change(Old, assign(count=1)) == Old(1)
    assert caplog.messages == ["entity 'record' keeps the field 'note', which its class lacks"]
    assert await deploys.change(New, assign()) == New(1, "keep me")


async def test_such_a_field_in_a_nested_class_fails_the_request():
    """RUN-ENTITY-FIELDS"""
    old, new = (
        make_dataclass("Outer", [("parts", list[inner], field(default_factory=list))])
        for inner in (Old, New)
    )
    deploys = Deploys()
    await deploys.change(new, assign(parts=[New(1, "keep me")]))
    await deploys.change(old, assign())
    assert "has a field 'parts.*.note'" in await deploys.failure()


async def test_a_field_that_a_validator_renames_is_not_applied_again():
    """RUN-ENTITY-FIELDS"""

    class Renamed(BaseModel):
        cents: int = 0

        @model_validator(mode="before")
        @classmethod
        def _from_count(cls, stored):
            return {"cents": stored["count"]} if "count" in stored else stored

    def withdraw(state):
        state.cents -= 30

    deploys = Deploys()
    await deploys.change(Old, assign(count=100))
    assert [(await deploys.change(Renamed, withdraw)).cents for _ in range(2)] == [70, 40]


async def test_a_key_that_the_function_removes_from_a_dict_is_gone():
    """RUN-ENTITY-FIELDS"""
    deploys = Deploys()
    await deploys.change(dict[str, int], lambda state: state.update(a=1, b=2))
    assert await deploys.change(dict[str, int], lambda state: state.pop("a")) == {"b": 2}


async def test_a_state_that_could_not_be_read_again_fails_the_request_that_made_it():
    deploys = Deploys()
    await deploys.change(Old, assign(count=1))
    assert await deploys.change(Old, assign(count="many")) == Old(1)
    assert "count" in await deploys.failure()


async def test_the_state_outlasts_a_deploy_without_a_parameter_for_it():
    @entity(name="record")
    async def stateless(run: Run, _message: None) -> None: ...

    deploys = Deploys(stateless)
    await deploys.change(Old, assign(count=1))
    deploys.functions = [stateless]
    await deploys.ask(stateless, 1, None, "e")
    assert await deploys.change(Old, assign()) == Old(1)


@dataclass
class Invitation:
    count: int = 0
    token: UUID = field(default_factory=uuid4)


@pytest.mark.parametrize("is_new_field", [False, True], ids=["a new key", "a new field"])
async def test_a_default_that_varies_is_the_same_in_each_pass_and_in_the_state(is_new_field):
    """RUN-ENTITY-NEW"""
    tokens = []

    @entity
    async def record(run: Run, _message: None, state: Invitation) -> None:
        tokens.append(state.token)
        await run.sleep("nap", MINUTE)

    deploys = Deploys()
    if is_new_field:
        await deploys.change(Old, assign(count=1))
    deploys.functions = [record]
    for once in "first", "second":
        await record.send(deploys.store, 1, None, once=once)
        await deploys.work()
        await deploys.work(after=MINUTE)
    assert tokens == 4 * [(await record.state(deploys.store, 1)).token]


@pytest.mark.parametrize(
    ("reply", "advice"), [(Again(1), "has returned Again"), (object(), "NotEncodable")]
)
async def test_a_wrong_reply_fails_the_request_and_leaves_the_state(reply, advice):
    """RUN-ENTITY-COMMIT"""

    @entity
    async def odd(run: Run, number: int, numbers: list[int]):
        numbers.append(number)
        return reply

    bench = Bench(odd)
    await odd.send(bench.store, 1, 1, once="e")
    await bench.work()
    assert advice in await bench.failure()
    assert await odd.state(bench.store, 1) == []


@entity
async def notes(run: Run, text: str, state: dict[str, str]) -> None:
    state["last" if text.startswith("replace") else text[:8]] = text


async def test_a_state_and_a_message_may_together_exceed_the_limit_for_a_value():
    """RUN-ENTITY-LINE"""
    bench = Bench(notes)
    set_limits(bench.store, SizeLimits(value=2_000))
    for digit in "12":
        await notes.send(bench.store, 1, "replace" + 1_500 * digit, once=digit)
    await bench.work()
    assert await notes.state(bench.store, 1) == {"last": "replace" + 1_500 * "2"}


async def test_a_state_above_that_limit_fails_only_its_request():
    """RUN-ENTITY-LINE"""
    bench = Bench(notes)
    set_limits(bench.store, SizeLimits(value=2_000))
    for digit in "12":
        await notes.send(bench.store, 1, 1_500 * digit, once=digit)
    await bench.work()
    assert await bench.ids(state="failed") == ["notes/1/2"]
    assert (await bench.status("notes/1")).state in ("waiting", "sleeping")


async def test_waiting_messages_do_not_count_against_the_limit_for_records():
    """RUN-ENTITY-LINE"""
    bench = Bench(notes)
    set_limits(bench.store, SizeLimits(records=10))
    for number in range(20):
        await notes.send(bench.store, 1, str(number), once=number)
    await bench.work()
    assert len(await notes.state(bench.store, 1)) == 20


async def test_a_line_outlasts_workers_that_lack_its_entity():
    """RUN-ENTITY-LINE"""
    bench = Bench(basket_for(int))
    await notes.send(bench.store, 1, "kept", once="e")
    for _ in range(3):
        await bench.work(after=DAY)
    bench.functions = [notes]
    await bench.work(after=HOUR)
    assert await notes.state(bench.store, 1) == {"kept": "kept"}
