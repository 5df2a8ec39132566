"""A step of a rate limit costs the memory store the same at any rate."""

from datetime import timedelta

from durable_conformance._reference import Place
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.contract import Slot

MINUTE = timedelta(minutes=1)


async def test_a_step_looks_at_few_slots_of_the_last_minute(monkeypatch):
    store = MemoryDurable(clock=ManualClock())
    holder = await store.checkpointer.claim("w", MINUTE, MINUTE)
    for step in range(600):
        assert await store.acquire(holder, [Slot("rate", f"{step}", 601, MINUTE)], MINUTE) is None
    seen = set()
    monkeypatch.setattr(Place, "__hash__", lambda place: seen.add(place.step) or hash(place.step))
    assert await store.acquire(holder, [Slot("rate", "last", 601, MINUTE)], MINUTE) is None
    refusal = await store.acquire(holder, [Slot("rate", "too many", 601, MINUTE)], MINUTE)
    assert refusal.ask_in == MINUTE
    assert 0 < len(seen) < 5
