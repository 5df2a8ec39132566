"""Histories in which a wait has returned its default again without waiting."""

from contextlib import suppress

from declined_cards import card, decline, succeed

from durable_conformance.testing import MemoryDurable
from durable_flow.runtime import Worker, signal, start


async def test_a_wait_that_is_repeated_for_a_removed_step_is_logged(caplog):
    """RUN-AWAIT-REPEATED"""
    steps = ["remind"]

    async def body(run):
        await card(run)
        for step in steps:
            await run.step(step, succeed)
        with suppress(ConnectionError):
            await run.step("charge", decline)
        await run.awaiting("deployed", bool)
        return await card(run)

    store = MemoryDurable()
    await start(store, "removed")
    await Worker(store).settle({"removed": body})
    steps.clear()
    await signal(store, "removed", "deployed", True)
    await Worker(store).settle({"removed": body})
    assert "without waiting, because the history goes on with 'remind'" in caplog.text
