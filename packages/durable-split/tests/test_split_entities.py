"""A split store cannot hold entities, and says so at each call."""

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.errors import Misconfigured
from durable_flow import entity
from durable_split import SplitDurable


@entity
async def basket(run, item: str, items: list[str]) -> None:
    items.append(item)


@pytest.mark.parametrize(
    "call",
    [
        lambda store: basket.send(store, 1, "tea", once=1),
        lambda store: basket.ask(store, 1, "tea", once=1),
        lambda store: basket.state(store, 1),
        lambda store: basket.delete(store, 1),
    ],
    ids=["send", "ask", "state", "delete"],
)
async def test_each_call_is_refused_before_it_writes(call):
    whole = MemoryDurable()
    with pytest.raises(Misconfigured, match=r"cannot hold the entity 'basket'.*not a split store"):
        await call(SplitDurable(whole.checkpointer, whole.scheduler))
    assert not await whole.workflows()
