"""A holder that fails or is deleted keeps its slot while the children inside its block run."""

import asyncio
from contextlib import suppress

import pytest
from hold_bench import HOUR, LOCK, MINUTE, Shop

from durable_core import Cancelled, Failed, Finished, GiveUp
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.limit._worker import Holds
from durable_flow.runtime import Again, Run, cancel, delete, revive, signal


def add_region(shop):
    """A child that waits for "go", and after a cancellation for "undo"."""

    @shop.add
    @workflow
    async def region(run: Run) -> None:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await run.awaiting("undo", bool)
            raise

    return region


def child(run, name="region/1"):
    return run.child(name, name, returns=object)


async def fail_beside(run: Run, work) -> None:
    """Does some work, and fails when it gets "fail"."""
    task = asyncio.create_task(work)
    try:
        await run.awaiting("fail", bool)
        raise GiveUp("unhealthy")
    finally:
        task.cancel()


def add_deploy(shop, work=child):
    @shop.add
    async def deploy(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await fail_beside(run, work(run))

    return add_region(shop)


async def end_deploy(shop, how):
    if how == "delete":
        await delete(shop.store, "deploy/1")
        await shop.settle()
    else:
        await shop.go("deploy/1", "fail")
        assert isinstance(await shop.result("deploy/1"), Failed)


async def ids(shop):
    return [one.workflow for one in await shop.store.workflows()]


each_end = pytest.mark.parametrize(("how", "signal_"), [("fail", "go"), ("delete", "undo")])


@each_end
async def test_the_last_child_frees_the_slot(shop, how, signal_):
    """RUN-HOLD-CHILDREN: at once, and no waiter does so before."""

    async def both(run):
        await asyncio.gather(child(run), child(run, "region/2"))

    add_deploy(shop, both)
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, how)
    await shop.go("region/1", signal_)
    await shop.settle(HOUR)
    assert shop.done == []
    await shop.go("region/2", signal_)
    assert shop.done == ["other/1 in"]
    assert [name for name in await ids(shop) if name.startswith("durable:")] == []


async def test_a_bequest_that_is_cancelled_with_other_workflows_keeps_the_slot(shop, caplog):
    """RUN-HOLD-CHILDREN: it is listed as waiting, so a filter of `durable cancel` can match it."""
    add_deploy(shop)
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "delete")
    (bequest,) = [name for name in await ids(shop) if name.startswith("durable:")]
    await cancel(shop.store, bequest)
    await shop.settle()
    await shop.settle(HOUR)
    assert (shop.done, caplog.messages) == ([], [])
    await shop.go("region/1", "undo")
    assert shop.done == ["other/1 in"]
    assert bequest not in await ids(shop)


@each_end
async def test_a_store_without_wait_lists_keeps_it_too(how, signal_):
    """RUN-HOLD-CHILDREN"""
    shop = Shop(is_split=True)
    add_deploy(shop)
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, how)
    for _ in range(2):
        await shop.settle(MINUTE)
    assert shop.done == []
    await shop.go("region/1", signal_)
    await shop.settle(MINUTE)
    assert shop.done == ["other/1 in"]


async def test_a_deleted_plain_workflow_with_a_limit_keeps_it_for_a_fan_out(shop):
    """RUN-HOLD-CHILDREN"""
    region = add_region(shop)

    @shop.add
    @workflow(limit=LOCK)
    def deploy(run: BlockingRun) -> None:
        run.children("region", region, [None])

    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "delete")
    assert shop.done == []
    (running,) = [name for name in await ids(shop) if name.startswith("region/")]
    await shop.go(running, "undo")
    assert shop.done == ["other/1 in"]


async def test_what_a_failed_child_has_left_running_keeps_it(shop):
    """RUN-HOLD-CHILDREN"""

    @shop.add
    async def zone(run: Run) -> None:
        await fail_beside(run, child(run))

    add_deploy(shop, lambda run: child(run, "zone/1"))
    await shop.start("deploy/1", "other/1")
    await shop.go("zone/1", "fail")
    await end_deploy(shop, "fail")
    assert shop.done == []
    await shop.go("region/1")
    assert shop.done == ["other/1 in"]


@pytest.mark.parametrize("end", ["fails", "is deleted", "finishes after Again"])
async def test_any_end_of_the_child_frees_it(shop, end):
    """RUN-HOLD-CHILDREN"""

    @shop.add
    async def zone(run: Run) -> object:
        if await run.awaiting("again", bool):
            return Again(None)
        if end == "fails":
            raise GiveUp("no")
        return None

    add_deploy(shop, lambda run: child(run, "zone/1"))
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "fail")
    await shop.go("zone/1", "again")
    assert shop.done == []
    if end == "is deleted":
        await delete(shop.store, "zone/1")
    else:
        await signal(shop.store, "zone/1", "again", False)
    await shop.settle()
    assert shop.done == ["other/1 in"]


async def test_a_waiter_frees_it_if_the_child_has_not(shop):
    """RUN-HOLD-ABANDONED"""
    add_deploy(shop)
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "delete")
    await shop.store.delete("region/1")
    await shop.settle(MINUTE)
    assert (shop.done, await ids(shop)) == (["other/1 in"], ["other/1"])


