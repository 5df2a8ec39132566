"""Steps under a `StepInterceptor`."""

import asyncio
import threading
from contextlib import suppress

import pytest

from durable_core import Cancelled
from durable_core.contract import Wait
from durable_core.errors import Fenced
from durable_flow.runtime import cancel, start
from durable_flow.runtime.execution import StepInterceptor, resume
from probe import Effect


async def let_the_pass_run():
    for _ in range(200):
        await asyncio.sleep(0)


async def advance(probe, body, interceptor=None):
    """Is `Probe.advance` on the whole store."""
    holder = await probe.take()
    options = {"durable": probe.durable, "monotonic": probe.clock.monotonic}
    try:
        return await resume(probe.inner, holder, body, interceptor=interceptor, **options)
    finally:
        await probe.inner.release(holder)


async def cancel_in_thread(probe, value, interceptor=None):
    """Cancels a pass during a plain step, which then returns a value."""
    began, go = threading.Event(), threading.Event()

    def charge() -> object:
        began.set()
        go.wait(60)
        return value

    running = asyncio.create_task(advance(probe, lambda run: run.step("a", charge), interceptor))
    await asyncio.to_thread(began.wait, 60)
    running.cancel()
    await let_the_pass_run()
    go.set()
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_a_late_result_is_recorded_under_the_default_interceptor(probe):
    """RUN-STEP-KEPT"""
    await cancel_in_thread(probe, "paid", StepInterceptor())
    assert (await probe.inner.load("w"))["a"] == "paid"


class Canceller(StepInterceptor):
    def on_listen(self, poll):
        self.poll = poll

    async def cancel(self, probe):
        """Cancels the workflow, and returns once the running pass has reacted."""
        await cancel(probe.durable, "w", "enough")
        self.poll()
        await let_the_pass_run()


class OwnLimit:
    """A limit of the application's, which has no wait list."""

    def entrance(self, claim, checkpointer):
        return self

    async def run(self, call, attempt):
        return await attempt()

    def stop_waiting(self, call):
        pass


async def test_a_step_that_is_stopped_while_it_asks_for_a_slot_does_not_begin(probe):
    """RUN-STEP-CANCELLABLE"""
    canceller, train = Canceller(), Effect(1)

    class SlowLimit(OwnLimit):
        async def run(self, call, attempt):
            await canceller.cancel(probe)
            return await attempt()

    async def job(run):
        await run.step("train", train, returns=int, limit=SlowLimit(), cancellable=True)

    await start(probe.durable, "w")
    await advance(probe, job, canceller)
    with pytest.raises(Cancelled):
        await advance(probe, job, canceller)
    assert train.runs == 0


async def test_a_cancellable_step_inside_a_step_function_is_not_stopped(probe):
    """RUN-STEP-CANCELLABLE: the outer function runs to its end."""
    canceller = Canceller()

    async def label() -> str:
        await canceller.cancel(probe)
        return "labelled"

    async def job(run):
        async def pack() -> str:
            return await run.step("label", label, cancellable=True)

        return await run.step("pack", pack)

    await start(probe.durable, "w")
    await advance(probe, job, canceller)
    assert (await probe.inner.load("w"))["pack"] == "labelled"


async def test_a_step_that_an_interceptor_refuses_gets_the_cancellation(probe):
    """The pass learns of the cancellation only inside that call."""
    waits = []

    class OnlyCharge(StepInterceptor):
        def may_run(self, key):
            return key == "charge"

    async def charge() -> None:
        await cancel(probe.durable, "w", "enough")
        probe.tick(10)  # so the next call looks for that
        raise ConnectionError

    async def order(run):
        with suppress(ConnectionError):
            await run.step("charge", charge)
        try:
            await run.step("ship", Effect(1), returns=int)
        finally:
            waits.extend(run._pass.calls.state.suspended)

    await start(probe.durable, "w")
    await advance(probe, order, OnlyCharge())
    assert waits == [Wait("time", "ship", None)]  # at the gate, and not for an answer
    assert "cancelled:" in await probe.keys()


async def test_a_pass_that_has_lost_its_claim_cancels_no_dropped_child(probe):
    """RUN-CHILD-CANCELLABLE: the next pass may still need the child."""

    async def order(run):
        child = run.child("ship", "ship/1", returns=str, cancellable=True)
        shipping = asyncio.create_task(child)
        await let_the_pass_run()
        try:
            await run.step("charge", Effect(ConnectionError()), returns=int)
        finally:
            shipping.cancel()
            await asyncio.wait([shipping])
            run._pass.calls.lose(Fenced("w", 1))

    last_attempt = StepInterceptor()
    last_attempt.will_retry = lambda _: False
    with pytest.raises(Fenced):
        await advance(probe, order, last_attempt)
    records = await probe.inner.load("ship/1")
    assert records
    assert "cancel:" not in records
