"""`Saga.finish` with each kind of workflow and step function, and its misuse."""

import asyncio
import sys
from contextlib import suppress
from datetime import timedelta
from unittest import mock

import pytest
from combining import in_turn
from saga_shop import Checkout, each_cache, is_undone
from sqlalchemy import create_engine, orm, text
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

import durable_core
import durable_flow.runtime
from durable_core import Finished, GiveUp, Retry
from durable_flow import BlockingRun, workflow
from durable_flow._saga.finish_records import finishes_in
from durable_flow.limit import Limit
from durable_flow.runtime import Worker
from durable_flow.saga import Saga
from durable_flow.sqlalchemy import transactional


@in_turn(each_cache, pytest.mark.parametrize("slow", ["charge", "ship", "invoice"]))
@in_virtual_time
async def test_it_works_in_a_def_workflow(slow, cache):
    shop = Checkout()
    shop.durations[slow] = 10

    @workflow
    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            shop.finish(saga)
            run.sleep("pause", seconds(20))
            shop.step(run, "invoice")

    shop.functions = [order]
    async with shop.worker(cache=cache):
        await order.start(shop.store, 1)
        await asyncio.sleep(5)
        assert await shop.cancel(60) is not None
    assert shop.books == (shop.REFUNDED if slow == "charge" else shop.SHIPPED)


@pytest.mark.parametrize("is_refused", [False, True])
async def test_a_transactional_step_commits_only_with_its_success(tmp_path, is_refused):
    url = f"sqlite:///{tmp_path}/shop.db"
    engine = create_engine(url)
    errors = [ConnectionError(), *[KeyError()] * is_refused]

    @transactional(orm.sessionmaker(engine))
    def book(session: orm.Session, entry: str) -> str:
        session.execute(text("INSERT INTO books VALUES (:entry)"), {"entry": entry})
        if errors:
            raise errors.pop(0)
        return entry

    @workflow
    async def order(run) -> str:
        async with Saga(run) as saga:
            saga.undo("refund", book, "refund")
            soon = Retry.forever(first=timedelta(milliseconds=1))
            return await saga.finish("ship", book, "ship", failures=(KeyError,), retry=soon)

    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE books (entry TEXT)"))
    async with durable_core.open(url) as store, Worker(store).running([order]):
        await order.start(store, 1)
        ended = await order.result(store, 1, wait=timedelta(minutes=1))
    with engine.connect() as connection:
        books = list(connection.scalars(text("SELECT entry FROM books")))
    engine.dispose()
    assert is_undone(ended) if is_refused else ended == Finished("ship")
    assert books == (["refund"] if is_refused else ["ship"])


@in_virtual_time
async def test_autospec_methods_work_as_an_undo_and_as_the_finish():
    class Provider:
        async def recall(self, key: str) -> None: ...
        async def ship(self, key: str) -> None: ...

    shop, provider = Checkout(), mock.create_autospec(Provider, instance=True)
    provider.ship.side_effect = GiveUp("no")

    async def dispatch(run, saga):
        saga.undo("recall", provider.recall, "key")
        await saga.finish("ship", provider.ship, "key")

    shop.dispatch = dispatch
    assert is_undone(await shop.run_order())
    provider.recall.assert_awaited_once_with("key")


# Misuse


async def ship() -> None: ...


@workflow
async def shipment(run) -> None: ...


def with_options(**options):
    return lambda run, saga: saga.finish("ship", ship, **options)


async def of_inner_saga(run, saga):
    async with Saga(run) as inner:
        await inner.finish("ship", ship)


async def of_outer_saga(run, saga):
    async with Saga(run):
        await saga.finish("ship", ship)


async def after_block(run, saga):
    async with Saga(run) as inner:
        pass
    await inner.finish("ship", ship)


async def in_step(run, saga):
    async def pack() -> None:
        await saga.finish("ship", ship)

    await run.step("pack", pack)


async def without_await(run, saga):
    saga.finish("ship", ship).close()


