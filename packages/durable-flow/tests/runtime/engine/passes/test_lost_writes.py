"""A store loses the end of a history while a worker runs or caches the workflow."""

import asyncio
from datetime import timedelta

import pytest
from lossy import LossyStore
from orders import ORDER

from durable_core import Finished, Retry
from durable_core.contract import Start
from durable_flow.runtime import Run, Worker, WorkflowCache, result, send, signal, start
from durable_flow.runtime.events import WritesLost


@pytest.fixture
def store():
    return LossyStore()


def reports(store, caplog):
    """Returns the workflows of the logged losses, and of those that the observer has heard of."""
    errors = [one.getMessage() for one in caplog.records if one.levelname == "ERROR"]
    logged = [error.partition(": the store has lost records")[0] for error in errors]
    return logged, [event.workflow for event in store.events if isinstance(event, WritesLost)]


@pytest.mark.parametrize("parcels", [1, 3])
async def test_a_workflow_goes_back_to_its_lost_step(store, caplog, parcels):
    """RUN-LOST-WRITES"""
    done = []

    async def do(what: str) -> None:
        done.append(what)
        if done == ["check", "reserve", "ship"]:
            store.go_back(ORDER, list(await store.checkpointer.history(ORDER)).index("reserve"))

    async def order(run: Run):
        await run.step("check", do, "check")
        await run.step("reserve", do, "reserve")
        await asyncio.gather(*(run.step(f"ship {one}", do, "ship") for one in range(parcels)))

    await start(store, ORDER)
    worker = Worker(store, retry=Retry(attempts=1), observer=store.observe)
    async with worker.running(order):
        assert await result(store, ORDER, wait=timedelta(seconds=30)) == Finished(None)
    assert (done.count("check"), done.count("reserve")) == (1, 2)
    assert reports(store, caplog) == ([ORDER], [ORDER])


@pytest.mark.parametrize("moment", ["before the link", "after the link", "beside a replay"])
async def test_a_child_whose_start_meets_a_loss_runs(store, monkeypatch, moment):
    load = store.checkpointer.load

    async def load_and_fail_over(workflow, **options):
        records = await load(workflow, **options)
        if workflow == "shipment/1":
            monkeypatch.undo()
            store.go_back(ORDER, 1)
            if moment != "before the link":
                await store.delete(workflow)
            if moment == "beside a replay":
                await store.checkpointer.supply(ORDER, "life:child:shipment/1", "ship")
        return records

    async def shipment(run: Run) -> str:
        await run.sleep("pickup", timedelta(milliseconds=50))
        return "shipped"

    async def order(run: Run) -> str:
        await run.now("checked")
        return await run.child("ship", "shipment/1", returns=str)

    monkeypatch.setattr(store.checkpointer, "load", load_and_fail_over)
    await start(store, ORDER)
    async with Worker(store).running([order, shipment]):
        assert await result(store, ORDER, wait=timedelta(seconds=30)) == Finished("shipped")


async def test_twin_a_new_workflow_with_the_same_input_does_not_keep_the_child(store, monkeypatch):
    """RUN-CHILD-ORPHAN"""
    load = store.checkpointer.load

    async def load_and_start_anew(workflow, **options):
        if workflow == "shipment/1":
            monkeypatch.undo()
            await store.delete(ORDER)
            await start(store, ORDER, "piano", delay=timedelta(hours=1))
        return await load(workflow, **options)

    async def shipment(run: Run) -> None:
        await run.awaiting("picked up", bool)

    async def order(run: Run) -> None:
        await run.child("ship", "shipment/1", returns=object)

    monkeypatch.setattr(store.checkpointer, "load", load_and_start_anew)
    await start(store, ORDER, "piano")
    await Worker(store).settle([order, shipment])
    assert (await result(store, "shipment/1")).cancelled


def lose_link(store, monkeypatch, *, is_seen=True, sets_parent_back=True):
    """Loses the link of a shipment, before or after the pass that starts it has read it back.

    That pass then cannot read its own workflow any more, and so cannot clear anything away.
    """
    load = store.checkpointer.load

    async def refuse(workflow, **options):
        if workflow != ORDER:
            return await load(workflow, **options)
        monkeypatch.undo()
        raise ConnectionError

    async def load_and_fail_over(workflow, **options):
        records = await load(workflow, **options)
        if workflow != "shipment/1":
            return records
        monkeypatch.undo()
        await store.delete(workflow)
        if sets_parent_back:
            store.go_back(ORDER, 1)
            monkeypatch.setattr(store.checkpointer, "load", refuse)
        return records if is_seen else {}

    monkeypatch.setattr(store.checkpointer, "load", load_and_fail_over)


