"""Fields of a message that its class does not read: from a program, and typed by hand."""

import re
from dataclasses import dataclass, field
from typing import Annotated, Literal
from uuid import UUID, uuid4

import msgspec
import pytest
from entity_bench import Bench
from pydantic import (
    AliasChoices,
    AliasPath,
    BaseModel,
    ConfigDict,
    Field,
    RootModel,
    computed_field,
    field_validator,
    model_serializer,
    model_validator,
)

from durable_core import GiveUp
from durable_flow import entity
from durable_flow.entities._records.forms import ONCE
from durable_flow.runtime import Run, send


@dataclass
class Pause:
    days: int


@dataclass
class Cancel: ...


@dataclass
class Stamped:
    token: UUID = field(default_factory=uuid4)


@dataclass
class Deposit:
    cents: int


@dataclass
class Refund:
    cents: int
    reason: str = ""


@dataclass
class Command:
    action: Pause | Cancel


class Paid(BaseModel):
    type: Literal["paid"]


class Failed(BaseModel):
    type: Literal["failed"]


class Aliased(BaseModel):
    seats: int = Field(1, validation_alias="Seats")
    model_config = ConfigDict(populate_by_name=True)


class Renamed(BaseModel):
    seats: int = 1

    @model_validator(mode="before")
    @classmethod
    def _from_places(cls, stored):
        return {"seats": stored["places"]} if "places" in stored else stored


class Open(BaseModel, extra="allow"): ...


class Lowered(BaseModel):
    seats: int = 1

    @model_validator(mode="wrap")
    @classmethod
    def _lower(cls, stored, handler):
        return handler({name.lower(): part for name, part in stored.items()})


class Chosen(BaseModel):
    seats: int = Field(1, validation_alias=AliasChoices("n", AliasPath("order", "seats")))


class Team(BaseModel):
    deposit: Deposit

    @field_validator("deposit", mode="before")
    @classmethod
    def _from_amount(cls, stored):
        return {"cents": stored["amount"]}


class Computed(BaseModel):
    @computed_field
    def seats(self) -> int:
        return 1


class Versioned(BaseModel):
    @model_serializer(mode="wrap")
    def _with_version(self, handler):
        return {**handler(self), "version": 2}


class Tagged(msgspec.Struct, tag=True): ...


class Plan(Bench):
    def __init__(self, annotation):
        @entity
        async def plan(run: Run, message: annotation, handled: list[str]) -> None:
            handled.append(type(message).__name__)

        super().__init__(plan)
        self.plan = plan

    async def handle(self, *messages):
        for number, message in enumerate(messages, 1):
            await self.plan.send(self.store, 7, message, once=number)
        return await self._handled()

    async def handle_typed(self, value, **kind):
        """Sends what `durable send` does."""
        await self.plan._address.letter(7, Pause(1), "first").post(self.store)
        message = {"value": value, "by_hand": True, **kind}
        await send(self.store, "plan/7", {ONCE: "typed", "message": message})
        return (await self._handled())[1:]

    async def _handled(self):
        await self.work()
        return await self.plan.state(self.store, 7)


@pytest.mark.parametrize(
    ("annotation", "typed", "reason"),
    [
        (Cancel, {"day": 7}, "as Cancel, which has no field 'day'.*Did you mean 'days'"),
        (Cancel, {"type": "ping"}, "as Cancel, which has no field 'type'"),
        (Stamped, {"day": 7}, "as Stamped, which has no field 'day'"),
        (Annotated[Cancel, "a note"], {"day": 7}, "as Cancel, which has no field 'day'"),
        (list[Pause | Cancel], [{"days": 1}, {"day": 7}], "as Cancel, which has no field 'day'"),
        (Command, {"action": {"day": 7}}, "as Cancel, which has no field 'day'"),
        (Deposit | Refund, {"cents": 5, "reson": "late"}, "as Deposit.*Did you mean 'reason'"),
        (Deposit | Refund, {"cents": 5, "REASON": "late"}, "as Deposit.*Did you mean 'reason'"),
        (Literal["end"], {"day": 7}, "takes Pause or 'end', and none has .*'day': write 'days'"),
        (Literal["end"], 7, "takes Pause or 'end', and not this int"),
    ],
)
async def test_a_mistyped_field_runs_no_other_class(annotation, typed, reason):
    """RUN-ENTITY-MESSAGE"""
    bench = Plan(Pause | annotation)
    assert await bench.handle_typed(typed) == []
    assert re.search(reason, await bench.failure())


