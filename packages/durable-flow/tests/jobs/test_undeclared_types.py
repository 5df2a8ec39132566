"""Arguments whose type is not declared: what `delay` suggests, and when a start warns."""

import re
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from typing import Any, ClassVar, Generic, TypedDict, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel

from durable_core.errors import Misconfigured, NotEncodable
from durable_flow import BlockingClient, Run, Worker, eager, workflow

T = TypeVar("T")
PRICE = Decimal("9.90")
LOCAL = datetime(2027, 3, 1, tzinfo=ZoneInfo("Europe/Berlin"))


@dataclass
class Event:
    extra: dict


class Model(BaseModel):
    extra: dict[str, Any]


class OpenModel(BaseModel, extra="allow"):
    count: int = 1


class Page(TypedDict, Generic[T]):
    first: T


@dataclass
class Box(Generic[T]):
    content: T


class Priced(TypedDict):
    price: Decimal


@dataclass(frozen=True)
class Money:
    amount: Decimal
    ZERO: ClassVar["Money"]


Money.ZERO = Money(Decimal(0))


@dataclass
class Line:
    article: str
    order: object = field(default=None, init=False, repr=False)


@dataclass
class Order:
    lines: list[Line]

    def __post_init__(self):
        for line in self.lines:
            line.order = self


@pytest.fixture
def client(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/jobs.db") as client:
        yield client


def new_name():
    """A warning comes once for each name, in which digits do not count."""
    return uuid4().hex.translate(str.maketrans("0123456789", "ghijklmnop"))


def job_taking(client, annotation):
    def take(one: annotation, at: datetime = LOCAL) -> None: ...

    return client.job(name=new_name())(take)


def refusal_of(job, *args, **kwargs):
    with eager(run=[]), pytest.raises((Misconfigured, NotEncodable)) as refused:
        job.delay(*args, **kwargs)
    return str(refused.value)


@pytest.mark.parametrize(
    ("declared", "value", "suggested"),
    [
        (object, PRICE, "Decimal"),
        (list[int], [UUID(int=1), None], "list[UUID | None]"),
        (dict, {"net": PRICE}, "dict[str, Decimal]"),
        (dict, {7: date(2027, 1, 1)}, "dict[int, date]"),
        (object, {1, 2}, "set[int]"),
        (object, b"tea", "bytes"),
        (object, Money(PRICE), "Money"),
        (object, ("tea", PRICE), "tuple[str, Decimal]"),
        (object, ("7", PRICE), "tuple[str, Decimal]"),
        (object, (PRICE, "7"), "tuple[Decimal, str]"),
        (dict, {"at": LOCAL, "lines": [{"price": PRICE, "sku": "7"}, {"sku": "8"}]}, "OneData"),
    ],
)
def test_the_refusal_shows_an_annotation_that_is_accepted(client, declared, value, suggested):
    refusal = refusal_of(job_taking(client, declared), value)
    annotation, definitions = re.search("`one: (.*?)`(?: after `(.*)`)?", refusal).groups("")
    assert annotation == suggested
    exec(definitions, names := dict(globals()))
    with eager(run=[]):
        assert job_taking(client, eval(annotation, names)).delay(value).arguments["one"] == value


def test_the_refusal_shows_the_annotation_of_a_field(client):
    refusal = refusal_of(job_taking(client, list[Event]), [Event({"net": PRICE})])
    assert "`extra: dict[str, Decimal]` as the field of Event" in refusal


def test_the_refusal_shows_the_annotations_of_variadic_arguments(client):
    job = client.job(name="any")(lambda *ids, **more: None)
    assert "`*ids: UUID`, and `fee: Decimal`" in refusal_of(job, uuid4(), fee=PRICE, note="")


def test_nothing_is_suggested_where_no_annotation_helps(client):
    circle = []
    circle.append(circle)
    for value in (object(), datetime(2027, 1, 1), circle):
        assert "To accept" not in refusal_of(job_taking(client, object), value)


def start_child(client, job, arguments):
    @workflow(name="parent")
    async def parent(run: Run) -> None:
        await run.children("child", job.workflow, [arguments, arguments])

    client.start(parent, 1)
    client.call(lambda store: Worker(store).settle([parent, job.workflow]))


def start_many(client, job, arguments):
    client.start_many(job, {1: arguments, 2: arguments})


def schedule(client, job, arguments):
    client.schedule(job, "@yearly", input=arguments)


@pytest.mark.parametrize("start", [start_many, start_child, schedule])
@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (object, PRICE),
        (Priced, {"price": PRICE, "tax": PRICE}),
        (dict, {"lines": [PRICE]}),
        (Event, Event({"net": PRICE})),
        (OpenModel, {"net": PRICE}),
        (Page[int], {"first": 1, "net": PRICE}),
        (Box, Box(PRICE)),
    ],
)
def test_a_start_warns_once_of_a_lost_type(client, caplog, start, declared, value):
    start(client, job_taking(client, declared), {"one": value})
    assert caplog.text.count("is of type Decimal, which is not declared") == 1


@pytest.mark.parametrize("declared", [Event, Model])
def test_delay_warns_of_a_type_that_a_dict_for_a_class_loses(client, caplog, declared):
    job_taking(client, declared).delay({"extra": {"net": PRICE}})
    assert "['one'].extra['net'] is of type Decimal" in caplog.text


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (list[Priced], [{"price": PRICE}]),
        (list[str], [UUID(int=1)]),
        (Decimal, "9.90"),
        (Money, {"amount": PRICE}),
        (set[Decimal], {PRICE}),
        (tuple[Box[Decimal], Page[Decimal]], [Box(PRICE), {"first": PRICE}]),
        (OpenModel, {"note": "tea"}),
        (object, {"pair": (1, 2)}),
    ],
)
def test_twin_a_start_with_declared_types_is_quiet(client, caplog, declared, value):
    start_many(client, job_taking(client, declared), {"one": value, "at": LOCAL})
    assert caplog.text == ""


def test_twin_a_start_with_declared_keywords_is_quiet(client, caplog):
    @client.job(name=new_name())
    def book(**prices: Decimal) -> None: ...

    start_many(client, book, {"net": PRICE})
    assert caplog.text == ""


@pytest.mark.parametrize("value", [Money(PRICE), Order([Line("tea"), Line("cake")])])
def test_a_class_may_have_a_constant_or_a_back_reference(client, caplog, value):
    job = job_taking(client, type(value))
    handle = job.delay(value, LOCAL)
    start_many(client, job, {"one": value, "at": LOCAL})
    assert repr(client.describe(job, handle.key).input["one"]) == repr(value)
    assert caplog.text == ""
