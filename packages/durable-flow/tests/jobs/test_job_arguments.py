"""The arguments and the result of a job, under a worker and in eager mode."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, NamedTuple, TypedDict, Unpack
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest

from durable_core import Finished, Retry
from durable_core.backend.sizes import SizeLimits
from durable_core.errors import Misconfigured, NotEncodable
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker

if TYPE_CHECKING:
    from datetime import date

    from no_such_package import Missing


class Colour(enum.Enum):
    RED = "red"


class Size(enum.IntEnum):
    SMALL = 1


@dataclass
class Address:
    city: str


@dataclass
class LongAddress(Address):
    street: str


class Point(NamedTuple):
    x: int


class Cart(pydantic.BaseModel):
    total: Decimal


class Extras(TypedDict):
    id: UUID


@dataclass
class Event:
    payload: object


class EventModel(pydantic.BaseModel):
    payload: dict


class EventTuple(NamedTuple):
    payload: object


@dataclass
class Parcel:
    address: Address
    scans: dict[str, datetime]
    contents: tuple[Point, Cart]


MOMENT = datetime(2026, 3, 1, 8, tzinfo=ZoneInfo("Europe/Berlin"))
TYPED = [MOMENT, UUID(int=7), Decimal("1.10"), Colour.RED, Address("Ulm"), Cart(total=2), Point(1)]


def run(client, function, /, *args, **kwargs):
    job = client.declare(function)
    handle = job.delay(*args, **kwargs)
    client.settle(job)
    return handle.result()


def test_every_kind_of_parameter_gets_its_argument(either):
    def function(a, /, b, c=3, *rest, d, e=5, **more):
        return [a, b, c, rest, d, e, more]

    assert run(either, function, 1, 2, d=4) == Finished([1, 2, 3, [], 4, 5, {}])
    more = {"a": 8, "rest": 9, "more": 10, "*": 11, "**a": 12}
    assert run(either, function, 1, 2, 0, 6, 7, d=4, **more) == Finished(
        [1, 2, 0, [6, 7], 4, 5, more]
    )


def test_no_parameter_name_is_reserved(either):
    def function(self, run, key, delay, queue, function, args):
        return [self, run, key, delay, queue, function, args]

    names = ["self", "run", "key", "delay", "queue", "function", "args"]
    assert run(either, function, **{name: name for name in names}) == Finished(names)
    assert either.declare(function)(**{name: name for name in names}) == names


@pytest.mark.parametrize("value", [*TYPED, (1, 2), timedelta(days=1)], ids=repr)
def test_an_annotation_restores_an_argument_and_the_result(either, value):
    seen = []

    def function(one, *many, **named):
        seen.extend([one, *many, *named.values()])
        return one

    function.__annotations__ = dict.fromkeys(["one", "many", "named", "return"], type(value))
    assert repr(run(either, function, value, value, other=value)) == repr(Finished(value))
    assert repr(seen) == repr([value] * 3)


@pytest.mark.parametrize("value", TYPED, ids=repr)
def test_a_value_that_would_lose_its_type_is_refused(either, value):
    def bare(one): ...
    def loose(one: dict[str, list]): ...

    with pytest.raises(Misconfigured, match=f"'one' as another type than {type(value).__name__}"):
        run(either, bare, value)
    with pytest.raises(Misconfigured, match=r"argument 'one'\['a'\]\[0\] as another type"):
        run(either, loose, {"a": [value]})
    assert either.workflows() == []


@pytest.mark.parametrize("kind", [Event, EventModel, EventTuple])
def test_a_field_that_would_lose_its_type_is_refused(either, kind):
    def function(events):
        return events[0].payload

    function.__annotations__ = {"events": list[kind]}
    with pytest.raises(Misconfigured, match=r"'events'\[0\].*\['at'\]\[0\] as another type than"):
        run(either, function, [kind(payload={"at": (MOMENT,)})])
    assert either.workflows() == []
    assert run(either, function, [kind(payload={"at": (1,)})]) == Finished({"at": [1]})


def test_a_key_that_a_dataclass_would_drop_is_refused(either):
    def function(addresses: list[Address], extras: Extras):
        return [addresses[0].city, extras["zip"]]

    extras = {"id": str(UUID(int=7)), "zip": "89073"}
    with pytest.raises(Misconfigured, match=r"not get the argument 'addresses'\[0\]\['zip'\]"):
        run(either, function, [{"city": "Ulm", "zip": "89073"}], extras)
    assert either.workflows() == []
    assert run(either, function, [{"city": "Ulm"}], extras) == Finished(["Ulm", "89073"])


def test_declared_fields_arrive_as_they_are(either):
    sent = Parcel(Address("Ulm"), {"depot": MOMENT}, (Point(1), Cart(total=2)))

    def function(parcel: Parcel):
        return parcel == sent

    assert run(either, function, sent) == Finished(True)


def test_without_an_annotation_an_argument_is_json(either):
    def function(one):
        return repr(one)

    assert run(either, function, (1, {"a": (Size.SMALL,)})) == Finished("[1, {'a': [1]}]")


def test_annotations_are_read_only_for_the_arguments_that_are_given(either):
    def function(day: date, user: int = None, unknown: Missing = None, **more: Unpack[Extras]):  # noqa: RUF013
        return [day.year, user, more["id"].int]

    assert run(either, function, MOMENT.date(), None, id=UUID(int=7)) == Finished([2026, None, 7])
    with pytest.raises(Misconfigured, match=r"parameter 'unknown' .*'Missing' is not defined"):
        run(either, function, MOMENT.date(), unknown=1)


@pytest.mark.parametrize(
    ("args", "kwargs", "error", "message"),
    [
        ((), {}, TypeError, "job function .* missing a required argument: 'number'"),
        ((1, None, 3), {}, TypeError, "too many positional"),
        ((1,), {"number": 1}, TypeError, "multiple values"),
        ((1,), {"countdown": 1}, TypeError, "unexpected keyword argument 'countdown'"),
        (("1",), {}, Misconfigured, "number"),
        ((Decimal(1),), {}, Misconfigured, r"The call was function\(number: Decimal\)"),
        ((1, LongAddress("Ulm", "A")), {}, Misconfigured, "address"),
        (({1},), {}, NotEncodable, r"function/.*\['number'\] is of type set"),
        ((datetime(2026, 1, 1),), {}, NotEncodable, "no time zone"),
    ],
)
def test_a_call_that_does_not_fit_is_refused_in_the_caller(either, args, kwargs, error, message):
    def function(number: int, address: Address | None = None):
        pytest.fail("it has run")

    with pytest.raises(error, match=message):
        run(either, function, *args, **kwargs)
    assert either.workflows() == []


def test_text_is_parsed_by_the_annotation(either):
    def function(moment: datetime, id: UUID, share: float):
        return [moment == datetime(2026, 1, 1, tzinfo=UTC), id.int, repr(share)]

    given = "2026-01-01T00:00:00Z", UUID(int=7).hex, 1
    assert run(either, function, *given) == Finished([True, 7, "1.0"])


def test_a_dict_may_contain_only_text_keys_and_not_itself(either):
    def function(one): ...

    endless = []
    endless.append(endless)
    for value in ({7: 2}, endless):
        with pytest.raises(NotEncodable):
            run(either, function, value)


def test_each_attempt_gets_the_arguments_as_they_were_enqueued(either):
    seen = []

    @either.declare(retry=Retry(attempts=2))
    def function(items: list[int]):
        seen.append(items.pop())
        assert len(seen) == 2

    function.delay([1, 2])
    either.settle(function)
    either.settle(function, after=timedelta(minutes=1))
    assert seen == [2, 2]


@pytest.mark.parametrize(
    ("annotation", "value"),
    [(None, object()), (None, {7: 2}), (int, None), (complex, 1j)],
    ids=["object", "int key", "not as declared", "no stored type"],
)
def test_a_job_whose_result_cannot_be_stored_has_finished(either, annotation, value, caplog):
    calls = []

    def function():
        calls.append(1)
        return value

    function.__annotations__ = {"return": annotation} if annotation else {}
    job = either.declare(function, retry=Retry())
    handle = job.delay()
    either.settle(job)
    either.settle(job, after=timedelta(days=1))
    assert (calls, handle.status().state) == ([1], "finished")
    assert f"{handle.id} has finished, but its return value is not stored" in caplog.text
    with pytest.raises(NotEncodable, match=handle.id):
        handle.result()


def test_a_result_above_the_size_limit_of_the_store_is_left_out(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/jobs.db", limits=SizeLimits(value=2000)) as client:
        job = client.job(lambda size: "x" * size, name="large")
        handle = job.delay(3000)
        client.call(lambda store: Worker(store).settle([job]))
        assert handle.status().state == "finished"
        with pytest.raises(NotEncodable, match="2,000"):
            handle.result()


def before(a, b, *, c): ...
def with_a_default(a, b, new=0, *, c): return [a, b, new, c]  # fmt: skip


def reordered(c, b, a): return [a, b, 0, c]  # fmt: skip


def with_keywords(a, **rest): return [a, rest["b"], 0, rest["c"]]  # fmt: skip


def without_one(a, b): ...
def with_another(a, b, c, d): ...
def with_another_type(a: str, b, c): ...


@pytest.mark.parametrize("after", [with_a_default, reordered, with_keywords])
def test_a_waiting_job_survives_a_compatible_change(bench, after):
    handle = bench.job(before, name="job").delay(1, 2, c=3)
    bench.settle(bench.job(after, name="job"))
    assert handle.result() == Finished([1, 2, 0, 3])


@pytest.mark.parametrize(
    ("after", "reason"),
    [
        (without_one, "has no parameter for 'c'"),
        (with_another, "needs the argument 'd'"),
        (with_another_type, "['a']"),
    ],
)
def test_a_job_that_no_longer_fits_waits_for_code_that_does(bench, after, reason):
    handle = bench.job(before, name="job").delay(1, 2, c=3)
    bench.settle(bench.job(after, name="job"))
    assert handle.status().state == "retrying"
    assert reason in handle.status().reason
    bench.settle(bench.job(with_a_default, name="job"), after=timedelta(minutes=1))
    assert handle.result() == Finished([1, 2, 0, 3])
