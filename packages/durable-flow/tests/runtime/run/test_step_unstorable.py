"""A step whose result could never be stored is refused before its function runs."""

import base64
import pickle
from dataclasses import InitVar, dataclass, field, make_dataclass
from typing import Annotated, Generic, NamedTuple, NotRequired, TypeVar

import msgspec
import pydantic
import pytest
from typing_extensions import TypeAliasType, TypedDict

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished
from durable_flow.runtime import Worker, result, start

T = TypeVar("T")


class User:
    """As a model of an ORM."""


@dataclass
class Page:
    user: User


@dataclass
class Nested:
    page: Page


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Keyed:
    secret: InitVar[str]


class Pair(NamedTuple):
    page: Page


class Needs(TypedDict):
    user: User


class MayHave(TypedDict):
    user: NotRequired[User]


class Lenient(pydantic.BaseModel, arbitrary_types_allowed=True):
    pass


class Holds(Lenient):
    user: User


class HoldsTwice(Lenient):
    one: Holds
    other: Holds


class Hides(pydantic.BaseModel):
    token: str = pydantic.Field(exclude=True)


class MayHold(Lenient):
    user: User | None = None
    other: User = pydantic.Field(default_factory=User, exclude=True)


class Converts(Lenient):
    user: Annotated[
        User, pydantic.BeforeValidator(lambda _: User()), pydantic.PlainSerializer(lambda _: 1)
    ]


class Defaults(Lenient):
    user: User = None


class Restores(Hides):
    @classmethod
    def model_validate_json(cls, _text):
        return cls(token="from the environment")


class Packed(msgspec.Struct):
    user: User


class MayPack(msgspec.Struct):
    user: User | None
    anything: object


@dataclass
class Tree:
    below: "Tree | None"
    cache: set[str] = field(default_factory=set, init=False, compare=False)


async def run_step(declared, value=None, store=None):
    store, calls = store or MemoryDurable(), []

    async def effect():
        calls.append(1)
        return value

    async def body(run):
        await run.step("load", effect, returns=declared)

    await start(store, "w")
    await Worker(store).settle(body)
    return await result(store, "w"), len(calls)


@pytest.mark.parametrize(
    ("declared", "named"),
    [
        (Page, "in Page.user, User cannot be saved"),
        (Nested, "in Nested.page, in Page.user"),
        (Box[bytearray], "in Box.content, bytearray"),
        (tuple[int, Page], "Page.user"),
        (Page | Nested, "Page.user"),
        (Annotated[Page, []], "Page.user"),
        (TypeAliasType("Alias", Page), "Page.user"),
        (Keyed, "'secret'"),
        (Pair, "Pair.page"),
        (Needs, "Needs.user"),
        (Holds, "Holds.user"),
        (HoldsTwice, "in HoldsTwice.one, in Holds.user"),
        (Hides, "in Hides.token, an excluded field needs a default"),
        (Packed, "Packed.user"),
    ],
)
async def test_the_step_is_refused_before_it_runs(declared, named):
    """RUN-VALUE-UNSTORABLE: the error names workflow, step and field."""
    ended, calls = await run_step(declared)
    assert isinstance(ended, Failed)
    assert "step 'load' of workflow 'w': no value of" in ended.reason
    assert named in ended.reason
    assert calls == 0


@pytest.mark.parametrize(
    ("declared", "value"),
    [
        (Page | None, None),
        (list[Page], []),
        (dict[str, Page], {}),
        (tuple[Page, ...], ()),
        (MayHave, {}),
        (MayHold, MayHold()),
        (Converts, Converts(user=1)),
        (Defaults, Defaults()),
        (Restores, Restores(token="a")),
        (MayPack, MayPack(None, 1)),
        (Tree, Tree(Tree(None))),
        (Box, Box(1)),
    ],
)
async def test_a_type_with_one_storable_value_runs(declared, value):
    """RUN-VALUE-UNSTORABLE: such as an empty list."""
    assert await run_step(declared, value) == (Finished(None), 1)


async def test_a_record_from_before_the_field_is_replayed():
    store = MemoryDurable()
    await store.checkpointer.supply("w", "load", {})
    later = make_dataclass("Later", [("tags", bytearray, field(default_factory=bytearray))])
    assert await run_step(later, store=store) == (Finished(None), 0)


class Pickles:
    def encode(self, value):
        return base64.b64encode(pickle.dumps(value)).decode()

    def decode(self, text):
        return pickle.loads(base64.b64decode(text))


@pytest.mark.parametrize("value", [Page(User()), Holds(user=User()), Packed(User())])
async def test_a_codec_may_store_more_than_json(value):
    store = MemoryDurable(codec=Pickles())
    assert await run_step(type(value), value, store) == (Finished(None), 1)
