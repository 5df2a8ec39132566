"""Races between signals and messages that arrive while no pass runs."""

import asyncio
from datetime import timedelta
from itertools import permutations

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Completed, Finished, keys
from durable_flow.runtime import Worker, result, send, signal, start

HOUR = timedelta(hours=1)


async def review(run):
    calls = {
        "approve": run.awaiting("approve", bool),
        "reject": run.awaiting("reject", bool),
        "comment": run.receive("comment", str, after=None),
    }
    returned = []

    async def note(name):
        await calls[name]
        returned.append(name)

    await asyncio.gather(*map(note, calls))
    return returned


@pytest.mark.parametrize("sent", list(permutations(["approve", "reject", "comment"])), ids="-".join)
async def test_signals_and_messages_return_in_the_order_in_which_they_were_sent(sent):
    """RUN-ORDER: not in the order in which the body asks for them."""
    store = MemoryDurable()
    await start(store, "review/1")
    await Worker(store).settle(review)
    for name in sent:
        await (
            send(store, "review/1", "why?")
            if name == "comment"
            else signal(store, "review/1", name, True)
        )
    await Worker(store).settle(review)
    assert await result(store, "review/1") == Finished(list(sent))


async def test_a_timer_waits_for_a_message_that_is_being_recorded(probe):
    """RUN-ORDER: the message wins, although the sleep needs no write and ends first."""

    async def body(run):
        reading = asyncio.ensure_future(run.receive("note", str, after=None))
        expiry = asyncio.ensure_future(run.sleep("expired", HOUR))
        await asyncio.wait([reading, expiry], return_when=asyncio.FIRST_COMPLETED)
        return "expired" if expiry.done() else "read"

    await probe.advance(body)
    await probe.inner.append("w", "hello")
    probe.clock.advance(2 * HOUR)
    write = probe.gate("record", keys.READ + "note")
    running = asyncio.create_task(probe.advance(body))
    await write.reached.wait()
    for _ in range(50):  # the pass does all that it can without that write
        await asyncio.sleep(0)
    write.open()
    assert await running == Completed("read")
