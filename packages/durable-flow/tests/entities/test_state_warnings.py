"""What the log says of a state that is large, or of which a part does not come back."""

import threading
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field

import pytest
from entity_bench import Bench
from pydantic import BaseModel, Field, PrivateAttr

from durable_core import Run
from durable_flow import entity


async def change_twice(declared, change):
    @entity
    async def order(run: Run, message: None, state: declared) -> None:
        change(state)

    bench = Bench(order)
    for key in 1, 2:
        await order.send(bench.store, key, None, once="e")
    await bench.work()
    assert await bench.ids(state="failed") == []


async def test_a_large_state_is_logged_once(caplog):
    """RUN-ENTITY-WARN"""
    await change_twice(list[str], lambda ids: ids.extend(["x" * 100] * 1000))
    (warning,) = caplog.messages
    assert warning.startswith("order/1/e: its state has at least 103,001 bytes")


async def test_twin_a_smaller_state_is_not_logged(caplog):
    await change_twice(list[str], lambda ids: ids.extend(["x" * 100] * 900))
    assert caplog.messages == []


@dataclass
class Parcel:
    article: str = "piano"
    is_shipped = False


@dataclass
class Order:
    parcels: dict[int, list[Parcel]] = field(default_factory=lambda: {1: [Parcel()]})


class Sensor(BaseModel):
    latest: deque[int] = Field(default_factory=lambda: deque(maxlen=2))


class Credits(BaseModel):
    left: defaultdict[str, int] = Field(default_factory=lambda: defaultdict(lambda: 100))


@pytest.mark.parametrize(
    ("declared", "change", "lost"),
    [
        (
            Order,
            lambda order: setattr(order.parcels[1][0], "is_shipped", True),
            "Parcel.is_shipped",
        ),
        (Sensor, lambda sensor: sensor.latest.append(20), "the maxlen of a deque"),
        (Credits, lambda credit: credit.left.update(ann=5), "the default of a defaultdict"),
    ],
)
async def test_what_a_part_forgets_is_logged_once(declared, change, lost, caplog):
    """RUN-ENTITY-WARN"""
    await change_twice(declared, change)
    (warning,) = caplog.messages
    assert warning.startswith(f"order/1/e: its state forgets {lost}. ")


class Rule(BaseModel):
    hits: defaultdict[str, int] = Field(default_factory=lambda: defaultdict(lambda: 0))
    _compiled: object = PrivateAttr(None)


@dataclass
class Item:
    count: int = 1

    def __post_init__(self):
        self.total = self.count * 5
        self.lock = threading.Lock()


@dataclass
class Cart:
    rule: Rule = field(default_factory=Rule)
    item: Item = field(default_factory=Item)
    parcel: Parcel = field(default_factory=Parcel)
    letters: dict[str, int] = field(default_factory=dict)


async def test_twin_caches_and_unchanged_attributes_are_not_logged(caplog):
    def change(cart):
        cart.rule._compiled = "a cache"
        cart.rule.hits["tea"] += 1
        cart.item.count += 1
        cart.parcel.is_shipped = False
        cart.letters = Counter("tea")

    await change_twice(Cart, change)
    assert caplog.messages == []
