"""Passes that meet an unusual result, store or history."""

from orders import ORDER, Orders

from durable_core import Finished, GiveUp
from durable_flow.fork import fork
from durable_flow.runtime import Run, result, tell


async def test_a_result_cannot_pass_for_a_cancellation():
    async def order(run: Run):
        return {"cancelled:": "three orders"}

    ended = await Orders().run(order)
    assert not ended.cancelled
    assert "reserved for cancelled workflows" in ended.reason


async def test_an_exception_that_is_false_fails_the_workflow_with_its_message():
    class NoRows(GiveUp):
        def __len__(self):
            return 0

    async def order(run: Run):
        raise NoRows("nothing to ship")

    assert (await Orders().run(order)).reason == "nothing to ship"


async def test_an_entry_that_the_store_refuses_does_not_fail_its_step(monkeypatch):
    """RUN-TELL"""
    shop = Orders()

    async def refuse(*_, **__):
        raise ValueError("cannot hold it")

    async def pack() -> str:
        tell("half done")
        return "packed"

    async def order(run: Run):
        return await run.step("pack", pack)

    monkeypatch.setattr(shop.store.checkpointer, "publish", refuse)
    assert await shop.run(order) == Finished("packed")


async def test_a_step_that_a_fork_has_copied_counts_as_progress():
    """RUN-PATCHED"""
    shop = Orders()

    async def old(run: Run):
        await shop.step(run, "charge")
        await shop.step(run, "ship")

    async def new(run: Run):
        is_patched = await run.patched("audit")
        await old(run)
        return is_patched

    await shop.run(old)
    await fork(shop.store, ORDER, "order/2", before="ship")
    await shop.work(new)
    assert await result(shop.store, "order/2") == Finished(False)
