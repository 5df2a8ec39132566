"""A deploy adds, removes or renames a field of a state."""

from collections.abc import Callable
from dataclasses import field, make_dataclass
from datetime import datetime
from typing import Annotated, TypedDict
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from entity_bench import HOUR, START, Bench
from pydantic import AliasChoices, BaseModel, Field, computed_field, create_model, model_validator

from durable_conformance.testing import replay
from durable_core.errors import Misconfigured
from durable_flow import CurrentRequest, entity
from durable_flow.runtime import revive

type Make = Callable[..., type]


def as_dataclass(*names: str) -> type:
    return make_dataclass("State", [(name, int, 0) for name in names])


def as_model(*names: str) -> type:
    return create_model("State", **dict.fromkeys(names, (int, 0)))


def as_validated_dataclass(*names: str) -> type:
    check = model_validator(mode="before")(classmethod(lambda _, stored: stored))
    kind = make_dataclass("State", [(name, int, 0) for name in names], namespace={"check": check})
    return pydantic.dataclasses.dataclass(kind)


def as_struct(*names: str) -> type:
    return msgspec.defstruct("State", [(name, int, 0) for name in names])


def as_typed_dict(*names: str) -> type:
    return TypedDict("State", dict.fromkeys(names, int), total=False)


def as_sparse_struct(*names: str) -> type:
    return msgspec.defstruct("State", [(name, int, 0) for name in names], omit_defaults=True)


KINDS = [as_dataclass, as_model, as_validated_dataclass, as_struct]
each_kind = pytest.mark.parametrize("make", [*KINDS, as_typed_dict])


def add(state: object, name: str, amount: int) -> int:
    if isinstance(state, dict):
        state[name] = state.get(name, 0) + amount
        return state[name]
    setattr(state, name, getattr(state, name) + amount)
    return getattr(state, name)


class Wallets(Bench):
    """One key, whose code a test replaces."""

    def deploy(self, kind: object, part: Callable = lambda state: state, **options: object) -> None:
        self.totals: list[int] = []

        @entity(steps=False, **options)
        def wallet(request: CurrentRequest, deposit: tuple[str, int], state: kind) -> None:
            self.totals.append(add(part(state), *deposit))

        self.wallet = wallet
        self.functions = [wallet]

    async def book(self, name: str, amount: int) -> int | None:
        """Returns the new total, or `None` if the function was not called."""
        self.totals.clear()
        await self.wallet.send(self.store, 1, (name, amount), once=uuid4())
        await self.work()
        return self.totals[-1] if self.totals else None

    async def retry(self) -> list[int]:
        (request,) = await self.ids(state="failed")
        await revive(self.store, request)
        await self.work()
        return self.totals

    async def problems(self) -> str:
        return "".join((await replay(self.store, "wallet/1", self.wallet)).problems)


async def holding(cents: int, kind: object, **options: object) -> Wallets:
    wallets = Wallets()
    wallets.deploy(kind, **options)
    assert await wallets.book("cents", cents) == cents
    return wallets


@each_kind
async def test_twin_an_added_field_begins_with_its_default(make: Make) -> None:
    wallets = await holding(900, make("cents"))
    wallets.deploy(make("cents", "points"))
    assert await wallets.problems() == ""
    assert await wallets.book("points", 1) == 1
    assert await wallets.book("cents", 1) == 901


@each_kind
async def test_twin_a_rollback_after_an_added_field_goes_on_and_keeps_it(make: Make) -> None:
    wallets = await holding(900, make("cents", "points"))
    await wallets.book("points", 5)
    wallets.deploy(make("cents"))
    assert await wallets.book("cents", 1) == 901
    await wallets.wallet.state(wallets.store, 1)
    wallets.deploy(make("cents", "points"))
    assert await wallets.book("points", 1) == 6


