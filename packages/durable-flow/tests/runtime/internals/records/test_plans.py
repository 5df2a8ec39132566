"""A plan gives what the general path does: the same text, value, warnings and refusal."""

import dataclasses
import enum
import gc
import logging
import weakref
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import Annotated, Literal, TypedDict
from unittest import mock
from uuid import UUID

import pydantic
import pytest
from generated_types import Colour, Types, fingerprint
from near_misses import STRAYS, Level, NearMisses
from special_classes import SPECIAL_CLASSES

from durable_core import JsonCodec, NotEncodable, NotParsed, TooLarge, _log, codec
from durable_core._steps.results import Planned, record_result
from durable_core._values import conversions, models, plans, unions
from durable_core._values.plans import comes_back, planned_form, planned_list
from durable_core._values.small import Inexact
from durable_core.backend.sizes import SizeLimits
from durable_core.codec import Coding
from durable_core.contract import Recorded
from durable_core.engines.steps import as_stored
from durable_core.errors import Misconfigured
from durable_core.parsing import check_parser, optional, parsed

# of pydantic, about the values and options that are drawn
pytestmark = pytest.mark.filterwarnings("ignore::UserWarning", "ignore::DeprecationWarning")


@dataclasses.dataclass
class Line:
    item: str
    price: float


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    id: UUID
    count: int
    weight: float
    is_paid: bool
    placed: datetime
    total: Decimal
    colour: Colour
    kind: Literal["order"]
    lines: list[Line]
    note: str | None
    more: dict[str, object]


class LineModel(pydantic.BaseModel):
    item: str
    price: float = 1.5


class OrderModel(pydantic.BaseModel):
    id: UUID
    count: int
    weight: float
    is_paid: bool
    placed: datetime
    total: Decimal
    colour: Colour
    kind: Literal["order"] = "order"
    lines: list[LineModel] = pydantic.Field(default_factory=list)
    note: str | None = None
    more: dict[str, object]


class Question(pydantic.BaseModel):
    role: Literal["user"] = "user"
    text: str = pydantic.Field(min_length=1)


class Answer(pydantic.BaseModel):
    role: Literal["assistant"] = "assistant"
    text: str
    tokens: int = pydantic.Field(0, ge=0)


class Chat(pydantic.BaseModel):
    last: Annotated[Question | Answer, pydantic.Field(discriminator="role")]


class Basket(TypedDict):
    lines: list[Line]


FIELDS = {
    "id": UUID(int=1),
    "count": 1,
    "weight": 1.0,
    "is_paid": True,
    "placed": datetime(2027, 1, 5, tzinfo=UTC),
    "total": Decimal("1.50"),
    "colour": Colour.RED,
    "more": {"a": [1]},
}
ORDER = Order(**FIELDS, kind="order", lines=[Line("tea", 1.5)], note=None)
ORDER_MODEL = OrderModel(**FIELDS, lines=[LineModel(item="tea")])


class OneRecord:
    """Takes the result of a step, as the records of a pass do, and keeps the text."""

    claim = SimpleNamespace(holder=SimpleNamespace(workflow="w"))

    def __init__(self, coding):
        self.checkpointer = coding
        self.text = None

    async def record(self, key, value, took=None):
        self.text, stored = self.checkpointer.encode("w", key, value)
        return Recorded(stored, True)


async def as_result(coding, declared, value, seen):
    records = OneRecord(coding)
    recorded = await record_result(records, "k", value, declared, timedelta(0))
    seen.append(records.text)
    is_fresh = type(recorded) is not Planned
    seen.append(fingerprint(parsed("w", "k", declared, recorded.value, is_fresh)))
    seen.append(fingerprint(parsed("w", "k", declared, coding.decode("w", "k", records.text))))


async def as_input(coding, declared, value, seen):
    text, stored = coding.encode("w", "k", value)
    seen += text, fingerprint(stored)
    seen.append(fingerprint(parsed("w", "k", declared, stored)))


async def as_outcome(coding, declared, value, seen):
    stored = as_stored(coding, "w", "outcome:", value)
    seen.append(coding.encode("w", "outcome:", stored)[0])
    seen.append(fingerprint(parsed("w", "outcome:", declared, stored)))


async def in_an_envelope(coding, declared, value, seen):
    await as_input(coding, dict[str, declared], {"message": value}, seen)


async def without_its_type(coding, _declared, value, seen):
    await as_input(coding, object, value, seen)
    _log.logged.clear()
    await as_outcome(coding, object, value, seen)


async def as_record(_coding, declared, stored, seen):
    seen.append(fingerprint(parsed("w", "k", declared, stored)))


ENTRIES = [as_result, as_input, as_outcome, in_an_envelope]


@contextmanager
def general_path():
    def no_plan(_declared, _depth):
        return None

    def no_copy(_value):
        raise Inexact

    with (
        mock.patch.object(plans, "_plan_of", no_plan),
        mock.patch.object(codec, "small_copy", no_copy),
        mock.patch.object(models, "_validator_of_list", no_plan),
        mock.patch.object(unions.UnionReader, "_is_planned", property(lambda _: False)),
        mock.patch.object(unions.UnionReader, "_closest_by_fields", property(lambda _: {})),
    ):
        yield


