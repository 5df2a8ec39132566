"""A saga that is being undone, and a retried parent, continue in the copy."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from polling import until

import durable_core
from conformance.scenarios.copying.support import MINUTE, NOW, copy
from durable_core import Finished, GiveUp, Retry
from durable_flow._saga.finish_records import finishes_in
from durable_flow._saga.records import decisions_in, left_out_in, open_undos
from durable_flow.runtime import Worker, cancel, result, revive, signal, start, status
from durable_flow.saga import Saga, Undone

pytestmark = pytest.mark.slow


async def is_suspended(store, workflow):
    return (await status(store, workflow)).state in ("waiting", "sleeping")


async def test_a_half_undone_saga_runs_only_its_remaining_undo(old, new):
    done, refunding = [], asyncio.Event()

    async def do(what: str) -> None:
        if not refunding.is_set():  # in the copy all would succeed, also the shipment
            if what == "ship":
                raise GiveUp("no stock")
            if what == "refund":
                refunding.set()
                await asyncio.Future()
        done.append(what)

    async def order(run):
        async with Saga(run) as completed:
            completed.undo("unregister", do, "unregister")
            await run.step("register", do, "register")
        try:
            async with Saga(run) as saga:
                for step, undo in ("charge", "refund"), ("reserve", "release"):
                    saga.undo(undo, do, undo)
                    await run.step(step, do, step)
                await run.step("ship", do, "ship")
        except Undone:
            return "undone"

    async with durable_core.open(old) as store:
        await start(store, "order/1")
        async with Worker(store, grace=NOW).running(order):
            await refunding.wait()
        records = await store.checkpointer.load("order/1")
    assert {"life:saga:undo: unregister", "durable:undoing 1", "undo: release"} <= set(records)
    await copy(old, new)
    async with durable_core.open(new) as store:
        copied = await store.checkpointer.load("order/1")
        async with Worker(store).running(order):
            assert await result(store, "order/1", wait=MINUTE) == Finished("undone")
    assert done == ["register", "charge", "reserve", "release", "refund"]
    assert copied == records


async def test_a_cancel_in_the_copy_waits_for_a_finish_that_has_begun(old, new):
    done, shipping = [], asyncio.Event()

    async def do(what: str) -> None:
        if not shipping.is_set():
            shipping.set()
            await asyncio.Future()
        done.append(what)

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", do, "refund")
            await saga.finish("ship", do, "ship")
            await run.step("invoice", do, "invoice")

    async with durable_core.open(old) as store:
        await start(store, "order/1")
        async with Worker(store, grace=NOW).running(order):
            await shipping.wait()
        [begun] = finishes_in(await store.checkpointer.load("order/1"))
    await copy(old, new)
    async with durable_core.open(new) as store:
        assert finishes_in(await store.checkpointer.load("order/1")) == [begun]
        await cancel(store, "order/1")
        async with Worker(store).running(order):
            assert await result(store, "order/1", wait=MINUTE) == Finished(None)
    assert done == ["ship", "invoice"]


async def test_the_copy_knows_what_a_saga_owes_and_what_it_has_left_out(old, new):
    tried = []

    async def do(what: str) -> None:
        tried.append(what)
        if what != "refund":
            raise GiveUp(f"cannot {what}")

    async def order(run):
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("void", do, "void", optional=True)
                await run.step("label", do, "label")
        async with Saga(run) as saga:
            saga.undo("refund", do, "refund")
            raise KeyError

    async with durable_core.open(old) as store:
        await start(store, "order/1")
        async with Worker(store, retry=Retry(attempts=1)).running(order):
            assert (await result(store, "order/1", wait=MINUTE)).reason == "KeyError"
    await copy(old, new)
    async with durable_core.open(new) as store:
        copied = await store.checkpointer.load("order/1")
        await cancel(store, "order/1")
        async with Worker(store).running(order):
            assert (await result(store, "order/1", wait=MINUTE)).cancelled
    assert (open_undos(copied), left_out_in(copied)) == (["undo: refund"], ["undo: void"])
    assert [(one.kind, one.key) for one in decisions_in(copied)] == [("GiveUp", "label")]
    assert tried == ["label", "void", "refund"]


async def test_the_unused_retry_of_a_parent_serves_the_next_failure_of_its_child(old, new):
    tried = []

    async def fail_once(what: str) -> None:
        tried.append(what)
        if tried.count(what) == 1:
            raise GiveUp(f"cannot {what}")

    async def parcel(run):
        await run.step("pack", fail_once, "pack")
        await run.awaiting("paid", bool)
        await run.step("ship", fail_once, "ship")
        return "shipped"

    async def order(run):
        return await run.child("deliver", "parcel/1", returns=str)

    functions = {"order": order, "parcel": parcel}
    async with durable_core.open(old) as store, Worker(store).running(functions):
        await start(store, "order/1")
        assert "cannot pack" in (await result(store, "order/1", wait=MINUTE)).reason
        for workflow in "parcel/1", "order/1":
            await revive(store, workflow, force=workflow == "parcel/1")
            await until(partial(is_suspended, store, workflow))
        records = await store.checkpointer.load("order/1")
    assert any(key.startswith("life:revives:") for key in records)
    await copy(old, new)
    async with durable_core.open(new) as store:
        copied = await store.checkpointer.load("order/1")
        await signal(store, "parcel/1", "paid", True)
        async with Worker(store).running(functions):
            assert await result(store, "order/1", wait=MINUTE) == Finished("shipped")
    assert tried == ["pack", "pack", "ship", "ship"]
    assert copied == records
