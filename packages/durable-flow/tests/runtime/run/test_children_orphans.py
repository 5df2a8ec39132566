"""No child outlives its parent, however the parent ends and wherever the start is interrupted."""

import asyncio
from contextlib import suppress

import pytest
from shop import HOUR, Shop, Without

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, GiveUp, NotParsed, StepFailed
from durable_core.codec import JsonCodec
from durable_core.errors import Fenced, Misconfigured
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    answer,
    cancel,
    delete,
    revive,
    start,
    status,
    workflows,
)
from durable_flow.runtime.execution import ALIVE, BUDGET, resume


async def leaf(run: Run):
    await run.awaiting("never", bool)


async def middle(run: Run):
    await run.child("leaf", "leaf/1", returns=object)


async def race(run: Run, call):
    """Waits for a call or the answer "stop", and cancels the loser."""
    tasks = [asyncio.ensure_future(call), asyncio.ensure_future(run.awaiting("stop", bool))]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    for task in done:
        task.result()


async def unfinished(shop):
    return [one.workflow for one in await workflows(shop.store) if one.state != "finished"]


def hold_start(shop, monkeypatch, write):
    """Holds the first write of a key of a child. Returns the events "reached" and "go on"."""
    reached, go_on = asyncio.Event(), asyncio.Event()
    owner, name = (
        (shop.store, "arrive") if write == "input" else (shop.store.checkpointer, "supply")
    )
    real = getattr(owner, name)

    async def held(workflow, key, *arguments, **options):
        async def carry_out():
            if key == write and not reached.is_set():
                reached.set()
                await go_on.wait()
            return await real(workflow, key, *arguments, **options)

        return await asyncio.shield(carry_out())  # as a server does with a cancelled request

    monkeypatch.setattr(owner, name, held)
    return reached, go_on


@pytest.mark.parametrize("write", ["parent:", "input"])
async def test_a_child_whose_call_is_cancelled_while_it_starts_ends(monkeypatch, write):
    """RUN-CHILD-ORPHAN: the store carries out the write long after the cancellation."""
    shop = Shop()

    async def decline() -> None:
        await reached.wait()
        asyncio.get_running_loop().call_later(0.02, go_on.set)
        raise PermissionError

    async def order(run: Run):
        with suppress(ExceptionGroup):
            async with asyncio.TaskGroup() as group:
                group.create_task(run.child("ship", "leaf/1", returns=object))
                group.create_task(run.step("fraud", decline, failures=(PermissionError,)))
        return "refused"

    await start(shop.store, "order")
    reached, go_on = hold_start(shop, monkeypatch, write)
    await shop.settle([order, leaf])
    await go_on.wait()
    await shop.settle([order, leaf])
    assert await shop.result("order") == Finished("refused")
    assert (await shop.result("leaf/1")).cancelled


class Crash(BaseException):
    pass


def crashing(write, real):
    """Returns a store's method that crashes instead of writing one key."""

    async def call(workflow, key, *arguments, **options):
        if key == write:
            raise Crash
        return await real(workflow, key, *arguments, **options)

    return call


@pytest.mark.parametrize("ending", ["return", "again", "cancel", "delete"])
@pytest.mark.parametrize("write", ["parent:", "input", "child:ship"])
async def test_a_child_whose_start_met_a_crash_ends(monkeypatch, write, ending):
    """RUN-CHILD-ORPHAN: also if no later pass makes the call."""
    shop = Shop()
    store = shop.store

    async def before(run: Run):
        await run.child("ship", "leaf/1", returns=object)

    async def order(run: Run):
        if await run.input(bool):
            await run.awaiting("stop", bool)
            return Again(False) if ending == "again" else None

    await start(store, "order", True)
    holder = await store.checkpointer.claim("order", BUDGET, ALIVE)
    with monkeypatch.context() as patch:
        patch.setattr(store, "arrive", crashing(write, store.arrive))
        for name in ("supply", "record"):
            patch.setattr(
                store.checkpointer, name, crashing(write, getattr(store.checkpointer, name))
            )
        with pytest.raises(Crash):
            await resume(store.checkpointer, holder, before, durable=store)
    await store.checkpointer.release(holder)
    await shop.settle([order, leaf])
    if ending in ("cancel", "delete"):
        await {"cancel": cancel, "delete": delete}[ending](store, "order")
    else:
        await answer(store, "order", "stop", True)
    await shop.settle([order, leaf])
    assert await unfinished(shop) == []


async def test_a_child_that_a_stalled_worker_starts_after_a_delete_ends(monkeypatch):
    """RUN-CHILD-ORPHAN: nothing of the child was there to cancel."""
    shop = Shop()
    await start(shop.store, "middle")
    reached, go_on = hold_start(shop, monkeypatch, "parent:")
    working = asyncio.create_task(shop.settle([middle, leaf]))
    await reached.wait()
    await delete(shop.store, "middle")
    go_on.set()
    await working
    await shop.settle([middle, leaf])
    assert await unfinished(shop) == []