@pytest.mark.parametrize(
    ("annotation", "typed", "handled"),
    [
        (Cancel, {}, "Cancel"),
        (Cancel, {"days": 7, "livemode": True}, "Pause"),
        (Deposit | Refund, {"cents": 5, "livemode": True}, "Deposit"),
        (Aliased, {"Seats": 1}, "Aliased"),
        (Renamed, {"places": 1}, "Renamed"),
        (Lowered, {"DAY": 1, "SEATS": 1}, "Lowered"),
        (Open, {"day": 7}, "Open"),
        (dict[str, int], {"day": 7}, "dict"),
        (list[Cancel], [{"day": 7}], "list"),
    ],
)
async def test_twin_a_typed_message_that_names_its_class_is_handled(annotation, typed, handled):
    assert await Plan(Pause | annotation).handle_typed(typed) == [handled]


async def test_twin_an_operator_may_name_a_class_that_reads_no_field():
    assert await Plan(Pause | Cancel).handle_typed({"type": "ping"}, kind="Cancel") == ["Cancel"]


async def test_twin_a_program_may_sort_its_webhooks_into_a_class_without_fields(caplog):
    assert await Plan(Pause | Cancel).handle({"type": "ping"}) == ["Cancel"]
    assert "ignores the field 'type' of a message, which its class Cancel lacks" in caplog.text


TIPPED = {"cents": 5, "tip": 1}


@pytest.mark.parametrize(
    ("annotation", "message", "kind"),
    [
        (Deposit, TIPPED, "Deposit"),
        (Annotated[Paid | Failed, Field(discriminator="type")], {"type": "paid", "tip": 1}, "Paid"),
        (list[Deposit], [{"cents": 1}, TIPPED, TIPPED], "Deposit"),
        (tuple[int, Deposit], (1, TIPPED), "Deposit"),
        (dict[str, Deposit], {"ann": TIPPED, "bob": TIPPED}, "Deposit"),
        (dict[int, list[Deposit]], {1: [TIPPED]}, "Deposit"),
        (RootModel[list[Paid]], [{"type": "paid", "tip": 1}], "Paid"),
        (Command, {"action": {"days": 1, "tip": 1}}, "Pause"),
        (Stamped, {"tip": 1}, "Stamped"),
    ],
)
async def test_a_dropped_field_is_logged_once_for_each_form(annotation, message, kind, caplog):
    """RUN-ENTITY-MESSAGE"""
    assert len(await Plan(annotation).handle(message, message)) == 2
    (warning,) = caplog.messages
    assert (
        warning == f"plan/7/1: ignores the field 'tip' of a message, which its class {kind} lacks"
    )


async def test_each_class_gets_its_own_warning(caplog):
    await Plan(Deposit | Pause).handle(TIPPED, {"days": 1, "tip": 1})
    assert caplog.text.count("ignores the field 'tip'") == 2


@pytest.mark.parametrize(
    ("annotation", "message"),
    [
        (Aliased, {"Seats": 1}),
        (Renamed, {"places": 3}),
        (Open, {"a": 1}),
        (dict, {"a": {"b": 1}}),
        (Lowered, {"SEATS": 3}),
        (Chosen, {"order": {"seats": 3}}),
        (Team, {"deposit": {"amount": 5}}),
        (Computed, Computed()),
        (Versioned, Versioned()),
        (Tagged, Tagged()),
    ],
)
async def test_twin_a_field_that_is_read_is_not_logged(annotation, message, caplog):
    assert len(await Plan(annotation).handle(message)) == 1
    assert caplog.messages == []


async def test_a_sender_cannot_fill_the_log_with_names_of_fields(caplog, monkeypatch):
    monkeypatch.setattr("durable_flow.entities._sending.messages._MOST_LOGGED", 3)
    await Plan(Cancel).handle(*({name: 1} for name in "abcdef"))
    assert len(caplog.messages) == 3


async def test_the_dropped_fields_of_a_class_share_one_line(caplog):
    await Plan(Cancel).handle(dict.fromkeys("abcdefg"))
    (warning,) = caplog.messages
    assert "ignores the fields 'a', 'b', 'c', 'd', 'e' and 2 more of a message" in warning


async def test_a_field_is_logged_beside_one_that_a_validator_reads(caplog):
    await Plan(Renamed).handle({"places": 3, "tip": 1})
    (warning,) = caplog.messages
    assert "ignores the field 'tip' of" in warning


@pytest.mark.parametrize("is_typed", [False, True], ids=["from a program", "by hand"])
async def test_a_validator_gets_only_what_was_sent(is_typed):
    """RUN-ENTITY-MESSAGE"""
    seen = []

    class Payment(BaseModel):
        cents: int

        @model_validator(mode="before")
        @classmethod
        def _in_euros(cls, stored):
            seen.append(stored)
            if stored["currency"] != "eur":
                raise GiveUp("only euros")
            return stored

    bench = Plan(Pause | Payment)
    sent = {"cents": 5, "currency": "eur", "livemode": True}
    assert await (bench.handle_typed if is_typed else bench.handle)(sent) == ["Payment"]
    assert [one for one in seen if one != sent] == []


async def test_a_mistyped_kind_is_told_the_classes():
    bench = Plan(Pause | Cancel)
    assert await bench.handle_typed({"days": 7}, kind="pause") == []
    assert "The classes for --kind: Pause, Cancel" in await bench.failure()


