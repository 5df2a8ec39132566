"""A signal that a cancellation leaves unread is logged."""

import pytest
from workbench import Workbench

from durable_core import Cancelled, Finished
from durable_flow.runtime import cancel, send, signal, start

UNREAD = "w: ended, and never read the signal 'paid'"


async def order(run):
    return await run.awaiting("paid", int)


async def cancelled(body):
    bench = Workbench()
    await start(bench.store, "w")
    await bench.settle(body)
    await cancel(bench.store, "w")
    return bench


@pytest.mark.parametrize("once", [None, "event"])
async def test_a_payment_after_the_cancel_is_logged(once, caplog):
    """RUN-SIGNAL"""
    bench = await cancelled(order)
    assert (await signal(bench.store, "w", "paid", 5, once=once)).first
    await bench.settle(order)
    assert caplog.messages == [UNREAD]


async def test_twin_a_payment_that_the_cleanup_reads_is_not_logged(caplog):
    async def patient(run):
        try:
            await run.awaiting("approved", bool)
        except Cancelled:
            await order(run)
            raise

    bench = await cancelled(patient)
    await signal(bench.store, "w", "paid", 5, once="event")
    await bench.settle(patient)
    assert (await bench.result("w")).cancelled
    assert not caplog.messages


async def test_twin_a_payment_for_the_next_run_is_not_logged(caplog):
    async def cart(run):
        await run.receive("items", str, after=None)
        return await order(run)

    bench = await cancelled(cart)
    await send(bench.store, "w", "rice", start=None)
    await signal(bench.store, "w", "paid", 5, once="event")
    await bench.settle(cart)
    assert await bench.result("w") == Finished(5)
    assert UNREAD not in caplog.messages
