"""What a function leaves in its state is what the next request gets, or the request fails."""

import math
import random
import re
import threading
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime
from decimal import Decimal
from functools import cached_property
from types import SimpleNamespace
from typing import Annotated, Any, ClassVar, Generic, NamedTuple, NewType, TypeVar
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest
from combining import in_turn
from entity_bench import Bench
from pydantic import (
    BaseModel,
    Field,
    PlainSerializer,
    PlainValidator,
    PrivateAttr,
    RootModel,
    SecretStr,
    computed_field,
    create_model,
    field_serializer,
    model_serializer,
    model_validator,
)
from typing_extensions import TypedDict

from durable_flow import entity
from durable_flow.runtime import Run, revive

T = TypeVar("T")


class Changes(Bench):
    """An entity whose message is the number of a function, which gets the state."""

    async def run(self, declared, *changes, removed=()):
        """Returns what the functions have returned, as far as their requests have succeeded."""

        @entity(removed=removed)
        async def order(run: Run, number: int, state: declared) -> None:
            results[number] = changes[number](state)

        results = {}
        self.order, self.functions = order, [order]
        for number in range(len(changes)):
            await order.send(self.store, 7, number, once=uuid4())
        await self.work()
        return list(results.values())[: len(results) - len(await self.ids(state="failed"))]


def holder(annotation, make):
    return make_dataclass("Holder", [("part", annotation, field(default_factory=make))])


def model(annotation, make):
    return create_model("Model", part=(annotation, Field(default_factory=make)))


def count_up(part):
    name = "_count" if hasattr(part, "_count") else "count"
    setattr(part, name, getattr(part, name) + 1)


class Excluded(BaseModel):
    count: int = Field(0, exclude=True)


class Private(BaseModel):
    _count: int = 0


@dataclass
class Unannotated:
    count = 0


@dataclass
class SetLater:
    def __post_init__(self):
        self.count = 0


@dataclass(slots=True)
class Uncompared:
    count: int = field(default=0, init=False, compare=False)


class Loose(msgspec.Struct, dict=True):
    count = 0


LOSING = [Excluded, Private, Unannotated, SetLater, Uncompared]


@dataclass
class Box(Generic[T]):
    item: T


def places_of(kind):
    """Returns for each place the state's type, how to put a part there, and the part's path."""

    class Pair(NamedTuple):
        number: int
        item: kind

    class Entry(TypedDict):
        item: kind

    def in_field(outer, annotation, wrap, path):
        declared = outer(annotation | None, lambda: None)
        return declared, lambda state, part: setattr(state, "part", wrap(part)), f".part{path}"

    inner, root = model(kind, kind), RootModel[list[kind]]
    return {
        "list": (list[kind], list.append, "[0]"),
        "dict": (dict[int, kind], lambda state, part: state.update({5: part}), "[5]"),
        "Any": (list[Any], list.append, "[0]"),
        "Any in a model": in_field(model, Any, lambda part: [part], "[0]"),
        "dataclass": in_field(holder, kind, lambda part: part, ""),
        "model": in_field(model, kind, lambda part: part, ""),
        "models": in_field(model, inner, lambda part: inner(part=part), ".part"),
        "union": in_field(model, int | kind, lambda part: part, ""),
        "Annotated": in_field(holder, Annotated[kind, "a note"], lambda part: part, ""),
        "tuple": in_field(holder, tuple[int, kind], lambda part: (1, part), "[1]"),
        "named tuple": in_field(holder, Pair, lambda part: Pair(1, part), "[1]"),
        "typed dict": in_field(model, Entry, lambda part: {"item": part}, "['item']"),
        "deque": in_field(model, deque[kind], lambda part: deque([part]), "[0]"),
        "generic": in_field(holder, Box[kind], Box, ".item"),
        "root": in_field(model, root, lambda part: root([part]), ".root[0]"),
        "deep": in_field(
            model, dict[str, list[kind]], lambda part: {"a": [kind()] * 200 + [part]}, "['a'][200]"
        ),
    }


PLACES = list(places_of(Excluded))


