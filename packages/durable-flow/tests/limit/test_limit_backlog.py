"""A limit is used while its queue has a backlog."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_flow.limit import Limit
from durable_flow.runtime import Run, start_many
from durable_flow.runtime.worker import Worker

EXPORTS, MAILS, WORKER_SLOTS = 60, 200, 10


async def order_of_steps(mails_ahead: timedelta) -> list[str]:
    """Runs exports under a limit and later mails, and returns the order in which they began."""
    clock, begun = ManualClock(), list[str]()
    store = MemoryDurable(clock=clock)

    async def work(kind: str) -> None:
        begun.append(kind)
        for _ in range(20):
            await asyncio.sleep(0)

    async def export(run: Run) -> None:
        await run.step("export", work, "export", limit=Limit("exports", at_once=2))

    async def mail(run: Run) -> None:
        await run.step("mail", work, "mail")

    await start_many(store, {f"export/{number}": None for number in range(EXPORTS)})
    clock.advance(timedelta(minutes=1))
    await start_many(store, {f"mail/{number}": None for number in range(MAILS)}, ahead=mails_ahead)
    clock.advance(timedelta(minutes=1))
    await Worker(store, limit=WORKER_SLOTS).settle([export, mail])
    assert len(begun) == EXPORTS + MAILS
    return begun


@pytest.mark.slow
async def test_waiters_run_beside_a_later_backlog():
    begun = await order_of_steps(timedelta(0))
    first_half = begun[: len(begun) // 2]
    assert first_half.count("export") >= len(first_half) // WORKER_SLOTS


@pytest.mark.slow
async def test_an_urgent_backlog_runs_before_them():
    begun = await order_of_steps(timedelta(hours=1))
    assert begun[: MAILS - WORKER_SLOTS].count("export") == 0
