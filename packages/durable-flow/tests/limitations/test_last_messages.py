"""A message comes after a run's last, empty read, just before the store has the outcome."""

import pytest

from durable_conformance.testing import MemoryDurable
from durable_flow import Finished, Run, Worker, workflow


class LateSender(MemoryDurable):
    has_sent = False

    async def finish(self, turn, *arguments, **options):
        if turn.holder.workflow.startswith("meter/") and not self.has_sent:
            self.has_sent = True
            await self.deliver(turn.holder.workflow, 5)
        return await super().finish(turn, *arguments, **options)


@workflow
async def setup(run: Run) -> None: ...


@workflow
async def meter(run: Run, has_child: bool) -> int:
    if has_child:
        await run.child("setup", setup, 1)
    return sum(one.value for one in await run.pending("usage", int, after=None))


@workflow
async def account(run: Run) -> int:
    return await run.child("meter", meter, 1, False)


@pytest.mark.parametrize("has_child", [False, True])
async def test_a_run_reads_it_also_after_its_children_have_ended(has_child, caplog):
    """RUN-RECEIVE-NONE"""
    store = LateSender()
    await meter.start(store, 1, has_child)
    await Worker(store).settle([meter, setup])
    assert (await meter.result(store, 1), caplog.messages) == (Finished(5), [])


async def test_a_child_that_has_reported_its_result_logs_it(caplog):
    store = LateSender()
    await account.start(store, 1)
    await Worker(store).settle([account, meter])
    assert await account.result(store, 1) == Finished(0)
    assert "has not read all its messages" in caplog.text
