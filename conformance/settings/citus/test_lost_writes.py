"""A node loses the latest records of a workflow. The kit's cases for that run in the contract."""

from datetime import timedelta

import pytest

from conformance.settings.citus.shop import begun
from durable_core.errors import Fenced
from durable_flow.runtime import start

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

CALLS = {
    "record": lambda store, turn: store.checkpointer.record(turn.holder, "ship", 1),
    "finish": lambda store, turn: store.finish(turn, "done"),
    "restart": lambda store, turn: store.restart(turn, 2),
    "pause": lambda store, turn: store.pause(turn, None),
    "fail": lambda store, turn: store.fail(turn, "broken", timedelta(hours=1)),
}
DELEGATED = "SELECT 1 FROM pg_stat_statements WHERE toplevel AND query ~ 'workflow_[a-z_]+_v2'"


async def reserved(store):
    await start(store, "order/1")
    turn = await begun(store)
    await store.checkpointer.record(turn.holder, "reserve", 1)
    return turn


@pytest.mark.parametrize("call", CALLS)
async def test_a_pass_does_not_go_on_over_a_gap(shop, call):
    """[CKP-FOOTING]"""
    async with shop.open() as store:
        turn = await reserved(store)
        shop.query(f"DELETE FROM {shop.schema}.workflow_checkpoint WHERE key = 'reserve'")
        with pytest.raises(Fenced):
            await CALLS[call](store, turn)
        assert list(await store.checkpointer.load("order/1")) == ["input"]


@pytest.mark.parametrize("call", CALLS)
async def test_a_call_with_its_check_runs_on_the_node(shop, call):
    async with shop.open() as store:
        turn = await reserved(store)
        shop.query("SELECT run_command_on_workers('SELECT pg_stat_statements_reset()')")
        await CALLS[call](store, turn)
    assert any(node.query(DELEGATED) for node in shop.cluster.workers)
