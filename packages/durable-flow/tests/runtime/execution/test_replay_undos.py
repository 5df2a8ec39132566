"""`replay` judges a saga that is being undone by the undos that a worker would call."""

from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import GiveUp, Retry
from durable_flow import Saga
from durable_flow.runtime import start
from durable_flow.runtime.execution.replay_check import replay

ID = "order/1"
DAY = timedelta(days=1)
SLOWLY = Retry.forever(first=DAY, most=DAY)


async def do() -> None:
    pass


async def fail() -> None:
    raise TimeoutError("the reply is lost")


def undoing(**undos):
    async def order(run):
        async with Saga(run) as saga:
            for name, function in undos.items():
                saga.undo(name, function, retry=SLOWLY)
            raise GiveUp("not in stock")

    return order


async def stored(old):
    bench = Workbench()
    await start(bench.store, ID)
    await bench.settle({"order": old})
    return bench


@pytest.mark.parametrize("refund", [fail, do], ids=["fails", "has run"])
async def test_an_added_undo_fits_before_and_after_the_deploy(refund):
    """RUN-REPLAY-UNDOS"""
    bench = await stored(undoing(release=fail, refund=refund))
    new = undoing(release=fail, refund=refund, notify=fail)
    assert await replay(bench.store, ID, new)

    await bench.store.scheduler.make_due(ID)
    await bench.settle({"order": new})
    assert await replay(bench.store, ID, new)


async def test_a_missing_undo_is_reported_although_it_has_not_begun():
    """RUN-REPLAY-UNDOS"""
    bench = await stored(undoing(release=do, refund=fail))
    replayed = await replay(bench.store, ID, undoing(refund=fail), removed="*")
    assert not replayed
    assert "owes 'undo: release'" in str(replayed)