@each_kind
async def test_twin_a_declared_removal_passes_and_can_be_rolled_back(
    make: Make, caplog: pytest.LogCaptureFixture
) -> None:
    wallets = await holding(900, make("cents"))
    wallets.deploy(make("points"), removed=["cents"])
    assert await wallets.problems() == ""
    assert await wallets.book("points", 1) == 1
    assert caplog.messages == []
    wallets.deploy(make("cents"))
    assert await wallets.book("cents", 1) == 901


@each_kind
async def test_replay_reports_a_removal_that_is_not_declared(make: Make) -> None:
    """RUN-ENTITY-DEFAULT"""
    wallets = await holding(900, make("cents", "points"))
    await wallets.book("points", 5)
    wallets.deploy(make("points"))
    assert 'declare removed=["cents"]' in await wallets.problems()


@each_kind
async def test_a_rename_holds_up_the_key_until_it_is_declared(make: Make) -> None:
    """RUN-ENTITY-DEFAULT, RUN-ENTITY-RENAMED"""
    advice = 'renamed={"cents": "balance"}'
    wallets = await holding(900, make("cents"))
    wallets.deploy(make("balance"))
    assert advice in await wallets.problems()
    assert await wallets.book("balance", 1) is None
    assert advice in await wallets.failure()
    with pytest.raises(Misconfigured, match=advice):
        await wallets.wallet.state(wallets.store, 1)

    wallets.deploy(make("balance"), renamed={"cents": "balance"})
    assert await wallets.problems() == ""
    assert add(await wallets.wallet.state(wallets.store, 1), "balance", 0) == 900
    assert await wallets.retry() == [901]
    wallets.deploy(make("balance"))
    assert await wallets.problems() == ""


async def test_a_rollback_after_a_rename_holds_up_the_key() -> None:
    wallets = await holding(900, as_dataclass("cents"))
    wallets.deploy(as_dataclass("balance"), renamed={"cents": "balance"})
    await wallets.book("balance", 1)
    wallets.deploy(as_dataclass("cents"))
    assert await wallets.book("cents", 1) is None
    assert 'renamed={"balance": "cents"}' in await wallets.failure()


async def test_a_state_with_both_names_is_refused() -> None:
    """RUN-ENTITY-RENAMED"""
    wallets = await holding(900, as_dataclass("cents", "balance"))
    wallets.deploy(as_dataclass("balance"), renamed={"cents": "balance"})
    assert "has both 'cents' and its new name" in await wallets.problems()
    assert await wallets.book("balance", 1) is None


def nested(shape: str, inner: type) -> tuple[object, Callable]:
    """Returns the annotation of a state, and the function that finds `inner` in it."""
    if shape == "*":
        return dict[str, inner], lambda state: state.setdefault("ada", inner())
    if shape == "part":
        outer = make_dataclass("Outer", [("part", inner, field(default_factory=inner))])
        return outer, lambda state: state.part
    parts = ("parts", list[inner], field(default_factory=lambda: [inner(), inner()]))
    return make_dataclass("Outer", [parts]), lambda state: state.parts[1]


@pytest.mark.parametrize("make", KINDS)
@pytest.mark.parametrize("shape", ["*", "part", "parts.*"])
async def test_a_nested_field_is_renamed_or_removed_by_its_path(make: Make, shape: str) -> None:
    """RUN-ENTITY-FIELDS, RUN-ENTITY-RENAMED"""
    old, part = nested(shape, make("cents"))
    wallets = await holding(900, old, part=part)
    wallets.deploy(*nested(shape, make("balance")))
    assert f"has a field '{shape}.cents'" in await wallets.problems()
    assert await wallets.book("balance", 1) is None

    wallets.deploy(*nested(shape, make("balance")), renamed={f"{shape}.cents": "balance"})
    assert await wallets.retry() == [901]
    wallets.deploy(*nested(shape, make("points")), removed=[f"{shape}.balance"])
    assert await wallets.problems() == ""
    assert await wallets.book("points", 1) == 1


