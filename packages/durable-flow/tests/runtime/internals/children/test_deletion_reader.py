"""The reads by which a pass learns that its workflow was deleted."""

from types import SimpleNamespace

import pytest
from shop import Shop

from durable_flow.runtime._engine.children.deletion import DeletionReader


@pytest.mark.parametrize("has_excerpts", [True, False])
async def test_a_record_that_an_earlier_read_has_seen_does_not_hide_a_deletion(
    has_excerpts, monkeypatch
):
    """RUN-CHILD-DELETE-RACE: the reply to that record is late, and other calls share its read."""
    store = Shop().store
    checkpointer = store.checkpointer
    if not has_excerpts:
        monkeypatch.delattr(type(checkpointer), "excerpt")
    reader = DeletionReader(SimpleNamespace(checkpointer=checkpointer, workflow="order", loaded={}))
    for key in "child:late", "child:early":
        await checkpointer.supply("order", key, None)
    for key in "child:early", "child:late":
        assert await reader.keys_after(key) is not None
    await store.delete("order")
    assert await reader.keys_after("child:late") is None