@pytest.mark.parametrize("many", [False, True], ids=["grandchild", "groups"])
@pytest.mark.parametrize("ending", ["again", "delete", "deadline"])
async def test_all_descendants_end(ending, many):
    """RUN-CHILD-ORPHAN: of `run.child` and of `run.children`."""
    shop = Shop()

    async def top(run: Run):
        if not await run.input(bool):
            return None
        if many:
            await race(run, run.children("all", "leaf", range(60), returns=object, at_once=4))
        else:
            await race(run, run.child("one", "middle/1", returns=object))
        return Again(False)

    await start(shop.store, "top", True, deadline=HOUR)
    await shop.settle([top, middle, leaf])
    assert len(await unfinished(shop)) >= 3
    if ending == "again":
        await answer(shop.store, "top", "stop", True)
    elif ending == "delete":
        await delete(shop.store, "top")
    else:
        shop.clock.advance(HOUR)
    await shop.settle([top, middle, leaf])
    assert await unfinished(shop) == []


@pytest.mark.parametrize("value", [None, Again(None)])
async def test_resume_cancels_the_children_too(value):
    """RUN-CHILD-ORPHAN: at a return and at `Again`."""
    shop = Shop()
    checkpointer = shop.store.checkpointer

    async def top(run: Run):
        await race(run, run.child("one", "leaf/1", returns=object))
        return value

    holder = await checkpointer.claim("top", BUDGET, ALIVE)
    await resume(checkpointer, holder, top, durable=shop.store)
    await checkpointer.supply("top", "stop", True)
    await resume(checkpointer, holder, top, durable=shop.store)
    assert "cancel:" in await checkpointer.load("leaf/1")


async def failing(run: Run):
    await race(run, run.child("leaf", "leaf/1", returns=object))
    raise GiveUp("no")


@pytest.mark.parametrize("value", [None, Again(False)])
async def test_a_failed_workflow_keeps_its_children_until_its_parent_ends(value):
    """RUN-CHILD-ORPHAN: it stays failed, and nobody can revive it then."""
    shop = Shop()

    async def top(run: Run):
        if await run.input(bool):
            with suppress(StepFailed):
                await run.child("it", "failing/1", returns=object)
            await run.awaiting("end", bool)
            return value

    bodies = [top, failing, leaf]
    await start(shop.store, "top", True)
    await shop.settle(bodies)
    await answer(shop.store, "failing/1", "stop", True)
    await shop.settle(bodies)
    assert (await status(shop.store, "leaf/1")).state == "waiting"
    await answer(shop.store, "top", "end", True)
    await shop.settle(bodies)
    assert (await shop.result("leaf/1")).cancelled
    assert await shop.result("failing/1") == Failed("no")


@pytest.mark.parametrize("is_early", [True, False])
async def test_a_child_that_somebody_revives_ends_with_its_parent(is_early):
    """RUN-CHILD-ORPHAN: it is cancelled at `Again`, or does not run after that."""
    shop = Shop()
    errors = [GiveUp("no")]

    async def flaky(run: Run):
        if errors:
            raise errors.pop()
        await run.awaiting("never", bool)

    async def top(run: Run):
        if await run.input(bool):
            with suppress(StepFailed):
                await run.child("it", "flaky/1", returns=object)
        await run.awaiting("end", bool)
        return Again(False)

    await start(shop.store, "top", True)
    acts = [
        lambda: revive(shop.store, "flaky/1", force=True),
        lambda: answer(shop.store, "top", "end", True),
    ]
    for act in acts if is_early else reversed(acts):
        await shop.settle([top, flaky])
        await act()
    await shop.settle([top, flaky])
    assert (await shop.result("flaky/1")).cancelled is is_early


async def test_a_child_that_the_codec_cannot_read_does_not_keep_its_parent_from_being_deleted():
    class Picky(JsonCodec):
        is_broken = False

        def decode(self, encoded):
            if self.is_broken and encoded == '["middle","leaf"]':
                raise ValueError("the key is gone")
            return super().decode(encoded)

    shop, codec = Shop(), Picky()
    shop.store = MemoryDurable(clock=shop.clock, codec=codec)
    await start(shop.store, "middle")
    await shop.settle([middle, leaf])
    codec.is_broken = True
    with pytest.raises(NotParsed):
        await shop.store.checkpointer.load("leaf/1")
    await delete(shop.store, "middle")
    assert await status(shop.store, "middle") is None


async def test_a_workflow_of_somebody_else_outlives_one_that_named_it():
    """RUN-CHILD-ORPHAN: the call was refused."""
    shop = Shop()

    async def top(run: Run):
        with suppress(Exception):
            await middle(run)

    await start(shop.store, "leaf/1")
    await start(shop.store, "top")
    await Worker(shop.store).settle([top, leaf])
    assert await unfinished(shop) == ["leaf/1"]


async def reader(run: Run):
    await run.input(object)
    await run.awaiting("never", bool)


async def starter(run: Run):
    await run.children("all", "reader", [1, 2], returns=object, at_once=1)


async def elder(run: Run):
    await run.child("it", "starter/1", returns=object)


