"""A `type` alias of a state's class means the same as that class."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Annotated, TypedDict

import pytest
from entity_bench import Bench

from durable_core.errors import Misconfigured
from durable_flow import entity
from durable_flow.runtime import Run

if TYPE_CHECKING:
    from decimal import Decimal


@dataclass
class Account:
    cents: int = 0


class Before(TypedDict, total=False):
    cents: int


class After(TypedDict, total=False):
    balance: int


type Balance = Account
type Amounts = list[int]
type Many[T] = list[T]
type Described = Annotated[Amounts, "in cents"]
type Decimals = list[Decimal]
type Count = int
type Renamed = After


async def test_an_alias_of_a_dataclass_keeps_the_state():
    @entity
    async def account(run: Run, cents: int, state: Balance) -> int:
        state.cents += cents
        return state.cents

    bench = Bench(account)
    await bench.ask(account, "ada", 3, once="first")
    assert await bench.ask(account, "ada", 4, once="second") == 7
    assert await account.state(bench.store, "ada") == Account(7)


@pytest.mark.parametrize("alias", [Amounts, Many[int], Described])
async def test_an_alias_of_a_list_keeps_the_state(alias):
    @entity
    async def account(run: Run, cents: int, state: alias) -> None:
        state.append(cents)

    bench = Bench(account)
    await bench.ask(account, "ada", 3, once="first")
    await bench.ask(account, "ada", 4, once="second")
    assert await account.state(bench.store, "ada") == [3, 4]


async def test_an_alias_may_name_what_only_the_type_checker_imports():
    @entity
    async def account(run: Run, cents: int, state: Decimals) -> int:
        from decimal import Decimal

        state.append(Decimal(cents))
        return int(sum(state))

    bench = Bench(account)
    await bench.ask(account, "ada", 3, once="first")
    assert await bench.ask(account, "ada", 4, once="second") == 7


async def test_an_alias_of_what_cannot_change_in_place_is_refused():
    @entity
    async def counter(run: Run, step: int, state: Count) -> None: ...

    with pytest.raises(Misconfigured, match="changes its state in place"):
        await counter.send(Bench().store, 1, 1, once="first")


@pytest.mark.parametrize("later", [After, Renamed])
async def test_a_renamed_key_is_noticed_behind_an_alias(later):
    @entity(name="account")
    async def before(run: Run, cents: int, state: Before) -> None:
        state["cents"] = cents

    @entity(name="account")
    async def after(run: Run, cents: int, state: later) -> None: ...

    bench = Bench(before)
    await bench.ask(before, "ada", 3, once="first")
    with pytest.raises(Misconfigured, match="cents"):
        await after.state(bench.store, "ada")


@dataclass
class Cart:
    lines = []  # noqa: RUF012 - the mistake
    count: int = 0


@dataclass
class Customer:
    cart: Cart = field(default_factory=Cart)
    credit: Decimal | None = None


@dataclass
class Tagged[T]:
    tag: T | None = None
    cart: Cart = field(default_factory=Cart)


@pytest.mark.parametrize("kind", [Customer, Tagged[int]])
async def test_a_shared_list_is_found_beside_what_only_the_type_checker_imports(kind):
    @entity
    async def shop(run: Run, item: str, state: kind) -> None:
        state.cart.lines.append(item)

    bench = Bench(shop)
    await shop.send(bench.store, "ada", "tea", once="click")
    await bench.work()
    assert "Cart.lines" in await bench.failure()
