"""What a workflow costs does not depend on what else the process does."""

import asyncio

from durable_conformance.memory import MemoryDurable
from durable_core import Worker, client, start, told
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


async def test_many_idle_readers_check_for_a_deletion_less_often(monkeypatch):
    store, timeouts, wait = MemoryDurable(), [], asyncio.wait

    def noted(tasks, *, timeout, return_when):
        timeouts.append(timeout)
        return wait(tasks, timeout=timeout, return_when=return_when)

    monkeypatch.setattr(client, "_FEW_READERS", 2)
    monkeypatch.setattr(asyncio, "wait", noted)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: 0.0)
    readers = [asyncio.ensure_future(anext(told(store, f"w/{number}"))) for number in range(4)]
    while len(timeouts) < 4:  # noqa: ASYNC110
        await asyncio.sleep(0)
    for reader in readers:
        reader.cancel()
    await wait(readers)
    assert timeouts[-1] == 3 * client._RECHECK
