"""Async steps under the test helper."""

import asyncio
import threading
from datetime import timedelta

import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.db import close_old_connections, connection, connections, transaction
from django.test import TestCase
from ledger.models import Entry
from ledger.workflows import book

from durable_core import Finished, Retry
from durable_flow import workflow
from durable_flow.django import client
from durable_flow.django.testing import InMemoryWorker, crash_everywhere
from durable_flow.runtime.events import log

pytestmark = pytest.mark.django_db

PATIENCE = 30
ONCE = {"retry": Retry(attempts=1), "timeout": timedelta(seconds=PATIENCE)}


def outcome_of(function):
    with InMemoryWorker(function) as worker:
        client.start(function, 1)
        worker.settle()
        return client.result(function, 1)


def in_turn(*steps):
    @workflow
    async def census(run) -> list[int | None]:
        return [await run.step(str(number), one, **ONCE) for number, one in enumerate(steps)]

    return census


def plain() -> int:
    return Entry.objects.count()


async def awaited() -> int:
    return await Entry.objects.acount()


async def gathered() -> int:
    return min(await asyncio.gather(awaited(), awaited()))


def bridged() -> int:
    return async_to_sync(awaited)()


async def nested() -> int:
    return await sync_to_async(bridged)()


def own_loop() -> int:
    return asyncio.run(sync_to_async(len)("a"))


async def add() -> None:
    await Entry.objects.acreate(text="of a step")


async def close_all() -> None:
    await sync_to_async(close_old_connections)()
    await sync_to_async(connections.close_all)()


def close() -> None:
    connection.close()


@pytest.fixture
def row():
    Entry.objects.create(text="of the test")


def test_async_steps_see_the_tests_rows(row):
    """RUN-DJANGO-TEST"""
    census = in_turn(awaited, gathered, nested, bridged, own_loop, awaited)
    assert outcome_of(census) == Finished([1] * 6)
    assert bridged() == 1


def test_an_async_step_of_a_plain_workflow_sees_them(row):
    @workflow
    def census(run) -> int:
        return run.step("count", awaited, **ONCE)

    assert outcome_of(census) == Finished(1)


def test_an_async_step_sees_them_in_a_crash_test(row):
    assert crash_everywhere(in_turn(awaited)).value == [1]


def test_fail_on_io_names_a_query_in_the_thread_of_the_test(row):
    @workflow
    async def careless(run) -> int:
        return await awaited()

    with pytest.raises(AssertionError, match=r"outside a step, .*check_async_steps\.py:\d+"):
        crash_everywhere(careless, fail_on_io=True)
    assert crash_everywhere(in_turn(awaited, plain), fail_on_io=True).value == [1, 1]


def test_the_writes_of_an_async_step_are_rolled_back(row):
    with transaction.atomic():
        assert outcome_of(in_turn(add, plain)) == Finished([None, 2])
        transaction.set_rollback(True)
    assert plain() == 1


def test_a_plain_step_cannot_close_the_tests_connection(row):
    """RUN-DJANGO-TEST"""
    assert outcome_of(in_turn(close, plain)) == Finished([None, 1])


class TestInAnEventLoop(TestCase):
    async def test_async_steps_see_the_rows_of_an_async_test(self):
        await add()
        census = in_turn(awaited, nested, bridged)
        assert await sync_to_async(outcome_of)(census) == Finished([1] * 3)
        assert await awaited() == 1

    async def test_a_query_that_fails_under_a_plain_settle_names_sync_to_async(self):
        census = in_turn(plain)
        with InMemoryWorker(census) as worker, self.assertLogs(log, "WARNING") as logged:
            await sync_to_async(client.start)(census, 1)
            worker.settle()
        assert "await sync_to_async(worker.settle)()" in logged.output[0]

    async def test_twin_a_plain_settle_runs_steps_without_queries(self):
        async def one() -> int:
            return 1

        census = in_turn(one)
        with InMemoryWorker(census) as worker, self.assertNoLogs(log, "WARNING"):
            await sync_to_async(client.start)(census, 1)
            worker.settle()
            assert await sync_to_async(client.result)(census, 1) == Finished([1])

    async def test_twin_plain_steps_see_the_rows_of_an_async_test(self):
        await add()
        assert await sync_to_async(outcome_of)(in_turn(plain, bridged)) == Finished([1] * 2)
        assert await awaited() == 1


def test_twin_plain_steps_may_use_event_loops(row):
    assert outcome_of(in_turn(plain, bridged, own_loop)) == Finished([1] * 3)


def test_twin_an_async_step_that_closes_its_connections_keeps_the_test(row):
    assert outcome_of(in_turn(close_all, plain)) == Finished([None, 1])


def test_twin_an_async_step_starts_a_workflow():
    async def start() -> int:
        await sync_to_async(client.start)(book, 1, "a")
        return len(await sync_to_async(client.runs)(book))

    assert outcome_of(in_turn(start, close_all)) == Finished([1, None])


@pytest.mark.django_db(transaction=True)
def test_twin_an_async_step_runs_beside_a_plain_one_without_a_transaction():
    is_waiting, is_added = threading.Event(), threading.Event()

    def wait_and_count() -> int:
        is_waiting.set()
        is_added.wait(PATIENCE)
        return plain()

    async def add_meanwhile() -> None:
        await asyncio.to_thread(is_waiting.wait, PATIENCE)
        await add()
        await close_all()
        is_added.set()

    @workflow
    async def both(run) -> list[int | None]:
        return await asyncio.gather(
            run.step("wait", wait_and_count), run.step("add", add_meanwhile)
        )

    assert outcome_of(both) == Finished([1, None])


def test_a_mutant_that_sees_no_transaction_is_noticed(row, monkeypatch):
    """RUN-DJANGO-TEST"""
    monkeypatch.setattr("durable_flow.django.testing._connections_in_transaction", list)
    with pytest.raises(AssertionError):
        test_async_steps_see_the_tests_rows(row)
    asyncio.run(close_all())  # those of asgiref's thread