@dataclass
class Withdraw:
    cents: int


@dataclass
class Fee:
    cents: int
    rule: str = ""


@pytest.mark.parametrize(
    ("annotation", "fitting"),
    [
        (Deposit | Withdraw | Pause, "Deposit and Withdraw"),
        (Deposit | Withdraw | Pause | Literal["end"], "Deposit and Withdraw"),
        (Refund | Fee | Pause, "Refund and Fee"),
    ],
)
async def test_a_message_that_fits_several_classes_is_told_them(annotation, fitting):
    """RUN-ENTITY-MESSAGE"""
    bench = Plan(annotation)
    assert await bench.handle_typed({"cents": 5}) == []
    advice = "skip this request, and send it again with --kind"
    assert f"fits {fitting}: {advice}" in await bench.failure()


@pytest.mark.parametrize(
    ("annotation", "meant"),
    [(Deposit | Refund, "Deposit"), (Refund | Deposit, "Deposit"), (Refund, "Refund")],
)
async def test_twin_the_fields_of_a_message_may_decide_its_class(annotation, meant):
    assert await Plan(Pause | annotation).handle_typed({"cents": 5}) == [meant]


@dataclass
class Tip:
    cents: int

    def __post_init__(self):
        if self.cents <= 0:
            raise GiveUp("a tip is positive")


async def test_a_message_is_not_refused_by_the_check_of_another_class():
    bench = Plan(Tip | Fee | Pause)
    assert await bench.handle_typed({"cents": 0, "rule": "waived"}) == ["Fee"]


async def test_twin_a_message_is_refused_by_the_check_of_its_own_class(caplog):
    assert await Plan(Tip | Pause).handle_typed({"cents": 0}) == []
    assert "is refused, and leaves the state as it was: a tip is positive" in caplog.text


@dataclass
class Discount:
    cents: int
    reason: str

    def __post_init__(self):
        raise GiveUp("there are no discounts")


async def test_the_correction_of_a_typo_does_not_use_up_the_message():
    bench = Plan(Pause | Deposit | Discount)
    assert await bench.handle_typed({"cents": 5, "reson": "late"}) == []
    assert "Did you mean 'reason'" in await bench.failure()


@dataclass
class Upgrade:
    plan: str
    seats: int = 1
    line1: str = ""


@dataclass
class Order:
    upgrade: Upgrade


@pytest.mark.parametrize(
    ("annotation", "typed", "kind", "meant"),
    [
        (Upgrade, {"plan": "pro", "seat": 20}, {"kind": "Upgrade"}, "seats"),
        (Upgrade, {"plan": "pro", "saets": 20}, {}, "seats"),
        (Upgrade, {"plan": "pro", "SEATS": 20}, {}, "seats"),
        (Order, {"upgrade": {"plan": "pro", "seat": 20}}, {"kind": "Order"}, "seats"),
        (Chosen, {"seat": 20}, {"kind": "Chosen"}, "seats"),
    ],
)
async def test_a_mistyped_field_does_not_get_its_default(annotation, typed, kind, meant):
    """RUN-ENTITY-MESSAGE"""
    bench = Plan(Pause | annotation)
    assert await bench.handle_typed(typed, **kind) == []
    assert f"skip this request, and send it again with {meant!r}" in await bench.failure()


@pytest.mark.parametrize(
    ("annotation", "typed"),
    [
        (Upgrade, {"plan": "pro", "seats": 2, "seat": "aisle"}),
        (Upgrade, {"plan": "pro", "livemode": True, "line2": "floor 3"}),
        (Chosen, {"n": 2, "seat": "aisle"}),
    ],
)
async def test_twin_a_further_field_is_no_typo(annotation, typed):
    name = annotation.__name__
    assert await Plan(Pause | annotation).handle_typed(typed, kind=name) == [name]


@pytest.mark.parametrize(
    ("annotation", "named"),
    [(Deposit | Withdraw | Literal["open"], "Withdraw"), (Deposit | Refund, "Refund")],
)
async def test_a_class_that_is_named_in_a_field_is_told_the_option(annotation, named):
    bench = Plan(Pause | annotation)
    assert await bench.handle_typed({"kind": named, "cents": 5}) == []
    assert f"send it again with --kind {named}" in await bench.failure()


async def test_twin_a_field_may_name_the_class_that_the_others_give():
    assert await Plan(Pause | Deposit).handle_typed({"kind": "Deposit", "cents": 5}) == ["Deposit"]


@pytest.mark.parametrize("kind", [{}, {"kind": "Cancel"}])
async def test_null_is_told_how_a_class_without_fields_is_written(kind):
    bench = Plan(Pause | Cancel)
    assert await bench.handle_typed(None, **kind) == []
    failure = await bench.failure()
    assert "A class without fields is written as {}" in failure
    assert "`return`" not in failure