@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize(
    "renamed",
    [
        {"part": "piece", "part.cents": "balance"},
        {"part": "piece", "piece.cents": "balance"},
        {"part": "bit", "bit": "piece", "piece.cents": "amount", "piece.amount": "balance"},
    ],
)
async def test_the_order_of_renames_does_not_matter(
    renamed: dict[str, str], order: Callable
) -> None:
    """RUN-ENTITY-RENAMED"""
    old, part = nested("part", as_typed_dict("cents"))
    wallets = await holding(900, old, part=part)
    new = make_dataclass(
        "Outer", [("piece", as_typed_dict("balance"), field(default_factory=dict))]
    )
    wallets.deploy(new, lambda state: state.piece, renamed=dict(order(renamed.items())))
    assert (await wallets.wallet.state(wallets.store, 1)).piece == {"balance": 900}
    assert await wallets.book("balance", 1) == 901


@pytest.mark.parametrize("make", [as_dataclass, as_sparse_struct, as_typed_dict])
@pytest.mark.parametrize(
    "renamed",
    [{"cents": "balance"}, {"cents": "balance", "balance": "cents"}],
    ids=["a name that is used again", "a swap"],
)
async def test_a_class_that_has_an_old_name_is_refused(make: Make, renamed: dict[str, str]) -> None:
    """RUN-ENTITY-RENAMED"""
    wallets = await holding(900, make("cents"))
    wallets.deploy(make("cents", "balance"), renamed=renamed)
    assert "has 'cents' as an old name" in await wallets.problems()
    with pytest.raises(Misconfigured, match="has 'cents' as an old name"):
        await wallets.wallet.state(wallets.store, 1)


async def test_a_nested_class_that_has_an_old_name_is_refused() -> None:
    old, part = nested("part", as_dataclass("cents"))
    wallets = await holding(900, old, part=part)
    new = nested("part", as_dataclass("cents", "balance"))
    wallets.deploy(*new, renamed={"part.cents": "balance"})
    assert "has 'part.cents' as an old name" in await wallets.problems()
    assert await wallets.book("cents", 1) is None


async def test_twin_a_class_that_takes_any_key_goes_on_and_can_declare_a_rename() -> None:
    def make(name: str) -> type:
        return create_model("State", __config__={"extra": "allow"}, **{name: (int, 0)})

    old, part = nested("part", make("cents"))
    wallets = await holding(900, old, part=part)
    wallets.deploy(*nested("part", make("points")))
    assert await wallets.book("points", 1) == 1
    wallets.deploy(*nested("part", make("balance")), renamed={"part.cents": "balance"})
    assert await wallets.book("balance", 1) == 901


class Box[T](TypedDict, total=False):
    content: T


def first_item(inner: type) -> tuple[object, Callable]:
    def part(state: list) -> dict:
        state[:] = state or [{}]
        return state[0]

    return list[inner], part


def under(key: str, kind: object) -> tuple[object, Callable]:
    return kind, lambda state: state.setdefault(key, {})


@pytest.mark.parametrize(
    ("around", "path"),
    [
        (lambda inner: nested("part", inner), "part"),
        (first_item, "*"),
        (lambda inner: under("euro", dict[str, inner | None]), "*"),
        (lambda inner: under("content", Box[inner]), "content"),
    ],
    ids=["field", "list", "dict", "generic"],
)
async def test_a_renamed_key_of_a_nested_typed_dict_holds_up_the_key(around, path) -> None:
    """RUN-ENTITY-KEYS"""
    old, part = around(as_typed_dict("cents"))
    wallets = await holding(900, old, part=part)
    wallets.deploy(*around(as_typed_dict("balance")))
    advice = f'renamed={{"{path}.cents": "balance"}}'
    assert advice in await wallets.problems()
    with pytest.raises(Misconfigured, match="which its class lacks"):
        await wallets.wallet.state(wallets.store, 1)
    assert await wallets.book("balance", 1) is None
    assert advice in await wallets.failure()
    wallets.deploy(*around(as_typed_dict("balance")), renamed={f"{path}.cents": "balance"})
    assert await wallets.retry() == [901]


