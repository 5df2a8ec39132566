"""A deploy changes the holds of workflows that have a slot, or wait for one."""

from contextlib import AsyncExitStack

import pytest
from hold_bench import HOUR, LOCK, Shop

from durable_core import Cancelled, Finished, GiveUp
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run, cancel, result, revive

TENANT = Limit("tenant", at_once=1)
WIDE = Limit("wide", at_once=5)


def deploy(shop: Shop, whole=None, **blocks: Limit) -> None:
    """Deploys a workflow with `limit=whole`, whose steps are inside nested blocks."""

    @shop.add
    @workflow(limit=whole)
    async def order(run: Run) -> None:
        async with AsyncExitStack() as stack:
            for key, limit in blocks.items():
                await stack.enter_async_context(run.hold(key, limit))
            await shop.step(run, "read")
            try:
                await run.awaiting("go", bool)
            except Cancelled:
                await shop.step(run, "undo")
                raise
            if "stock" in shop.broken:
                raise GiveUp("no stock")
            await shop.step(run, "write")


def one_after_the_other(*numbers: int, last: str = "write") -> list[str]:
    return [f"order/{number} {step}" for number in numbers for step in ("read", last)]


MOVES = {
    "another in front": ({"whole": LOCK}, {"whole": (TENANT, LOCK)}),
    "none in front": ({"whole": (WIDE, LOCK)}, {"whole": LOCK}),
    "to the end": ({"whole": (LOCK, WIDE)}, {"whole": (WIDE, LOCK)}),
    "to the front": ({"whole": (WIDE, LOCK)}, {"whole": (LOCK, WIDE)}),
    "to the workflow": ({"lock": LOCK}, {"whole": LOCK}),
    "to a block": ({"whole": LOCK}, {"lock": LOCK}),
}


async def test_a_cancellation_at_an_added_block_waits_for_a_patch_or_the_old_code(shop):
    """RUN-ADDED-REFUSED: the block is a new call, above the recorded ones."""
    before, after = MOVES["to a block"]
    deploy(shop, **before)
    await shop.start("order/1")
    deploy(shop, **after)
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert "its cleanup would miss 'read'" in (await result(shop.store, "order/1")).reason
    deploy(shop, **before)
    await revive(shop.store, "order/1")
    await shop.settle()
    assert shop.done == one_after_the_other(1, last="undo")
    assert await shop.store.limits() == []


@pytest.mark.parametrize(
    ("move", "last"),
    [(move, "write") for move in MOVES] + [(one, "undo") for one in MOVES if one != "to a block"],
)
async def test_a_holder_keeps_a_limit_that_a_deploy_has_moved(shop, move, last):
    """RUN-HOLD-CHANGED"""
    before, after = MOVES[move]
    deploy(shop, **before)
    await shop.start("order/1", "order/2")
    deploy(shop, **after)
    await shop.settle(HOUR)
    for order in "order/1", "order/2":
        if last == "write":
            await shop.go(order)
            if move == "to a block":  # which is a new call, and so holds the workflow
                await revive(shop.store, order, force=True)
                await shop.settle()
        else:
            await cancel(shop.store, order)
            await shop.settle()
    assert shop.done == one_after_the_other(1, 2, last=last)
    assert await shop.store.limits() == []


@pytest.mark.parametrize(
    ("before", "after"),
    [({}, {"whole": TENANT}), ({"outer": WIDE}, {"outer": TENANT})],
    ids=["added", "renamed"],
)
async def test_an_outer_limit_that_a_deploy_adds_waits_for_the_inner_block(shop, before, after):
    """RUN-HOLD-CHANGED: the newer workflow has the outer slot, and waits for the inner one."""
    deploy(shop, **before, lock=LOCK)
    await shop.start("order/1")
    deploy(shop, **after, lock=LOCK)
    await shop.start("order/2")
    await shop.go("order/1")
    await shop.go("order/2")
    assert shop.done == one_after_the_other(1, 2)
    assert await shop.store.limits() == []


@pytest.mark.parametrize("where", ["whole", "lock"])
async def test_a_revived_workflow_waits_for_the_limit_under_its_new_name(shop, where):
    """RUN-HOLD-CHANGED"""
    deploy(shop, **{where: TENANT})
    shop.broken = {"stock"}
    await shop.start("order/1")
    await shop.go("order/1")
    shop.broken.clear()
    deploy(shop, **{where: LOCK})
    await shop.start("other/1")
    await revive(shop.store, "order/1")
    await shop.settle()
    await shop.go("other/1")
    assert shop.done == ["order/1 read", "other/1 in", "order/1 write"]
    assert await shop.store.limits() == []


@pytest.mark.parametrize("where", ["whole", "lock"])
async def test_a_waiter_moves_to_the_line_of_a_renamed_limit(shop, where):
    """RUN-HOLD-CHANGED: and takes no slot of the old one by the new `at_once`."""
    deploy(shop, **{where: LOCK})
    await shop.start("other/1", "order/1")
    deploy(shop, **{where: WIDE})
    await shop.settle(HOUR)
    taken = {one.name: (one.taken, one.waiting) for one in await shop.store.limits()}
    assert taken == {"stock, at once": (1, 0), "wide, at once": (1, 0)}


async def test_a_block_whose_key_is_renamed_does_not_wait_for_itself(shop, caplog):
    """RUN-HOLD-UNREACHED"""
    deploy(shop, old=LOCK)
    await shop.start("order/1")
    deploy(shop, new=LOCK)
    await shop.go("order/1")
    assert "is held at 'old'" in caplog.text
    await revive(shop.store, "order/1", force=True)
    await shop.settle()
    assert await shop.result("order/1") == Finished(None)
    assert "order/1: run.hold('old') is no longer in the code" in caplog.text
    assert await shop.store.limits() == []


async def test_a_waiter_whose_key_is_renamed_keeps_its_position(shop):
    """RUN-HOLD-UNREACHED"""
    deploy(shop, old=LOCK)
    await shop.start("other/1", "order/1", "other/2")
    deploy(shop, new=LOCK)
    await shop.settle(HOUR)
    assert await shop.waiters() == ["order/1", "other/2"]


async def test_a_step_that_gets_the_limit_of_a_removed_block_is_woken(shop):
    """RUN-HOLD-UNREACHED: the block does not give up the position of that step."""
    deploy(shop, lock=LOCK)
    await shop.start("order/1", "other/1")

    @shop.add
    async def order(run: Run) -> None:
        await shop.step(run, "read", limit=LOCK)
        await run.awaiting("go", bool)
        await shop.step(run, "write", limit=LOCK)

    await shop.go("order/1")
    assert await shop.waiters() == ["order/1"]
    await shop.go("other/1")
    assert shop.done == ["order/1 read", "other/1 in", "order/1 write"]
