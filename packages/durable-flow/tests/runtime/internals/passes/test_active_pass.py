"""A pass that its caller drives, with `ActivePass` and `execute_pass`."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial

import pytest

from durable_conformance.memory import MemoryEffect
from durable_core.contract import Pass
from durable_core.errors import (
    Fenced,
)
from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.execution import ActivePass, execute_pass
from durable_flow.runtime.run import Run
from probe import Held, Probe

HOUR = timedelta(hours=1)


@contextmanager
def advancing(probe: Probe, holder: Pass) -> Generator[ActivePass[MemoryEffect]]:
    claim = Claim(holder, HOUR, HOUR, probe.clock.monotonic, 0.0, 0.0)
    yield ActivePass(Records(probe, claim, {}, None))


async def test_resume_outcome_of_a_claim_that_is_lost_from_outside_is_fenced(probe: Probe) -> None:
    """RUN-RESUME-OUTCOME: the body is ended wherever it is, once, and its cleanup is not
    interrupted.
    """
    effect, cleaned = Held("done"), asyncio.Event()

    async def body(run: Run) -> str:
        try:
            return await run.step("a", effect, returns=str)
        finally:
            for _ in range(5):
                await asyncio.sleep(0)
            cleaned.set()

    with advancing(probe, await probe.take()) as advance:
        task = asyncio.create_task(execute_pass(advance, body))
        await effect.began.wait()
        assert list(advance.calls.executing_keys) == ["a"]
        advance.calls.lose(Fenced("w", 1))
        with pytest.raises(Fenced):
            await task
        assert list(advance.calls.executing_keys) == []
    assert effect.ending == "cancelled"
    assert cleaned.is_set()


async def test_resume_outcome_of_a_claim_that_is_lost_while_the_body_is_elsewhere(
    probe: Probe,
) -> None:
    """RUN-RESUME-OUTCOME: an await of its own is no refuge, and a body that returns all the same
    has completed nothing.
    """
    began = asyncio.Event()

    async def body(run: Run) -> str:
        began.set()
        with suppress(asyncio.CancelledError):
            await asyncio.get_running_loop().create_future()
        return "done"

    with advancing(probe, await probe.take()) as advance:
        task = asyncio.create_task(execute_pass(advance, body))
        await began.wait()
        advance.calls.lose(Fenced("w", 1))
        with pytest.raises(Fenced):
            await task


def inbox(number: int) -> str:
    return f"inbox:{number:020}"


async def test_receive_none_tells_the_worker_what_was_seen(probe: Probe) -> None:
    """RUN-RECEIVE-NONE: the last message that was read, and whether another pass would look
    again.
    """
    first, _ = [await probe.inner.append("w", text) for text in ("one", "two")]

    async def body(run: Run, looks: int) -> None:
        cursor = None
        for number in range(looks):
            entries = await run.pending(f"read {number}", str, after=cursor, limit=1)
            cursor = entries[-1].key if entries else cursor

    seen: list[tuple[str | None, bool]] = []
    for looks in (0, 1, 3):
        holder = await probe.take()
        claim = Claim(
            holder,
            HOUR,
            HOUR,
            probe.clock.monotonic,
            probe.clock.monotonic(),
            probe.clock.monotonic(),
        )
        advance = ActivePass(Records(probe, claim, await probe.inner.load("w"), None))
        result = await execute_pass(advance, partial(body, looks=looks))
        await probe.inner.release(holder)
        seen.append((result.seen, advance.has_unrecorded_reads))
    assert seen == [(None, False), (first.key, False), (inbox(2), True)]
