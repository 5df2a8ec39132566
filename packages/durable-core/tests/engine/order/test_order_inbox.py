"""Races between signals and messages that arrive while no pass runs."""

import asyncio
from itertools import permutations

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Worker, result, send, signal, start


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
