"""A value is read back when it is written, and compared part by part. [RUN-VALUE]"""

import pickle
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from pydantic import AfterValidator, PlainSerializer, PlainValidator

from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec, NotEncodable
from durable_core._values import conversions
from durable_core._values.notes import with_metadata
from durable_core.codec import Coding, is_same_value
from durable_core.parsing import parsed
from durable_flow.runtime import Worker, start

BERLIN = ZoneInfo("Europe/Berlin")
NINE = datetime(2027, 3, 24, 9, tzinfo=BERLIN)


def written(value, workflow="w"):
    return Coding(None, str).encode(workflow, "input", value)[1]


def model_with(annotation, value):
    return pydantic.create_model("Model", part=(annotation, ...))(part=value)


@pytest.mark.parametrize(
    ("kind", "change", "value", "outcome"),
    [
        (list[int], lambda items: items[1:], [1, 2, 3], "1 items instead of 2"),
        (set[int], lambda items: {item + 1 for item in items}, {1}, "another value"),
        (datetime, lambda at: at + timedelta(days=1), NINE, "another value"),
    ],
)
def test_a_part_that_a_validator_changes_again_is_refused(kind, change, value, outcome):
    with pytest.raises(NotEncodable, match=rf"Model\.part\S* would come back with {outcome}"):
        written(model_with(Annotated[kind, AfterValidator(change)], value))


@pytest.mark.parametrize(
    ("annotation", "value", "loss"),
    [
        (dict[datetime, int], {NINE: 1}, "comes back with a fixed offset"),
        (Any, {1: Decimal(1)}, "is of type int, .* To keep Decimal, int"),
    ],
)
def test_keys_that_come_back_plainer_are_warned_of(annotation, value, loss, caplog):
    written(model_with(annotation, value))
    (warning,) = caplog.messages
    assert re.search(f"Model.part {loss}", warning)


def test_a_value_that_raises_in_the_comparison_is_stored_with_a_warning(caplog):
    @dataclass
    class Settings:
        name: str
        region: str = field(init=False)

        def __getattr__(self, name):
            raise KeyError(name)

    assert written(Settings("a")) == {"name": "a"}
    assert caplog.messages == ["Settings could not be compared with its decoded value: KeyError"]


class Array:
    __hash__ = None

    def __eq__(self, other):
        raise ValueError("the truth value of an array is ambiguous")


def test_a_part_that_cannot_be_compared_is_stored(caplog):
    declared = Annotated[Array, PlainValidator(lambda _: Array()), PlainSerializer(lambda _: [1])]
    assert written(model_with(declared, [1])) == {"part": [1]}
    assert not caplog.messages


def test_values_that_cannot_be_compared_are_no_tie():
    assert not is_same_value(Array(), Array())


class Stamp(datetime):
    pass


def test_a_subclass_of_datetime_is_compared_by_its_moment():
    @dataclass
    class Visit:
        at: datetime

        def __post_init__(self):
            if type(self.at) is datetime:
                self.at = self.at.replace(minute=0)

    stamp = Stamp(2027, 3, 24, tzinfo=UTC)
    stamp.source = "clock"
    assert parsed("w", "input", Visit, written(Visit(stamp))) == Visit(stamp)
    with pytest.raises(NotEncodable, match="would come back with another value"):
        written(Visit(Stamp(2027, 3, 24, 9, 30, tzinfo=UTC)))


def test_a_struct_takes_a_subclass_of_datetime_and_no_unknown_class():
    class Visit(msgspec.Struct):
        at: datetime

    assert written(Visit(Stamp(2027, 3, 24, 9, tzinfo=UTC))) == {"at": "2027-03-24T09:00:00Z"}
    with pytest.raises(NotEncodable, match="type Array is unsupported"):
        written(Visit(Array()))


async def test_a_dict_may_stand_for_a_dataclass_with_a_codec_that_holds_more_than_json(caplog):
    @dataclass
    class Box:
        content: object

    class Pickles:
        encode, decode = staticmethod(pickle.dumps), staticmethod(pickle.loads)

    store, seen = MemoryDurable(codec=Pickles()), []

    async def pack() -> Box:
        return {"content": 1j}

    async def body(run):
        seen.append(await run.step("pack", pack))

    await start(store, "w")
    await Worker(store).settle(body)
    assert seen == [Box(1j)]
    assert not caplog.messages


@dataclass
class Unreadable:
    part: "Undefined"  # noqa: F821


def test_the_parts_of_a_class_that_is_no_parser_are_still_compared():
    assert written(Unreadable(1)) == {"part": 1}
    with pytest.raises(NotEncodable, match="would come back with another value"):
        written(Unreadable(model_with(Annotated[int, AfterValidator(lambda n: n + 1)], 1)))


def test_a_codec_may_have_its_own_form_for_a_class_that_is_no_parser():
    class AsList(JsonCodec):
        def encode(self, value):
            return super().encode([value.part])

    assert Coding(AsList(), str).encode("w", "input", Unreadable(1)) == ("[1]", [1])


@pytest.mark.parametrize(("default", "given"), [("off", set()), (False, {"state"})])
def test_a_model_that_is_stored_as_a_scalar_keeps_unset_fields_or_warns(default, given, caplog):
    """RUN-VALUE-NOTES: a bool can have no metadata."""

    class Switch(pydantic.BaseModel):
        state: str | bool = default

        @pydantic.model_serializer
        def write(self):
            return self.state

        @pydantic.model_validator(mode="before")
        @classmethod
        def read(cls, given):
            return given if isinstance(given, dict) else {"state": given}

    read = parsed("w", "input", Switch, written(Switch()))
    assert (read.state, read.model_fields_set) == (default, given)
    assert ("unset fields marked as set" in caplog.text) == bool(given)


def test_an_item_does_not_get_the_zone_of_one_that_a_validator_has_dropped():
    class Plan(pydantic.BaseModel):
        times: Annotated[list[datetime], AfterValidator(lambda times: times[1:])]

    stored = written({"times": [NINE, NINE.astimezone(UTC)]})
    (time,) = parsed("w", "input", Plan, stored).times
    assert time.utcoffset() == timedelta(0)


def test_the_instant_stays_when_the_rules_of_its_zone_have_changed():
    stored = with_metadata("2027-01-05T12:00:00+03:00", {"zone": "Europe/Berlin"})
    read = parsed("w", "input", datetime, stored)
    assert (read.isoformat(), read.tzinfo) == ("2027-01-05T10:00:00+01:00", BERLIN)


def test_a_function_is_warned_of_only_for_zones_and_unset_fields(caplog):
    stored = written(timedelta(days=999_999, microseconds=1))
    assert parsed("w", "input", lambda seconds: timedelta(seconds=seconds), stored).days == 999_999
    assert not caplog.messages


def test_a_process_that_only_writes_remembers_a_limited_number_of_records(monkeypatch):
    monkeypatch.setattr(conversions, "unread", {})
    monkeypatch.setattr(conversions, "_MOST_RECORDS", 2)
    for number in range(3):
        written({"price": Decimal(1)}, f"w/{number}")
    assert list(conversions.unread) == [("w/2", "input")]
