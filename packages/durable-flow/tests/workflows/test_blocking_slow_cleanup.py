"""A `def` workflow whose cleanup code outlasts the lease."""

import asyncio
from contextvars import Context
from datetime import timedelta

from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Cancelled, Failed
from durable_flow import BlockingRun, workflow
from durable_flow.runtime import Run, Worker

LEASE = timedelta(minutes=1)


class SkippingLoop(asyncio.SelectorEventLoop):
    """Lets a thread outlast a long lease quickly. A busy machine would outlast a short one."""

    skipped = 0.0

    def time(self) -> float:
        return super().time() + self.skipped

    def block_for_three_leases(self) -> None:
        for _ in range(30):
            self.skipped += LEASE.total_seconds() / 10
            # The timers that are due run meanwhile. In an empty context, the task is no branch.
            Context().run(asyncio.run_coroutine_threadsafe, asyncio.sleep(0.001), self).result()


def test_slow_code_in_a_cleanup_loses_no_later_step():
    """RUN-CANCEL-BRANCHES: its thread does not wait for a branch that was cancelled too."""
    loop, released = SkippingLoop(), []

    def release(order: str) -> None:
        released.append(order)

    async def approvals(run: Run) -> None:
        waits = [run.awaiting(name, bool) for name in ("sales", "finance")]
        for outcome in await asyncio.gather(*waits, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    @workflow
    def order(run: BlockingRun) -> None:
        try:
            run.call(approvals)
        except Cancelled:
            loop.block_for_three_leases()
            run.step("release", release, run.workflow)
            raise

    async def cancel_order():
        store = MemoryDurable(clock=ManualClock(), lease=LEASE)
        await order.start(store, 1)
        await Worker(store).settle(order)
        await order.cancel(store, 1, "withdrawn")
        await Worker(store).settle(order)
        return await order.result(store, 1)

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        assert runner.run(cancel_order()) == Failed("withdrawn", cancelled=True)
    assert released == ["order/1"]