@in_turn(pytest.mark.parametrize("place", PLACES), pytest.mark.parametrize("kind", LOSING))
async def test_a_new_part_with_a_value_that_is_not_stored_fails_the_request(kind, place):
    """RUN-ENTITY-WHOLE"""
    declared, put, path = places_of(kind)[place]
    count_up(part := kind())
    bench = Changes()
    assert await bench.run(declared, lambda state: put(state, part)) == []
    assert re.search(rf"'order/7'.* state{re.escape(path)}\._?count\b", await bench.failure())


@in_turn(pytest.mark.parametrize("place", PLACES), pytest.mark.parametrize("kind", LOSING))
async def test_twin_such_a_value_may_stay_at_its_default(kind, place):
    declared, put, _ = places_of(kind)[place]
    assert len(await Changes().run(declared, lambda state: put(state, kind()), repr)) == 2


@pytest.mark.parametrize(
    ("kind", "remedy"),
    [
        (Excluded, "remove exclude=True from Excluded.count"),
        (Private, "declare Private._count as a field, without the underscore"),
        (Unannotated, "declare Unannotated.count as a field, with an annotation"),
        (SetLater, "declare SetLater.count as a field, with an annotation"),
        (Uncompared, "remove init=False from Uncompared.count"),
        (Loose, "declare Loose.count as a field, with an annotation"),
    ],
)
async def test_a_change_of_a_stored_part_is_refused_with_what_to_write(kind, remedy):
    """RUN-ENTITY-WHOLE"""

    def change(parts):
        count_up(parts[0])
        parts.append(kind())

    bench = Changes()
    assert await bench.run(list[kind], lambda parts: parts.append(kind()), change) == [None]
    assert remedy in await bench.failure()
    assert len(await bench.order.state(bench.store, 7)) == 1


class Note(BaseModel, frozen=True):
    number: int = 0
    text: str = Field("", exclude=True)


class Log(BaseModel):
    _lines: list[str] = PrivateAttr(default_factory=list)


class Token(BaseModel):
    token: UUID = Field(default_factory=uuid4, exclude=True)


class Required(BaseModel):
    code: int = Field(exclude=True)


@dataclass
class Dice:
    def __post_init__(self):
        self.source = random.Random(1)


@dataclass
class Quota:
    limit: int = 1
    left: int = field(default=0, init=False, compare=False)

    def __post_init__(self):
        self.left = self.limit


@dataclass
class Entry:
    cents: int = 0


@dataclass
class Refund(Entry): ...


@dataclass
class Fee(Entry):
    rule: str = ""


