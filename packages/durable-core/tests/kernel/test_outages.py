"""Several things happen while no worker runs. A cancellation loses only to what came before it."""

import asyncio
from itertools import permutations

import pytest
from services import HOUR, ID

from durable_core import Cancelled, Finished, send, start

ORDERS = pytest.mark.parametrize(
    "order", list(permutations(["timeout", "cancel", "answer"])), ids=" ".join
)


def refunding(w, work):
    async def main(run):
        try:
            return await work(run)
        except Cancelled:
            await w.step(run, "refund")
            raise

    return main


async def for_a_signal(run, timeout):
    return await run.awaiting("paid", bool, timeout=timeout, default=False)


async def for_a_message(run, timeout):
    return bool(await run.receive("paid", bool, after=None, timeout=timeout))


async def in_wait_for(run, timeout):
    try:
        return await asyncio.wait_for(run.awaiting("paid", bool), timeout.total_seconds())
    except TimeoutError:
        return False


@ORDERS
@pytest.mark.parametrize("by_deadline", [False, True])
@pytest.mark.parametrize("wait", [for_a_signal, for_a_message, in_wait_for])
async def test_no_answer_counts_that_has_come_after_a_cancellation(w, wait, by_deadline, order):
    after = {event: HOUR * number for number, event in enumerate(order, 1)}
    w.functions["main"] = refunding(w, lambda run: wait(run, after["timeout"]))
    await start(w.store, ID, deadline=after["cancel"] if by_deadline else None)
    await w.work()
    for event in order:
        w.clock.advance(HOUR)
        if event == "cancel" and not by_deadline:
            await w.cancel()
        elif event == "answer":
            await (send(w.store, ID, True) if wait is for_a_message else w.signal("paid"))
    ended = await w.work()
    if after["answer"] < after["cancel"]:
        assert (ended, w.done) == (Finished(True), [])
    elif wait is in_wait_for and order[0] == "timeout":
        assert (ended, w.done) == (Finished(False), [])
    else:
        assert (ended.cancelled, w.done) == (True, ["refund"])


async def test_a_late_message_with_start_begins_the_next_run_after_a_timeout_and_a_cancellation(w):
    async def main(run):
        if await for_a_message(run, HOUR):
            await w.step(run, "ship")

    await w.start(main)
    w.clock.advance(2 * HOUR)
    await w.cancel()
    await send(w.store, ID, True, start=None)
    assert (await w.work(), w.done) == (Finished(None), ["ship"])
