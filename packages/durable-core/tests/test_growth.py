"""What a workflow costs does not depend on what else the process does."""

from durable_conformance.memory import MemoryDurable
from durable_core import Worker, start
from durable_core._engine import suspension


async def test_a_suspension_on_a_busy_event_loop_does_not_search_all_tasks(monkeypatch):
    searches = []
    monkeypatch.setattr(suspension, "_UNWINDING", 0)  # as if each turn of the loop took long
    monkeypatch.setattr(suspension, "branches_of", lambda _: searches.append(1) or [])
    store = MemoryDurable()
    await start(store, "w/1")
    await Worker(store).settle(lambda run: run.awaiting("go", bool))
    assert (await store.counts())["waiting"] == 1
    assert not searches