class Credit(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    left: defaultdict[str, int] = Field(default_factory=lambda: defaultdict(lambda: 100))


class Money:
    def __init__(self, cents, currency="EUR"):
        self.cents, self.currency = cents, currency


AsCents = Annotated[Money, PlainValidator(Money), PlainSerializer(lambda money: money.cents)]


@dataclass
class Door:
    def __post_init__(self):
        self.next_move = self.open

    def open(self):
        self.next_move = self.close
        return self

    def close(self): ...


def use_up(quota):
    quota.left -= 1
    return quota


@pytest.mark.parametrize(
    ("declared", "change", "path"),
    [
        (set[Note], lambda notes: notes.update([Note(number=1), Note(text="x")]), r"\[.*\]\.text"),
        (model(Log, Log), lambda state: state.part._lines.append("x"), r"\.part\._lines"),
        (model(Note, lambda: Note(text="a default")), repr, r"\.part\.text"),
        (
            holder(Any, list),
            lambda state: state.part.append(Required(code=1)),
            r"\.part\[0\]\.code",
        ),
        (list[Door], lambda doors: doors.append(Door().open()), r"\[0\]\.next_move"),
        (list[Token], lambda tokens: tokens.append(Token()), r"\[0\]\.token"),
        (holder(Dice, Dice), lambda state: state.part.source.random(), r"\.part\.source"),
        (list[Quota], lambda quotas: quotas.append(use_up(Quota())), r"\[0\]\.left"),
        (list[Entry], lambda entries: entries.append(Refund()), r"\[0\].* subclass Refund"),
        (dict[str, Entry], lambda entries: entries.update(a=Fee()), r"\['a'\].* subclass Fee"),
        (list[Entry], lambda entries: entries.append({"cents": 1, "tip": 1}), r"\[0\]\['tip'\]"),
        (
            model(defaultdict[str, int], lambda: defaultdict(lambda: 100)),
            repr,
            r"\.part: declare a dict",
        ),
        (Credit, repr, r"\.left: declare a dict"),
        (
            model(AsCents | None, lambda: None),
            lambda state: setattr(state, "part", Money(5, "USD")),
            r"\.part\.currency",
        ),
    ],
)
async def test_any_other_loss_fails_the_request(declared, change, path):
    """RUN-ENTITY-WHOLE"""
    bench = Changes()
    assert await bench.run(declared, change) == []
    assert re.search(f"'order/7'.* state{path}", await bench.failure())


@pytest.mark.parametrize("generate", [uuid4, datetime.now, lambda: {"id": uuid4(), "seen": set()}])
@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_generated_value_that_is_not_stored_fails_the_request(generate, is_nested):
    """RUN-ENTITY-WHOLE: each request would get another, and lose what it has put inside."""

    class Stamped(BaseModel):
        _stamp: object = PrivateAttr(default_factory=generate)

    bench = Changes()
    if is_nested:
        assert await bench.run(list[Stamped], lambda parts: parts.append(Stamped())) == []
    else:
        assert await bench.run(Stamped, repr) == []
    assert "declare Stamped._stamp as a field" in await bench.failure()


def fee_of(cents):
    return lambda: cents


class Helper:
    __slots__ = ("count", "id")

    def __init__(self):
        self.id, self.count = uuid4(), 0


@dataclass
class Tools:
    def __post_init__(self):
        self.fee = fee_of(1)
        self.helper = Helper()
        self.notes = SimpleNamespace(id=uuid4(), count=0)
        self.dice = {"source": random.Random(), "throws": 0}


@pytest.mark.parametrize(
    ("change", "part"),
    [
        (lambda tools: setattr(tools, "fee", fee_of(2)), "state.fee"),
        (lambda tools: setattr(tools.helper, "count", 1), "state.helper"),
        (lambda tools: setattr(tools.notes, "count", 1), "state.notes"),
        (lambda tools: tools.dice.update(throws=1), "state.dice"),
        (lambda tools: tools.dice.update(last=6), "state.dice"),
    ],
)
async def test_a_change_beside_a_part_that_varies_fails_the_request(change, part):
    """RUN-ENTITY-WHOLE"""
    bench = Changes()
    uses = [lambda tools: tools.fee(), lambda tools: round(tools.dice["source"].gauss(1, 0))]
    assert await bench.run(Tools, *uses, change) == [1, 1]
    assert f"would lose {part}" in await bench.failure()


class Secret(BaseModel):
    value: SecretStr = SecretStr("")


@pytest.mark.parametrize("place", ["deep", "Any", "Any in a model"])
async def test_a_secret_fails_the_request_however_deep_it_is(place):
    """RUN-ENTITY-WHOLE"""
    declared, put, _ = places_of(Secret)[place]
    bench = Changes()
    assert await bench.run(declared, lambda state: put(state, Secret(value="lost"))) == []
    assert re.search("order/7.*value.* asterisks", await bench.failure())


async def test_so_does_a_list_of_secrets_under_any():
    declared, put, _ = places_of(Secret)["Any in a model"]
    keys = model(list[SecretStr], lambda: [SecretStr("lost")])()
    bench = Changes()
    assert await bench.run(declared, lambda state: put(state, keys)) == []
    assert re.search(r"state\.part\[0\]\.part\[0\] .* asterisks", await bench.failure())


class Conditional(BaseModel):
    value: str = Field("", exclude_if=lambda text: text == "lost")


class Shortened(BaseModel):
    value: str = ""

    @field_serializer("value")
    def _shorten(self, text):
        return text[:2]


class Emptied(BaseModel):
    value: str = ""

    @model_serializer
    def _drop_all(self):
        return {}


@pytest.mark.parametrize("place", ["list", "models", "deep", "Any", "Any in a model"])
@pytest.mark.parametrize("kind", [Conditional, Shortened, Emptied])
async def test_a_field_that_its_serializer_changes_fails_the_request(kind, place):
    declared, put, _ = places_of(kind)[place]
    bench = Changes()
    assert await bench.run(declared, lambda state: put(state, kind(value="lost"))) == []
    assert re.search("order/7.*value", await bench.failure())


class Revealed(Secret):
    @field_serializer("value")
    def _reveal(self, secret):
        return secret.get_secret_value()


class Price(BaseModel):
    value: int

    @field_serializer("value")
    def _format(self, cents):
        return f"{cents} cents"


@dataclass
class InCents:
    value: int

    def __post_init__(self):
        self.value *= 100


@pytest.mark.parametrize(
    ("part", "read"), [(Revealed(value="a"), "a"), (Price(value=5), "5 cents"), (InCents(5), 500)]
)
async def test_twin_under_any_a_class_need_not_read_what_it_writes(part, read):
    declared, put, _ = places_of(type(part))["Any in a model"]
    changes = (lambda state: put(state, part)), (lambda state: state.part)
    assert await Changes().run(declared, *changes) == [None, [{"value": read}]]


async def test_a_list_that_a_nested_class_shares_fails_the_request_at_each_attempt():
    """RUN-ENTITY-WHOLE: the second `add` changes nothing."""

    @dataclass
    class Parcel:
        scans = set()  # noqa: RUF012

    bench = Changes()
    assert await bench.run(list[Parcel], lambda _: Parcel().scans.add("depot")) == []
    await revive(bench.store, *await bench.ids(state="failed"))
    await bench.work()
    assert "Parcel.scans, which all keys share" in await bench.failure()


async def test_a_deque_keeps_its_maxlen():
    """RUN-ENTITY-WHOLE"""

    def add(state):
        state.part["tea"].append(20)
        return len(state.part["tea"])

    declared = model(dict[str, deque[int]], lambda: {"tea": deque(maxlen=2)})
    assert await Changes().run(declared, add, add, add) == [1, 2, 2]


async def test_a_deque_keeps_it_beside_fields_that_a_deploy_adds_and_removes():
    class Later(BaseModel):
        id: UUID = Field(default_factory=uuid4)
        latest: deque[int] = Field(default_factory=lambda: deque(maxlen=2))

    bench = Changes()
    await bench.run(Entry, lambda entry: setattr(entry, "cents", 5))
    reads = [lambda state: state.latest.maxlen] * 2
    assert await bench.run(Later, *reads, removed=["cents"]) == [2, 2]


async def test_a_field_that_a_deploy_excludes_can_be_read_but_not_reset():
    """RUN-ENTITY-WHOLE: the stored value is kept, and would come back."""
    bench = Changes()
    await bench.run(create_model("Excluded", count=(int, 0)), count_up)
    changes = (lambda state: state.count), (lambda state: setattr(state, "count", 0))
    assert await bench.run(Excluded, *changes) == [1]
    assert "state.count" in await bench.failure()


class Plain:
    """Has no `__eq__`."""

    def __init__(self):
        self.sizes = [1, math.nan]


@dataclass
class Shuffler:
    def __post_init__(self):
        self.source = random.Random()


@dataclass(eq=False)
class Line:
    count: int = 1
    MOST = 99
    NAMES = ["tea"]  # noqa: RUF012
    CHECKS = {Plain()}  # noqa: RUF012
    memo: ClassVar[dict[int, int]] = {}

    def __post_init__(self):
        self.total, self.totals = self.count * 5, [self.count * 5]
        self.lock, self.plain, self.mean = threading.Lock(), Plain(), float("nan")
        self.source, self.double = random.Random(), lambda: self.count * 2
        self.handlers, self.shuffler = {"check": self.__post_init__}, Shuffler()

    @cached_property
    def label(self):
        return f"{self.count} pieces"


class Connection(BaseModel):
    lock: object = Field(default_factory=threading.Lock)
    id: UUID = Field(default_factory=uuid4)


class Rule(BaseModel, extra="allow"):
    count: int = Field(1, alias="Count")
    total: int = Field(0, exclude=True)
    hits: defaultdict[str, int] = Field(default_factory=lambda: defaultdict(lambda: 0))
    _compiled: re.Pattern[str] | None = None
    _connection: Connection = PrivateAttr(default_factory=Connection)
    _source: random.Random = PrivateAttr(default_factory=random.Random)

    @model_validator(mode="after")
    def _add_up(self):
        self.total = self.count * 5
        return self

    @computed_field
    @cached_property
    def label(self) -> str:
        return "a rule"


@pydantic.dataclasses.dataclass
class Checked:
    count: int = 1

    @cached_property
    def label(self):
        return "checked"

    def __post_init__(self):
        self.total = self.count * 5


@pytest.mark.parametrize("kind", [Line, Rule, Checked])
async def test_twin_a_part_may_cache_and_derive(kind, caplog):
    def change(parts):
        parts.insert(0, kind())
        parts[-1].count += 1
        return parts[-1].label and parts[-1].total

    totals = await Changes().run(list[kind], lambda parts: parts.append(kind()), change, change)
    assert (totals, caplog.messages) == ([None, 5, 10], [])


async def test_twin_so_may_a_part_behind_a_new_type():
    def change(lines):
        lines[0].count += 1

    declared = list[NewType("Ordered", Line)]
    assert await Changes().run(declared, lambda lines: lines.append(Line()), change) == [None] * 2


async def test_twin_the_parts_of_a_new_state_may_do_so_too(caplog):
    def change(state):
        line, rule = state.part
        line.count += 1
        line.source.random()
        Line.memo[line.count] = line.total
        rule._compiled = re.compile("tea")
        rule.hits["tea"] += 1
        rule.further = rule.hits["tea"]
        return line.total, rule.further

    declared = holder(tuple[Line, Rule], lambda: (Line(), Rule()))
    assert await Changes().run(declared, change, change) == [(5, 1), (10, 2)]
    assert caplog.messages == []


async def test_twin_so_may_a_class_that_only_a_field_of_a_local_class_names():
    @dataclass
    class Inner:
        count: int = 1

        def __post_init__(self):
            self.total = self.count * 5

    class Outer(BaseModel):
        inner: "Inner" = Field(default_factory=Inner)

    def change(state):
        state.inner.count += 1
        return state.inner.total

    assert await Changes().run(Outer, change, change) == [5, 10]


class Leaf(BaseModel):
    count: int = 0
    _tree: object = None
    _position: int = -1


class Tree(BaseModel):
    leaves: list[Leaf] = []
    _by_position: dict[int, Leaf] = {}

    def model_post_init(self, _context):
        for position, leaf in enumerate(self.leaves):
            leaf._tree, leaf._position = self, position
            self._by_position[position] = leaf


@pytest.mark.parametrize("is_kept_current", [False, True])
async def test_twin_a_state_may_index_and_link_its_parts(is_kept_current):
    def grow(tree):
        for leaf in tree._by_position.values():
            leaf.count += 1
        tree.leaves.append(Leaf())
        if is_kept_current:
            tree.model_post_init(None)
        return [leaf.count for leaf in tree.leaves]

    assert await Changes().run(Tree, grow, grow, grow) == [[0], [1, 0], [2, 1, 0]]


@pytest.mark.parametrize(
    ("annotation", "given", "read"),
    [
        (dict[str, int], Counter("aa"), {"a": 2}),
        (list[int], (1, 2), [1, 2]),
        (Any, Decimal(5), "5"),
        (Any, Entry(5), {"cents": 5}),
        (Entry, {"cents": 5}, Entry(5)),
        (RootModel[dict[str, int]], {"a": 1}, RootModel[dict[str, int]]({"a": 1})),
        (Entry | Fee, Fee(5), Fee(5)),
        (set[Note], {Note(number=1), Note(number=2)}, {Note(number=1), Note(number=2)}),
    ],
)
async def test_twin_a_part_may_come_back_in_its_declared_type(annotation, given, read):
    changes = (lambda parts: parts.append(given)), (lambda parts: parts[0])
    assert await Changes().run(list[annotation], *changes) == [None, read]
