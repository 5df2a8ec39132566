"""`resume`: one pass over a bare checkpointer."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Blocked, Completed, Sleeping, Suspended, Swallowed
from durable_core.errors import AwaitingMessage, AwaitingTime, AwaitingValue
from durable_flow.runtime import Again, Run, Worker, execution, result, resume, start
from durable_flow.runtime.execution import ALIVE, BUDGET

DAY = timedelta(days=1)


async def advance(store, body, **options):
    holder = await store.checkpointer.claim("w", BUDGET, ALIVE)
    try:
        return await execution.resume(
            store.checkpointer, holder, body, monotonic=store.monotonic, **options
        )
    finally:
        await store.checkpointer.release(holder)


async def test_resume_says_how_each_pass_ended():
    """RUN-RESUME-OUTCOME: with a deadline, without one, and with a value."""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)

    async def body(run: Run):
        await run.sleep("nap", DAY)
        return (await run.awaiting("approved", bool),)

    assert await advance(store, body) == Sleeping("nap", clock.now() + DAY, ("nap",), ())
    clock.advance(DAY)
    assert await advance(store, body) == Blocked(("approved",), ())
    await store.checkpointer.supply("w", "approved", True)
    assert await advance(store, body) == Completed([True])


def waits(run: Run):
    return [run.awaiting("b", bool), run.sleep("c", DAY), run.receive("a", str, after=None)]


async def gathers(run: Run):
    await asyncio.gather(*waits(run), return_exceptions=True)


async def waits_for_tasks(run: Run):
    await asyncio.wait([asyncio.create_task(one) for one in waits(run)])


async def catches(run: Run):
    with suppress(Suspended):
        await asyncio.gather(*waits(run))


@pytest.mark.parametrize("body", [gathers, waits_for_tasks, catches])
async def test_resume_refuses_a_body_that_hid_a_suspension(body):
    """RUN-RESUME-SWALLOWED: with every key, however it was hidden.

    With `inspect_only`, the workflow waits.
    """
    store = MemoryDurable()
    with pytest.raises(
        Swallowed, match="'w' ended and swallowed the wait for 'a', 'b', 'c'"
    ) as refused:
        await advance(store, body)
    assert refused.value.keys == ("a", "b", "c")
    assert (await advance(store, body, inspect_only=True)).waiting == ("b", "c")


async def test_a_worker_logs_a_hidden_suspension_once(caplog):
    """RUN-RESUME-SWALLOWED: the workflows wait, and a body that lets its suspension through is not
    named.
    """
    store = MemoryDurable()

    async def honest(run: Run):
        await run.awaiting("b", bool)

    for workflow in "hider/1", "hider/2", "honest/1":
        await start(store, workflow)
    await Worker(store).settle({"hider": gathers, "honest": honest})
    assert await result(store, "hider/1") is None
    [said] = caplog.messages
    assert said.startswith("workflow 'hider/")  # whichever comes first
    assert "ended and swallowed the wait for 'a', 'b', 'c'" in said


async def test_resume_restarts_a_workflow_that_returns_again():
    """RUN-RESUME-AGAIN: it is due at once, with its new input and the messages that it has not
    read.
    """
    clock = ManualClock()
    store = MemoryDurable(clock=clock)

    async def body(run: Run):
        read = await run.input(str)
        entries = await run.pending("next", str, after=None, limit=1)
        return Again(read + entries[0].value) if entries else read

    await store.checkpointer.supply("w", "input", "")
    for message in "ab":
        await store.checkpointer.append("w", message)
    for _ in "ab":
        assert await advance(store, body) == Sleeping("input", clock.now(), (), ())
    assert await advance(store, body) == Completed("ab")


async def test_resume_refuses_a_claim_that_was_not_granted():
    with pytest.raises(TypeError, match="`claim` returns None"):
        await resume(MemoryDurable().checkpointer, None, gathers)


async def test_a_suspension_says_what_kind_of_wait_it_ends():
    clock, raised = ManualClock(), []

    async def body(run: Run):
        raised.extend(await asyncio.gather(*waits(run), return_exceptions=True))
        raise raised[0]

    await advance(MemoryDurable(clock=clock), body)
    assert [type(one) for one in raised] == [AwaitingValue, AwaitingTime, AwaitingMessage]
    assert raised[1].due == clock.now() + DAY


async def test_a_completed_workflow_does_not_read_a_later_message():
    """RUN-RECEIVE-NONE: a queue may deliver the id again after `Completed`, and that pass has to
    end in the same way.
    """
    checkpointer = MemoryDurable().checkpointer

    async def body(run):
        return [entry.value for entry in await run.pending("stop?", str, after=None)]

    holder = await checkpointer.claim("w", BUDGET, ALIVE)
    assert await resume(checkpointer, holder, body) == Completed([])
    await checkpointer.append("w", "late")
    assert await resume(checkpointer, holder, body) == Completed([])