@pytest.mark.parametrize("sets_parent_back", [True, False])
@pytest.mark.parametrize("is_seen", [True, False])
@pytest.mark.parametrize("queue", ["", "far"])
async def test_a_child_whose_link_is_lost_keeps_its_parent(
    store, monkeypatch, queue, is_seen, sets_parent_back
):
    """RUN-CHILD-LINK"""
    shipped = []

    async def ship() -> None:
        shipped.append("piano")

    async def shipment(run: Run) -> str:
        await run.awaiting("picked up", bool)
        await run.step("ship", ship)
        return "shipped"

    async def order(run: Run) -> str:
        await run.now("checked")
        return await run.child("ship", "shipment/1", returns=str, queue=queue or None)

    lose_link(store, monkeypatch, is_seen=is_seen, sets_parent_back=sets_parent_back)
    await start(store, ORDER)
    await Worker(store).settle([order, shipment])
    await store.scheduler.make_due(ORDER)
    await Worker(store).settle([order, shipment])
    assert await result(store, ORDER) is None
    assert "child:ship" in await store.checkpointer.load(ORDER)
    worker = Worker(store, queues=[store.scheduler.queue, "far"])
    await worker.settle([order, shipment])
    await signal(store, "shipment/1", "picked up", True)
    await worker.settle([order, shipment])
    assert await result(store, ORDER) == Finished("shipped")
    assert shipped == ["piano"]


async def test_twin_a_copy_of_a_childs_note_makes_no_child(store):
    """RUN-CHILD-LINK: a fork by an earlier release copies the note."""

    async def shipment(run: Run) -> None:
        pass

    async def order(run: Run) -> None:
        await run.child("ship", "shipment/1", returns=object)
        await run.awaiting("copied", bool)
        await run.child("ship again", "shipment/2", returns=object)

    await start(store, ORDER)
    await Worker(store).settle([order, shipment])
    note = (await store.checkpointer.load("shipment/1"))["life:start"]
    await store.start_many([Start("shipment/2", note=note)])
    await Worker(store).settle([order, shipment])
    assert "parent:" not in await store.checkpointer.load("shipment/2")
    await signal(store, ORDER, "copied", True)
    await Worker(store).settle([order, shipment])
    assert "cannot be the parent of" in (await result(store, ORDER)).reason


async def test_a_subclass_gets_the_start_of_a_child_in_its_arrive():
    """Its link cannot come with the input, so the pass deletes a child that has lost it."""
    started = []

    class Audited(LossyStore):
        async def arrive(self, workflow, key, value, /, **options):
            if (workflow, key) == ("shipment/1", "input"):
                started.append(value)
                if len(started) == 1:
                    self.go_back(ORDER, 1)
                    await self.delete(workflow)
            return await super().arrive(workflow, key, value, **options)

    async def shipment(run: Run) -> str:
        await run.sleep("pickup", timedelta(milliseconds=50))
        return "shipped"

    async def order(run: Run) -> str:
        await run.now("checked")
        return await run.child("ship", "shipment/1", "piano", returns=str)

    store = Audited()
    await start(store, ORDER)
    async with Worker(store).running([order, shipment]):
        assert await result(store, ORDER, wait=timedelta(seconds=30)) == Finished("shipped")
    assert started == ["piano", "piano"]


async def tab(run: Run) -> int:
    total, last = 0, None
    while True:
        for message in await run.receive(f"after {last}", int, after=last):
            if message.value == 0:
                return total
            total, last = total + message.value, message.key


def caching(store, function):
    cache = WorkflowCache(min_records=0)
    worker = Worker(store, cache=cache, name="caching", observer=store.observe)
    return worker.running({"order": function})


async def add(store, cents):
    await send(store, ORDER, cents)
    await store.give_turn()


async def test_a_cached_workflow_counts_the_message_that_replaced_a_lost_one(store, caplog):
    """RUN-CACHE-LOST"""
    await start(store, ORDER)
    async with caching(store, tab):
        await add(store, 1)
        before = len(await store.checkpointer.history(ORDER))
        await add(store, 100)
        store.go_back(ORDER, before)
        await send(store, ORDER, 7)
        await Worker(store).settle({"order": tab})
        await add(store, 0)
    assert await result(store, ORDER) == Finished(8)
    assert reports(store, caplog) == ([ORDER], [ORDER])


async def test_twin_a_cached_workflow_is_not_replayed_without_a_loss(store, caplog):
    replays = []

    async def counted(run: Run) -> int:
        replays.append(run.workflow)
        return await tab(run)

    await start(store, ORDER)
    async with caching(store, counted):
        for cents in (1, 100, 7, 0):
            await add(store, cents)
    assert await result(store, ORDER) == Finished(108)
    assert replays == [ORDER]
    assert reports(store, caplog) == ([], [])


async def test_twin_nor_is_a_deletion_as_the_workflow_wakes_a_loss(store, caplog, monkeypatch):
    load = store.checkpointer.load

    async def delete_and_load(workflow, **options):
        await store.delete(ORDER)
        return await load(workflow, **options)

    await start(store, ORDER)
    async with caching(store, tab):
        await add(store, 100)
        await send(store, ORDER, 7)
        monkeypatch.setattr(store.checkpointer, "load", delete_and_load)
        await store.give_turn()
    assert reports(store, caplog) == ([], [])


async def test_twin_a_deletion_is_not_reported_as_a_loss(store, caplog):
    await start(store, ORDER)
    async with caching(store, tab):
        await add(store, 100)
        await store.delete(ORDER)
        await start(store, ORDER)
        await add(store, 7)
        await add(store, 0)
    assert await result(store, ORDER) == Finished(7)
    assert reports(store, caplog) == ([], [])
