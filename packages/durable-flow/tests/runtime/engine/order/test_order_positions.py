"""Positions that matter only beside a repeated step, a cancellation, or a running step."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from functools import partial

import pytest

from durable_core import Retry
from probe import Effect, Held

HOUR = timedelta(hours=1)
HOURLY = Retry(attempts=3, first=HOUR, most=HOUR)


async def test_a_step_that_a_loop_repeats_keeps_one_position(probe):
    """RUN-ORDER-FAILED: a replay makes the call once, so it has nothing to skip."""
    ship = Effect(ConnectionError(), "shipped")

    async def body(run):
        approval = asyncio.create_task(run.awaiting("approval", bool))
        for _ in range(2):
            with suppress(ConnectionError):
                await run.step("ship", ship, returns=str)
                break
        await run.step("mail", Effect(1), returns=int)
        await approval

    await probe.advance(body)
    recorded = dict(await probe.inner.load("w"))
    await probe.advance(body)
    assert dict(await probe.inner.load("w")) == recorded
    assert ship.runs == 2


async def test_an_early_step_begins_while_another_added_step_runs(probe):
    """RUN-ORDER-CHANGED: the workflow does not become idle before that."""
    flaky, has_succeeded = Effect(OSError(), 1), asyncio.Event()

    async def audit() -> None:
        await flaky()
        has_succeeded.set()

    async def watch() -> None:
        await has_succeeded.wait()

    async def body(run, version):
        added = []
        if version >= 2:
            added.append(run.step("audit", audit, retry=HOURLY))
            added.append(run.step("log", Effect(1), returns=int))
        if version >= 3:
            added.append(run.step("watch", watch))
        await asyncio.gather(*added)
        await asyncio.gather(*(run.step(name, Effect(1), returns=int) for name in "ab"))
        await run.sleep("end", 10 * HOUR)

    for version in (1, 2, 3):
        probe.clock.advance(2 * HOUR)
        outcome = await probe.advance(partial(body, version=version), force=True)
    assert outcome.key == "end"
    assert flaky.runs == 2


async def test_a_wait_is_named_before_a_step_begins_beside_it(probe):
    """RUN-ORDER-CHANGED: the pass does not suspend, and the answer comes before its retry."""
    ship, vetoed = Effect(ConnectionError(), "shipped"), []

    async def quote_after_a_timer(run):
        quote = Held(1)
        quoting = asyncio.create_task(run.step("quote", quote, returns=int))
        await asyncio.sleep(0.001)
        quote.go.set()
        await quoting

    async def before_the_deploy(run):
        await quote_after_a_timer(run)
        await run.sleep("end", HOUR)

    async def body(run):
        veto = asyncio.create_task(run.awaiting("veto", bool))
        await quote_after_a_timer(run)
        vetoed.append(veto.done())
        await run.step("ship", ship, returns=str)

    await probe.advance(before_the_deploy)
    with pytest.raises(ConnectionError):
        await probe.advance(body)
    await probe.supply_now("veto", True)
    await probe.advance(body)
    assert vetoed == [False, False]
