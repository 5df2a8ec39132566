"""`delete` needs `force` to drop an undo."""

import pytest
from saga_shop import Checkout, Shop
from timed_family import ORDER
from timed_world import in_virtual_time

from durable_core import keys
from durable_core.errors import Misconfigured
from durable_flow import Run, Saga, Worker, entity, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import cancel, delete


def waiting():
    return Shop(lambda run: run.awaiting("in stock", bool))


def failed_by_a_bug():
    return Shop(lambda run: {}["address"])


def with_a_failing_undo():
    return Shop(down=["ship", "refund"])


@pytest.mark.parametrize("make", [waiting, failed_by_a_bug, with_a_failing_undo])
@in_virtual_time
async def test_only_a_forced_deletion_drops_an_undo(make):
    """RUN-DELETE-OWED"""
    shop = make()
    await shop.run_order()
    records = await shop.records()
    with pytest.raises(ValueError, match="the saga of 'order/1' owes 'undo: refund'"):
        await delete(shop.store, ORDER)
    with pytest.raises(Misconfigured, match="force="):
        await delete(shop.store, ORDER, force="no")
    assert await shop.records() == records
    assert await delete(shop.store, ORDER, force=True)
    assert not await shop.records()


@in_virtual_time
async def test_an_interrupted_deletion_is_repeated_without_force():
    """RUN-DELETE-OWED: the workflow can no longer run its undos."""
    shop = waiting()
    await shop.run_order()
    await shop.store.checkpointer.supply(ORDER, keys.DELETING, None)
    assert await delete(shop.store, ORDER)


def undone():
    return Shop(down=["ship"])


def past_its_finish():
    return Checkout(below=lambda run: run.awaiting("rated", bool))


@pytest.mark.parametrize("make", [undone, past_its_finish])
@in_virtual_time
async def test_twin_an_unfinished_workflow_that_owes_nothing_is_deleted(make):
    shop = make()
    await shop.run_order()
    assert await delete(shop.store, ORDER)


@in_virtual_time
async def test_twin_an_undo_that_was_given_up_is_not_owed():
    shop = with_a_failing_undo()

    @shop.define
    async def order(run):
        try:
            await shop.order(run)
        finally:
            await run.awaiting("seen", bool)

    async with shop.worker():
        await shop.start()
        await cancel(shop.store, ORDER, give_up="undo: refund")
        assert await shop.after(30) is None
    assert await delete(shop.store, ORDER)


async def nothing() -> None:
    pass


async def buy(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", nothing)
        await run.step("charge", nothing)
        await run.awaiting("in stock", bool)


@workflow
async def order(run: Run) -> None:
    await buy(run)


@entity
async def cart(run: Run, item: str, items: list[str]) -> None:
    await buy(run)


@pytest.mark.parametrize("target", [(order, 1), (cart, 1), ("cart/1/first",)])
def test_each_client_refuses_before_it_changes_a_workflow_a_key_or_a_request(target, tmp_path):
    """RUN-DELETE-OWED"""
    with BlockingClient(f"sqlite:///{tmp_path}/store.db") as client:
        client.start(order, 1)
        client.call(lambda store: cart.send(store, 1, "book", once="first"))
        client.call(lambda store: Worker(store).settle([order, cart]))
        listed = client.workflows()
        with pytest.raises(ValueError, match="owes 'undo: refund'"):
            client.delete(*target)
        if len(target) == 2:
            with pytest.raises(ValueError, match="owes 'undo: refund'"):
                client.call(target[0].delete, 1)
        assert client.workflows() == listed
        assert client.delete(*target, force=True)
        assert len(client.workflows()) < len(listed)
