"""An entity continues in the copy, with its backlog, its timers, its receipts and its failure."""

from datetime import datetime, timedelta

import pytest
from polling import until

import durable_core
from conformance.scenarios.copying.support import copy, from_each_store
from durable_core.errors import Misconfigured
from durable_flow import current_request, entity
from durable_flow.runtime import Worker, result, revive, status

pytestmark = pytest.mark.slow

DELAYS = {"set": timedelta(0), "wait": timedelta(days=1)}


def ledger_with(*, has_bug):
    def timers(entries):
        return [(at + DELAYS[text], "timer") for text, at in entries if text in DELAYS]

    @entity(timers=timers)
    async def ledger(run, text: str, entries: list[tuple[str, datetime]]) -> int:
        if text == "bug" and has_bug:
            raise Misconfigured("a bug")
        entries.append((text, current_request(run).arrived_at))
        return len(entries)

    return ledger


@from_each_store
async def test_messages_and_timers_keep_their_order_and_their_times(old, new):
    broken, ledger = ledger_with(has_bug=True), ledger_with(has_bug=False)
    backlog = [f"m{number}" for number in range(40)]

    async def texts(key):
        return [text for text, _ in await ledger.state(store, key)]

    async def is_idle():
        waits = (await status(store, ledger.id("idle"))).waiting
        return [wait.kind for wait in waits] == ["message"]

    async with durable_core.open(old) as store:
        for text in "first", "bug", *backlog:
            await ledger.send(store, "held", text, once=text)
        await ledger.send(store, "idle", "wait", once=1)
        async with Worker(store).running([broken]):
            await until(lambda: result(store, ledger.id("held", "bug")))
            await until(is_idle)
        for text in "set", "late":
            await ledger.send(store, "held", text, once=text)
            await ledger.send(store, "unseen", text, once=text)
        copied_at = await store.scheduler.now()
    await copy(old, new)
    async with durable_core.open(new) as store, Worker(store).running([ledger]):
        assert await texts("held") == ["first"]
        assert await ledger.ask(store, "held", "first", once="first") == 1
        await ledger.send(store, "held", "m3", once="m3")
        await revive(store, ledger.id("held", "bug"))
        for key in "held", "unseen":
            await ledger.ask(store, key, "last", once="last")
        assert await texts("held") == ["first", "bug", *backlog, "set", "timer", "late", "last"]
        assert await texts("unseen") == ["set", "timer", "late", "last"]
        *before, _ = await ledger.state(store, "held")
        assert all(at <= copied_at for _, at in before)
        ((_, waited_at),) = await ledger.state(store, "idle")
        due = (await status(store, ledger.id("idle"))).due
        assert abs(due - waited_at - DELAYS["wait"]) < timedelta(seconds=1)