async def observe(entry, coding, declared, value, caplog):
    """Returns all that a program can see of a value's way into a store and back."""
    _log.logged.clear()
    conversions.unread.clear()
    caplog.clear()
    seen = []
    try:
        await entry(coding, declared, value, seen)
    except (NotEncodable, NotParsed, Misconfigured) as refused:
        seen += type(refused), str(refused)
    return seen, caplog.messages


async def assert_same(declared, value, caplog, coding=None, entries=ENTRIES):
    coding = coding or Coding(None, str)
    caplog.set_level(logging.WARNING)
    for entry in entries:
        planned = await observe(entry, coding, declared, value, caplog)
        with general_path():
            general = await observe(entry, coding, declared, value, caplog)
        assert planned == general, (entry.__name__, declared)


async def compare_drawn(draw, seeds, caplog):
    """Returns the share of the values that a plan has taken."""
    taken = []
    for seed in seeds:
        drawn = draw(seed)
        for _ in range(4):
            value = drawn.make()
            await assert_same(drawn.type, value, caplog)
            taken.append(planned_form(drawn.type, value) is not None)
    return sum(taken) / len(taken)


@pytest.mark.parametrize(
    "seeds", [range(80), pytest.param(range(80, 200), marks=pytest.mark.slow)], ids=str
)
async def test_a_value_that_nearly_fits_fares_the_same_with_and_without_a_plan(seeds, caplog):
    assert 0.3 < await compare_drawn(lambda seed: NearMisses(seed).draw(), seeds, caplog) < 0.8


@pytest.mark.slow
async def test_a_plan_changes_nothing_for_a_value_of_any_supported_type(caplog):
    def draw(seed):
        return Types(seed, hazards=seed % 2).draw(2)

    assert await compare_drawn(draw, range(30), caplog) > 0


@pytest.mark.parametrize("order", [ORDER, ORDER_MODEL], ids=type)
async def test_a_plan_changes_nothing_for_a_wrong_value_in_any_field(order, caplog):
    for name in OrderModel.model_fields:
        for stray in STRAYS:
            if order is ORDER:
                wrong = dataclasses.replace(order, **{name: stray})
            else:
                wrong = order.model_copy(update={name: stray})
            if planned_form(type(order), wrong) is not None:
                await assert_same(type(order), wrong, caplog)


@pytest.mark.parametrize("case", SPECIAL_CLASSES, ids=lambda case: case.__name__)
async def test_a_plan_changes_nothing_for_a_class_with_its_own_code_or_state(case, caplog):
    declared, value = case()
    await assert_same(declared, value, caplog)


async def test_untyped_data_fares_the_same_with_and_without_the_short_walk(caplog):
    for stray in STRAYS:
        await assert_same(object, stray, caplog)
        await assert_same(object, {"a": [1, {"é": stray}]}, caplog)


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (Order, ORDER),
        (OrderModel, ORDER_MODEL),
        (OrderModel, OrderModel.model_validate_json(ORDER_MODEL.model_dump_json())),
        (list[Line], [Line("tea", 1.5)]),
        (list[Question | Answer], [Question(text="Tea?"), Answer(text="Yes", tokens=1)]),
        (Chat, Chat(last=Answer(text="Yes"))),
        (Basket, {"lines": [Line("tea", 1.5)]}),
        (optional(LineModel), LineModel(item="tea")),
        (dict[str, tuple[LineModel | None, ...]], {"a": (LineModel(item="tea"), None)}),
    ],
)
async def test_an_ordinary_result_is_checked_by_its_plan_alone(declared, value):
    """This fails if a release of Python or pydantic leaves ordinary classes without a plan."""
    records = OneRecord(Coding(None, str))
    assert type(await record_result(records, "k", value, declared, timedelta(0))) is Planned
    read = parsed("w", "k", check_parser(declared), JsonCodec().decode(records.text))
    assert fingerprint(read) == fingerprint(value)


@pytest.mark.parametrize("limit", [10, 40, 60, 3_000_000])
@pytest.mark.parametrize("is_capacity", [False, True])
async def test_a_size_is_refused_in_the_same_words(limit, is_capacity, caplog):
    coding = Coding(None, str)
    if is_capacity:
        coding.capacity = limit
    else:
        coding.limits = SizeLimits(value=limit)
    await assert_same(Line, Line("é" * 20, 1.5), caplog, coding)
    await assert_same(list[Line], [Line("x" * 1_000_000, 1.5)] * 4, caplog, coding)
    await assert_same(dict[str, Line], {"x" * 3_000_000: Line("tea", 1.5)}, caplog, coding)


async def test_a_result_that_repeats_a_part_is_measured_before_it_is_copied():
    value = [[Line("tea", 1.5)] * 100_000] * 100_000
    with pytest.raises(TooLarge, match="at least"):
        await as_result(Coding(None, str), list[list[Line]], value, [])


