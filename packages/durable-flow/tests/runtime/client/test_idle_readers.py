"""What readers cost while their workflows publish nothing."""

import asyncio

from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import told
from durable_flow.runtime.client._result import _RECHECK


async def test_many_idle_readers_check_for_a_deletion_less_often(monkeypatch):
    store, timeouts, wait = MemoryDurable(), [], asyncio.wait

    def noted(tasks, *, timeout, return_when):
        timeouts.append(timeout)
        return wait(tasks, timeout=timeout, return_when=return_when)

    monkeypatch.setattr("durable_flow.runtime.client._result._FEW_READERS", 2)
    monkeypatch.setattr(asyncio, "wait", noted)
    monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: 0.0)
    readers = [asyncio.ensure_future(anext(told(store, f"w/{number}"))) for number in range(4)]
    while len(timeouts) < 4:  # noqa: ASYNC110
        await asyncio.sleep(0)
    for reader in readers:
        reader.cancel()
    await wait(readers)
    assert timeouts[-1] == 3 * _RECHECK
