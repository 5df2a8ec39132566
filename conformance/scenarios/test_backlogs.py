"""A loop works off a backlog of messages, on every real store. [RUN-BACKLOG]"""

import pytest

from conformance.scenarios.rotation import on_stores_in_turn
from conformance.scenarios.test_signal_costs import note_reads
from durable_core import Finished
from durable_flow.runtime import Again, Worker, result, send, signal

BACKLOG = 200  # more than come with a turn
BATCH = 20
LATE = 5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shared_place", "restart"),
    on_stores_in_turn("again", "next run", "again"),
    indirect=["shared_place"],
)
async def test_each_message_is_read_once_and_loaded_a_few_times(shared_place, monkeypatch, restart):
    seen = []

    async def consumer(run):
        messages = await run.receive("batch", int, after=None, limit=BATCH)
        seen.extend(message.value for message in messages)
        if (late := len(seen) // BATCH - 1) < LATE:
            await send(store, "consumer/1", BACKLOG + late, start=None)
        if len(seen) == BACKLOG + LATE:
            return await run.awaiting("last", str)
        return Again(None) if restart == "again" else None

    async with shared_place.open() as store:
        for number in range(BACKLOG):
            await send(store, "consumer/1", number, start=None)
        await signal(store, "consumer/1", "last", "behind them all")
        loaded = note_reads(store, monkeypatch)
        await Worker(store).settle(consumer)
        assert await result(store, "consumer/1") == Finished("behind them all")
    assert seen == list(range(BACKLOG + LATE))
    assert len(loaded) < 3 * BACKLOG
