"""A model with `use_enum_values` reads a member back as its value."""

from enum import Enum

import pytest
from pydantic import BaseModel

from durable_conformance.memory import MemoryDurable
from durable_core.errors import NotEncodable
from durable_flow.runtime import start


class Status(Enum):
    NEW = "new"
    PAID = "paid"


class Order(BaseModel, use_enum_values=True):
    status: Status
    earlier: list[Status] = []


@pytest.mark.parametrize(("name", "value"), [("status", Status.PAID), ("earlier", [Status.NEW])])
async def test_an_assigned_member_is_refused_with_a_remedy(name, value):
    """A later `order.status is Status.PAID` would be false."""
    order = Order(status=Status.NEW)
    setattr(order, name, value)
    with pytest.raises(
        NotEncodable, match=r"has use_enum_values, so assign the member's `\.value`"
    ):
        await start(MemoryDurable(), "order/1", order)


async def test_twin_its_value_is_stored():
    order = Order(status=Status.NEW)
    order.status = Status.PAID.value
    assert (await start(MemoryDurable(), "order/1", order)).value["status"] == "paid"