def test_the_depth_counts_from_the_whole_value():
    value = Line("tea", 1.5)
    for _ in range(200):
        value = [value]
    with pytest.raises(NotEncodable, match="nested deeper than 200 levels"):
        JsonCodec().encode(value)


@pytest.mark.slow
async def test_a_long_list_fares_the_same_with_and_without_a_plan(caplog):
    taken = 0
    for seed in range(100):
        drawn = NearMisses(seed).draw()
        value = [drawn.make()] * 34 + [drawn.make()]
        await assert_same(list[drawn.type], value, caplog, entries=[*ENTRIES, without_its_type])
        taken += planned_list(value) is not None
    assert taken > 5


@pytest.mark.slow
async def test_a_planned_value_is_read_in_silence_and_its_damaged_record_as_without_a_plan(caplog):
    coding, taken = Coding(None, str), 0
    for seed in range(400):
        misses = NearMisses(seed)
        drawn = misses.draw()
        declared, value = list[drawn.type], [drawn.make()] * 2
        if not comes_back(declared, value):
            continue
        taken += 1
        with general_path():
            stored = coding.roundtrip(value)
            seen, logged = await observe(as_record, coding, declared, stored, caplog)
        assert (len(seen), logged) == (1, []), seed
        for _ in range(10):
            await assert_same(declared, misses.damaged(stored), caplog, entries=[as_record])
    assert taken > 100


async def test_twin_a_list_of_models_is_read_as_each_model_is(caplog):
    strict = pydantic.create_model(
        "Strict", __config__={"strict": True}, low=(Level, ...), high=(Level, ...)
    )
    base = pydantic.create_model("Base", item=(str, ...))
    heir = pydantic.create_model("Heir", __base__=base, more=(int, ...))
    for model, record in [
        (strict, {"low": "1", "high": 1}),
        (base, heir(item="tea", more=1).model_dump()),
        (LineModel, {"item": "tea", "price": 2**53 + 1}),
    ]:
        await assert_same(list[model], [record] * 2, caplog, entries=[as_record])


def test_an_ordinary_list_of_models_is_validated_in_one_call():
    stored = codec.plain([ORDER_MODEL] * 2)
    assert models.read_models(OrderModel, pytest.fail, stored) == [ORDER_MODEL] * 2


@pytest.mark.parametrize("length", [1_999_996, 1_999_997, 16_000_000])
async def test_large_data_is_warned_of_and_refused_in_the_same_words(length, caplog):
    for limits in SizeLimits(), SizeLimits(value=2_000_000):
        coding = Coding(None, str)
        coding.limits = limits
        await assert_same(len, ["x" * length], caplog, coding, [as_outcome])


async def test_no_plan_vouches_for_a_custom_codec():
    class Lossy(JsonCodec):
        def encode(self, value, /):
            return super().encode(value).replace("tea", "t")

    for entry in ENTRIES:
        with pytest.raises((NotEncodable, NotParsed), match="would come back with another value"):
            await entry(Coding(Lossy(), str), Line, Line("tea", 1.5), [])


def test_a_class_that_changes_loses_its_plan():
    class Model(pydantic.BaseModel):
        item: str

    data = dataclasses.make_dataclass("Data", [("item", str)])
    values = Model(item="tea"), data("tea")
    assert [planned_form(type(value), value) for value in values] == [{"item": "tea"}] * 2
    Model.model_config["str_to_upper"] = True
    Model.model_rebuild(force=True)
    data.__init__ = lambda self, item: setattr(self, "item", item.upper())
    for value in values:
        with pytest.raises(NotEncodable, match="would come back with another value"):
            Coding(None, str).encode("w", "k", value)


def test_the_plain_form_shares_nothing_mutable_with_the_value():
    for order in ORDER, ORDER_MODEL:
        _, stored = Coding(None, str).encode("w", "k", order)
        assert stored["more"] == order.more
        assert stored["more"]["a"] is not order.more["a"]


def test_plans_keep_a_bounded_number_of_classes_alive():
    kind = type("Once", (), {})
    planned_form(kind, kind())
    reference = weakref.ref(kind)
    del kind
    for number in range(plans._plan_of.cache_parameters()["maxsize"]):
        planned_form(Literal[number], number)
    gc.collect()
    assert reference() is None


class Early(pydantic.BaseModel):
    later: "Later"


class Later(pydantic.BaseModel):
    pass


def test_a_plan_does_not_complete_a_model():
    assert planned_form(list[Early], []) is None
    assert not Early.__pydantic_complete__


def test_a_model_that_is_nested_too_deeply_has_no_plan():
    nested = int
    for _ in range(plans.PLAN_DEPTH):
        nested = list[nested]
    model = pydantic.create_model("Deep", part=(nested, ...))
    assert planned_form(model, model(part=[])) is None


def test_a_plan_for_none_takes_nothing_else():
    assert planned_form(list[None], [None]) == [None]
    assert planned_form(list[None], [0]) is None


def test_an_enum_whose_value_finds_another_member_has_no_plan():
    level = enum.Enum("Level", {"LOW": 1, "HIGH": 2})
    level.LOW._value_ = 2
    assert planned_form(level, level.LOW) is None