async def test_a_declared_rename_around_a_typed_dict_hides_none_inside() -> None:
    old, part = nested("part", as_typed_dict("cents"))
    wallets = await holding(900, old, part=part)
    new = make_dataclass("Outer", [("cash", as_typed_dict("balance"), field(default_factory=dict))])
    wallets.deploy(new, lambda state: state.cash, renamed={"part": "cash"})
    assert await wallets.book("balance", 1) is None
    wallets.deploy(new, lambda state: state.cash, renamed={"part": "cash"}, removed=["cash.cents"])
    assert await wallets.retry() == [1]


class Before(TypedDict, total=False):
    cents: int
    next: Before | None


class After(TypedDict, total=False):
    balance: int
    next: After | None


async def test_a_renamed_key_is_found_at_any_depth_of_a_class_that_contains_itself() -> None:
    def third(state: dict) -> dict:
        return state.setdefault("next", {}).setdefault("next", {}).setdefault("next", {})

    wallets = await holding(900, Before, part=third)
    wallets.deploy(After, third)
    assert await wallets.book("balance", 1) is None
    assert "'next.next.next.cents'" in await wallets.failure()


async def test_twin_a_nested_typed_dict_may_describe_a_part_of_a_payload() -> None:
    """RUN-ENTITY-KEYS: as after a rename, it has an unknown key and lacks a declared one."""
    old, part = nested("part", as_typed_dict("points"))
    wallets = await holding(900, old, part=part)
    assert await wallets.book("cents", 1) == 901
    wallets.deploy(*nested("part", as_typed_dict("points", "stars")))
    assert await wallets.problems() == ""
    assert await wallets.book("cents", 1) == 902


async def test_twin_a_rollback_keeps_an_added_key_of_a_nested_typed_dict() -> None:
    new, part = nested("part", as_typed_dict("cents", "points", "unused"))
    wallets = await holding(900, new, part=part)
    await wallets.book("points", 5)
    wallets.deploy(*nested("part", as_typed_dict("cents", "unused")))
    assert 'removed=["part.points"]' in await wallets.problems()
    assert await wallets.book("cents", 1) == 901
    wallets.deploy(new, part)
    assert await wallets.book("points", 1) == 6


def with_optional_keys(inner: type, *names: str) -> tuple[object, Callable]:
    keys = {"part": inner} | dict.fromkeys(names, int)
    return under("part", TypedDict("Outer", keys, total=False))


async def test_twin_a_rollback_goes_on_beside_a_key_that_has_never_had_a_value() -> None:
    new, part = with_optional_keys(as_typed_dict("cents", "points"), "unused")
    wallets = await holding(900, new, part=part)
    await wallets.book("points", 5)
    wallets.deploy(*with_optional_keys(as_typed_dict("cents"), "unused"))
    assert await wallets.book("cents", 1) == 901


async def test_a_key_that_has_moved_out_of_a_nested_typed_dict_holds_up_the_key() -> None:
    old, part = with_optional_keys(as_typed_dict("cents", "points"))
    wallets = await holding(900, old, part=part)
    wallets.deploy(with_optional_keys(as_typed_dict("points"), "cents")[0])
    assert await wallets.book("cents", 1) is None
    assert "has no value for 'cents'" in await wallets.failure()


async def test_a_field_that_has_moved_into_a_nested_class_holds_up_the_key() -> None:
    def outer(inner: type, *own: tuple[str, type, int]) -> type:
        return make_dataclass("Outer", [("part", inner, field(default_factory=inner)), *own])

    wallets = await holding(900, outer(as_dataclass("points"), ("cents", int, 0)))
    wallets.deploy(outer(as_dataclass("points", "cents")), lambda state: state.part)
    assert await wallets.book("cents", 1) is None
    assert "has no value for 'part.cents'" in await wallets.failure()


