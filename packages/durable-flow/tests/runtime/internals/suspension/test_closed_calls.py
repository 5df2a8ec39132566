"""`Calls` after `close`, when it has let go of the layers above."""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest

from durable_conformance.memory import MemoryEffect
from durable_core.contract import Wait
from durable_core.errors import Suspended
from durable_flow.runtime._engine.suspension import Calls, Ended
from durable_flow.runtime._engine.suspension.idle import IdleCheck
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe


def connected():
    """Returns the calls of a pass, and a double of all the layers above."""
    calls = Calls(mock.Mock(workflow="w"), lambda: datetime.now(UTC), patience=60)
    layers = mock.Mock()
    calls.connect(layers.order, layers.listener, IdleCheck(calls, layers.stall))
    return calls, layers


async def test_a_call_that_swallows_its_cancellation_and_waits_is_suspended():
    """RUN-CLOSED: otherwise the pass would never end."""
    (calls, layers), began = connected(), asyncio.Event()

    async def stubborn():
        await calls.lane.entered()
        scope.set(calls.mark)
        call = calls.begin("paid")
        try:
            began.set()
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await calls.wait_for(call, Wait("value", "paid", None))
        finally:
            calls.end(call)

    task = calls.lane.start(stubborn())
    await began.wait()
    closed = calls.close()
    layers.reset_mock()
    with pytest.raises(Suspended):
        await asyncio.wait_for(task, 10)
    assert closed.done()
    assert layers.mock_calls == []


async def test_the_calls_of_a_cancelled_pass_raise_ended(probe: Probe) -> None:
    """RUN-CLOSED: the `finally` of a body takes nothing back that the next pass does again."""
    charge, refund = Held("charged"), Effect("refunded")

    async def body(run: Run[MemoryEffect]) -> str:
        try:
            return await run.step("charge", charge, returns=str)
        finally:
            for call in (
                lambda: run.step("refund", refund, returns=str),
                lambda: run.transact("count", lambda data: data.update(count=1), str),
                lambda: run.now("then"),
                lambda: run.awaiting("x", str, timeout=timedelta(1), default="y"),
            ):
                with pytest.raises(Ended):
                    await call()

    task = asyncio.create_task(probe.advance(body))
    await charge.began.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert refund.runs == 0
    assert probe.inner.data == {}
    assert await probe.keys() == []