@pytest.mark.parametrize("ending", [cancel, delete])
@pytest.mark.parametrize("write", ["parent:", "input", "child:all 0"])
async def test_a_grandchild_that_needs_its_input_ends_after_a_crash(monkeypatch, write, ending):
    """RUN-CHILD-ORPHAN: the pass after the crash is cancelled, and completes no start."""
    shop = Shop()
    store = shop.store

    await start(store, "elder")
    for workflow, body in ("elder", elder), ("starter/1", starter):
        holder = await store.checkpointer.claim(workflow, BUDGET, ALIVE)
        with monkeypatch.context() as patch, suppress(Crash):
            if body is starter:
                patch.setattr(store, "arrive", crashing(write, store.arrive))
                for name in ("supply", "record"):
                    real = getattr(store.checkpointer, name)
                    patch.setattr(store.checkpointer, name, crashing(write, real))
            await resume(store.checkpointer, holder, body, durable=store)
        await store.checkpointer.release(holder)
    await ending(store, "elder")
    await cancel(store, "starter/1")  # or it may run before its parent, and complete the start
    await shop.settle([elder, starter, reader])
    assert await unfinished(shop) == []


@pytest.mark.parametrize("is_recorded", [False, True], ids=["after", "during"])
async def test_a_child_that_gets_its_input_as_its_parent_is_deleted_ends(monkeypatch, is_recorded):
    """RUN-CHILD-ORPHAN: `delete` has removed the record that names its parent."""
    shop = Shop()
    store = shop.store
    await start(store, "middle")
    reached, go_on = hold_start(shop, monkeypatch, "input")
    working = asyncio.create_task(shop.settle([middle, leaf]))
    await reached.wait()
    real = store.delete

    async def slow_delete(workflow):
        count = await real(workflow)
        if is_recorded and workflow == "leaf/1":
            go_on.set()
            await working
        return count

    monkeypatch.setattr(store, "delete", slow_delete)
    await delete(store, "middle")
    go_on.set()
    await working
    await shop.settle([middle, leaf])
    assert await unfinished(shop) == []


async def test_a_child_that_gets_its_input_from_a_stalled_worker_ends(monkeypatch):
    """RUN-CHILD-ORPHAN: another pass has ended the parent meanwhile."""
    shop = Shop()
    checkpointer = shop.store.checkpointer

    async def without_child(run: Run):
        pass

    await start(shop.store, "middle")
    reached, go_on = hold_start(shop, monkeypatch, "input")
    holder = await checkpointer.claim("middle", BUDGET, ALIVE)
    stalled = asyncio.create_task(resume(checkpointer, holder, middle, durable=shop.store))
    await reached.wait()
    await shop.settle({"middle": without_child}, after=HOUR)
    go_on.set()
    with pytest.raises(Fenced):
        await stalled
    await shop.settle([leaf])
    assert await unfinished(shop) == []


@pytest.mark.parametrize("has_finished", [False, True])
async def test_a_stalled_worker_leaves_a_child_that_is_still_wanted(monkeypatch, has_finished):
    """RUN-CHILD-ORPHAN: another pass has taken the parent meanwhile."""
    shop = Shop()
    checkpointer = shop.store.checkpointer

    async def top(run: Run):
        await middle(run)
        await run.awaiting("end", bool)

    await start(shop.store, "top")
    reached, go_on = hold_start(shop, monkeypatch, "parent:")
    holder = await checkpointer.claim("top", BUDGET, ALIVE)
    stalled = asyncio.create_task(resume(checkpointer, holder, top, durable=shop.store))
    await reached.wait()
    await shop.settle([top, leaf], after=HOUR)
    if has_finished:
        await answer(shop.store, "leaf/1", "never", True)
        await shop.settle([top, leaf])
    go_on.set()
    with pytest.raises(Fenced):
        await stalled
    assert "cancel:" not in await checkpointer.load("leaf/1")


@pytest.mark.parametrize(
    ("has_store", "message"), [(False, "only a worker can start"), (True, "has queue=, which")]
)
async def test_a_start_that_the_store_cannot_make_leaves_no_child(has_store, message):
    """RUN-CHILD, RUN-CHILD-QUEUE"""
    store = Shop().store

    async def top(run: Run):
        await run.child("leaf", "leaf/1", returns=object, queue="gpu")

    holder = await store.checkpointer.claim("top", BUDGET, ALIVE)
    with pytest.raises(Misconfigured, match=message):
        await resume(store.checkpointer, holder, top, durable=Without(store) if has_store else None)
    assert not await store.checkpointer.load("leaf/1")


async def test_a_pass_that_loses_its_claim_leaves_another_workflow_with_that_id(monkeypatch):
    """RUN-CHILD-ORPHAN: it has no parent either, but its input is not from this pass."""
    store = Shop().store
    checkpointer = store.checkpointer

    async def lost(workflow, key, value):
        raise Fenced("top", holder.token)

    await start(store, "leaf/1")
    holder = await checkpointer.claim("top", BUDGET, ALIVE)
    monkeypatch.setattr(checkpointer, "supply", lost)
    with pytest.raises(Fenced):
        await resume(checkpointer, holder, middle, durable=store)
    assert "cancel:" not in await checkpointer.load("leaf/1")