async def test_a_default_that_varies_hides_no_rename() -> None:
    new = make_dataclass(
        "State", [("balance", int, 0), ("token", UUID, field(default_factory=uuid4))]
    )
    wallets = await holding(900, as_dataclass("cents"))
    wallets.deploy(new)
    assert await wallets.book("balance", 1) is None
    wallets.deploy(new, renamed={"cents": "balance"})
    assert await wallets.retry() == [901]


async def test_a_class_that_leaves_out_its_defaults_hides_no_rename() -> None:
    wallets = await holding(900, as_sparse_struct("cents"))
    wallets.deploy(as_sparse_struct("balance"))
    assert await wallets.book("balance", 1) is None


@pytest.mark.parametrize("make", [as_sparse_struct, as_typed_dict])
async def test_annotated_hides_no_rename(make: Make) -> None:
    wallets = await holding(900, Annotated[make("cents"), "a wallet"])
    wallets.deploy(Annotated[make("balance"), "a wallet"])
    assert await wallets.book("balance", 1) is None


class WithExtraItems(TypedDict, extra_items=int): ...


class Inheriting(WithExtraItems, total=False):
    points: int


@pydantic.with_config(extra="allow")
class Allowing(TypedDict, total=False):
    points: int


class Computing(BaseModel):
    cents: int = 0

    @computed_field
    def by_moment(self) -> dict[str, int]:
        return {str(uuid4()): self.cents}


@pytest.mark.parametrize("kind", [WithExtraItems, Inheriting, Allowing, Computing])
async def test_twin_an_unchanged_class_may_store_keys_that_are_no_fields(kind: type) -> None:
    wallets = await holding(900, kind)
    assert await wallets.problems() == ""
    assert await wallets.book("cents", 1) == 901
    await wallets.wallet.state(wallets.store, 1)


class Aliased(BaseModel):
    balance: int = Field(0, validation_alias=AliasChoices("balance", "cents"))


class Migrated(BaseModel):
    balance: int = 0

    @model_validator(mode="before")
    @classmethod
    def _from_cents(cls, stored: dict[str, int]) -> dict[str, int]:
        return {"balance": stored["cents"]} if "cents" in stored else stored


@pytest.mark.parametrize("kind", [Aliased, Migrated])
@pytest.mark.parametrize("cents", [0, 900])
async def test_twin_a_class_may_read_the_old_name_itself(kind: type, cents: int) -> None:
    wallets = await holding(900, as_dataclass("cents"))
    await wallets.book("cents", cents - 900)
    wallets.deploy(kind)
    assert await wallets.problems() == ""
    assert await wallets.book("balance", 1) == cents + 1


async def test_a_renamed_time_keeps_its_timer() -> None:
    """RUN-ENTITY-RENAMED"""
    due = (START + HOUR).astimezone(ZoneInfo("Asia/Kolkata"))
    seen: list[datetime] = []

    def alarm_with(name: str, **options: object) -> object:
        kind = make_dataclass("State", [(name, datetime | None, None)])

        @entity(steps=False, timers=lambda state: [(getattr(state, name), "ring")], **options)
        def alarm(request: CurrentRequest, message: str, state: kind) -> None:
            if message == "ring":
                seen.append(getattr(state, name))
            setattr(state, name, due if message == "set" else None)

        return alarm

    bench = Bench(old := alarm_with("at"))
    await old.send(bench.store, 1, "set", once=1)
    await bench.work()
    bench.functions = [alarm_with("due", renamed={"at": "due"})]
    await bench.work(after=HOUR)
    assert [one.isoformat() for one in seen] == [due.isoformat()]


@pytest.mark.parametrize(
    "options",
    [
        {"removed": "cents"},
        {"removed": ["parts.*"]},
        {"removed": [""]},
        {"renamed": ["cents"]},
        {"renamed": {"cents": None}},
        {"renamed": {"part.cents": "part.balance"}},
    ],
)
def test_a_wrong_declaration_is_refused(options: dict[str, object]) -> None:
    with pytest.raises(Misconfigured, match="of entity 'wallet' takes"):
        Wallets().deploy(dict[str, int], **options)