async def test_a_child_that_ends_while_its_parent_fails_frees_the_slot(shop, monkeypatch):
    """RUN-HOLD-CHILDREN"""
    release = Holds.release

    async def and_the_child_ends(holds, decision):
        await release(holds, decision)
        if getattr(decision, "is_permanent", False):
            await shop.store.delete("region/1")

    add_deploy(shop)
    await shop.start("deploy/1", "other/1")
    monkeypatch.setattr(Holds, "release", and_the_child_ends)
    await end_deploy(shop, "fail")
    assert shop.done == ["other/1 in"]


@pytest.mark.parametrize("how", ["fail", "delete"])
@pytest.mark.parametrize("where", ["a step", "a hold", "a grandchild", "later"])
@pytest.mark.parametrize("is_split", [False, True], ids=["in order", "polling"])
async def test_a_child_that_waits_for_the_limit_does_not_keep_it(how, where, is_split):
    """RUN-HOLD-CHILDREN"""
    shop = Shop(is_split=is_split)

    @shop.add
    async def zone(run: Run) -> None:
        with suppress(Cancelled):
            await run.awaiting("go", bool)
        if where == "a grandchild" and run.workflow == "zone/1":
            return await child(run, "zone/2")
        if where == "a hold":
            async with run.hold("lock", LOCK):
                return await shop.step(run, "in")
        return await shop.step(run, "in", limit=LOCK)

    add_deploy(shop, lambda run: child(run, "zone/1"))
    await shop.start("deploy/1")
    if how == "fail" and where != "later":
        await shop.go("zone/1")
    await end_deploy(shop, how)
    if how == "fail" and where == "later":
        await shop.go("zone/1")
    if where == "a grandchild":
        await shop.go("zone/2")
    await shop.settle(MINUTE / 30)  # for one that polls
    assert await shop.result("zone/1") == Finished(None)


async def test_a_waiting_child_gets_the_slot_when_its_sibling_has_ended(shop):
    """RUN-HOLD-CHILDREN"""

    async def both(run):
        await asyncio.gather(child(run), child(run, "other/1"))

    add_deploy(shop, both)
    await shop.start("deploy/1")
    await end_deploy(shop, "fail")
    await shop.settle(HOUR)
    assert shop.done == []
    await shop.go("region/1")
    assert shop.done == ["other/1 in"]


@pytest.mark.parametrize("how", ["fail", "delete"])
@pytest.mark.parametrize("started", ["before the block", "beside it", "in a block that has ended"])
async def test_other_children_keep_nothing(shop, how, started):
    """RUN-HOLD-CHILDREN, RUN-HOLD-LEAVE"""
    add_region(shop)

    async def beside(run):
        await run.awaiting("start", bool)
        await child(run)

    @shop.add
    async def deploy(run: Run) -> None:
        if started != "in a block that has ended":
            task = asyncio.create_task(beside(run) if started == "beside it" else child(run))
        async with run.hold("lock", LOCK):
            if started == "in a block that has ended":
                task = asyncio.create_task(child(run))
            await run.awaiting("fail", bool)
            if started != "in a block that has ended":
                raise GiveUp("inside")
        if how == "delete":
            await task
        raise GiveUp("outside")

    await shop.start("deploy/1", "other/1")
    await shop.go("deploy/1", "start" if started == "beside it" else "unused")
    if how == "delete" and started == "in a block that has ended":
        await shop.go("deploy/1", "fail")
    await end_deploy(shop, how)
    assert await shop.result("region/1") is None
    assert shop.done == ["other/1 in"]


async def test_a_revived_holder_goes_on_with_the_slot_that_it_has_kept(shop):
    is_broken = True
    add_region(shop)

    @shop.add
    async def deploy(run: Run) -> None:
        async with run.hold("lock", LOCK):
            region = asyncio.create_task(child(run))
            await run.awaiting("fail", bool)
            if is_broken:
                raise GiveUp("a bug")
            await region
            await run.awaiting("go", bool)
            await shop.step(run, "switch")

    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "fail")
    is_broken = False
    await revive(shop.store, "deploy/1")
    await shop.go("region/1")
    await shop.go("deploy/1")
    assert shop.done == ["deploy/1 switch", "other/1 in"]


async def test_an_id_that_is_started_again_waits_for_the_old_children(shop):
    """RUN-HOLD-CHILDREN: and its end does not free their slot."""
    add_deploy(shop)
    await shop.start("deploy/1")
    await end_deploy(shop, "delete")
    await shop.start("deploy/1", "other/1")
    assert await shop.waiters() == ["deploy/1", "other/1"]
    await cancel(shop.store, "deploy/1")
    await shop.settle(HOUR)
    assert shop.done == []
    await shop.go("region/1", "undo")
    assert shop.done == ["other/1 in"]


@pytest.mark.parametrize("is_broken", [False, True], ids=["cleans up", "fails again"])
async def test_a_failed_holder_that_is_cancelled_keeps_it_for_the_cleanup(shop, is_broken):
    """RUN-HOLD-CHILDREN"""
    add_deploy(shop)
    await shop.start("deploy/1", "other/1")
    await end_deploy(shop, "fail")

    async def broken(run: Run) -> None:
        raise GiveUp("a bug")

    if is_broken:
        shop.functions["deploy"] = broken
    await cancel(shop.store, "deploy/1")
    for _ in range(2):
        await shop.settle(HOUR)
    assert shop.done == []
    await shop.go("region/1", "undo")
    assert shop.done == ["other/1 in"]
    assert [name for name in await ids(shop) if name.startswith("durable:")] == []