async def side_by_side(run, saga):
    await without_await(run, saga)
    await saga.finish("post", ship)


async def with_held_limit(run, saga):
    limit = Limit("carrier", at_once=1)
    async with run.hold("carrier", limit):
        await saga.finish("ship", ship, limit=limit)


@pytest.mark.parametrize(
    ("dispatch", "said"),
    [
        (with_options(retry=Retry()), "use Retry.forever()"),
        (with_options(retry=Retry(attempts=sys.maxsize, on=OSError)), "use Retry.forever()"),
        (with_options(retry=Retry.forever), "use Retry.forever()"),
        (with_options(at_most_once=True), "asyncio.shield"),
        (with_options(cancellable=True), "remove the option"),
        (with_options(failures="Refused"), "with classes"),
        (with_options(timeout=seconds(5), failures=(TimeoutError,)), "list only the refusals"),
        (with_options(timeout=seconds(5), failures=OSError), "list only the refusals"),
        (with_options(timeout=5), "must be a timedelta"),
        (with_options(carrier="post"), "no option of a step"),
        (lambda run, saga: saga.finish(ship, "key"), "without a name"),
        (lambda run, saga: saga.finish("ship", ship()), "already called"),
        (lambda run, saga: saga.finish("ship", ship, "key"), "cannot be called with its arguments"),
        (lambda run, saga: saga.finish("ship", shipment), "is a workflow"),
        (lambda run, saga: saga.finish("charge", ship), "DuplicateStep"),
        (lambda run, saga: Saga(run).finish("ship", ship), "outside its saga's block"),
        (after_block, "outside its saga's block"),
        (in_step, "in a step"),
        (of_inner_saga, "nested sagas"),
        (of_outer_saga, "nested sagas"),
        (without_await, "await that step"),
        (side_by_side, "await that step first"),
        (with_held_limit, "'carrier'"),
    ],
)
@in_virtual_time
async def test_misuse_is_refused_before_it_begins_so_that_a_cancel_refunds(dispatch, said):
    shop = Checkout()
    shop.dispatch = dispatch
    async with shop.worker():
        assert said in (await shop.start()).reason
        assert not finishes_in(await shop.records())
        assert (await shop.cancel()).cancelled
    assert shop.books[-1] == "refund"


async def late_undo(run, saga):
    await saga.finish("ship", ship)
    saga.undo("void", ship)


async def second_without_await(run, saga):
    await saga.finish("first", ship)
    await without_await(run, saga)


async def after_timeout(run, saga):
    with suppress(TimeoutError):
        await asyncio.wait_for(saga.finish("express", asyncio.sleep, 9, returns=object), 5)
    await saga.finish("ship", ship)


@pytest.mark.parametrize(
    ("dispatch", "said"),
    [
        (late_undo, "move it up"),
        (second_without_await, "await that step"),
        (after_timeout, "although 'express' has succeeded"),
    ],
)
@in_virtual_time
async def test_misuse_after_a_success_undoes_nothing(dispatch, said):
    shop = Checkout()
    shop.dispatch = dispatch
    async with shop.worker():
        assert said in (await shop.start()).reason
        assert (await shop.cancel()).cancelled
    assert "refund" not in shop.books


@pytest.mark.parametrize("has_shipped", [False, True])
@pytest.mark.parametrize("is_caught", [False, True])
@in_virtual_time
async def test_a_result_that_cannot_be_stored_waits_for_an_operator(is_caught, has_shipped):
    shop = Checkout()

    async def label() -> object:
        return object()

    async def dispatch(run, saga):
        with suppress(*[Exception] * is_caught):
            await saga.finish("ship", label)

    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start()
        await shop.cancel()
        assert "refund" not in shop.books
        if has_shipped:
            await shop.store.checkpointer.supply(ORDER, "ship", "parcel 7")
            await durable_flow.runtime.revive(shop.store, ORDER)
            assert await shop.repair() == Finished(None)
        else:
            assert (await shop.cancel(give_up="ship")).cancelled
    assert ("refund" in shop.books) != has_shipped
