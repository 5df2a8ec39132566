"""Unusual ways in which a workflow goes on after the exception of a step."""

import asyncio
from contextlib import suppress

import pytest
from orders import HOUR, ORDER, Orders
from timed_orders import TimedOrders
from timed_world import in_virtual_time

from durable_core import Failed, Finished, Retry, Run, cancel, history, keys, revive
from durable_core._engine.failures.failures import Failures
from durable_core.errors import DuplicateStep, NotEncodable, Suspended
from durable_core.execution import ALIVE, BUDGET, resume


@pytest.fixture
def shop():
    return Orders()


async def test_a_loop_in_a_postponed_cleanup_is_not_refused_forever(shop):
    """RUN-CAUGHT-CLEANUP"""
    spun = []

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        finally:
            for _ in range(1_000):
                with suppress(ConnectionError):
                    await shop.step(run, "release")
                    break
            else:
                spun.append(True)

    await shop.run(order, ship=1)
    assert (shop.done, spun) == (["release"], [])


async def test_a_loop_that_repeats_an_earlier_step_too_records_no_exception(shop):
    """RUN-CAUGHT"""

    async def order(run: Run):
        while True:
            with suppress(ConnectionError):
                await shop.step(run, "pack")
                return await shop.step(run, "ship")

    assert await shop.run(order, ship=1) == Finished("ship")
    assert [key for key in await shop.records() if key.startswith(keys.AGAIN)] == []


async def test_arguments_whose_comparison_raises_are_no_repetition(shop):
    """RUN-STEP-NAME"""

    class Array:
        __hash__ = None

        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

    async def train(_) -> None:
        pass

    async def order(run: Run):
        await run.step("train", train, Array())
        with suppress(ConnectionError):
            await shop.step(run, "ship")
        try:
            await run.step("train", train, Array())
        except DuplicateStep:
            return "duplicate"

    assert await shop.run(order, attempts=1, ship=1) == Finished("duplicate")


async def test_the_cleanup_of_a_task_that_is_cancelled_for_a_failure_waits_for_the_retry(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run: Run):
        async def reserve():
            try:
                await asyncio.Event().wait()
            finally:
                await shop.step(run, "release")

        reserving = asyncio.create_task(reserve())
        [shipped] = await asyncio.gather(shop.step(run, "ship"), return_exceptions=True)
        reserving.cancel()
        await asyncio.gather(reserving, return_exceptions=True)
        if isinstance(shipped, Exception):
            raise shipped

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["ship", "release"]


async def test_a_step_is_revived_although_a_sibling_made_a_call_while_it_was_parked(shop):
    """RUN-STEP-RETRY"""

    async def order(run: Run):
        async def notify():
            await shop.step(run, "mail")
            await run.sleep("pause", HOUR)

        await asyncio.gather(notify(), shop.step(run, "ship", retry=Retry(attempts=1)))

    assert isinstance(await shop.run(order, ship=1), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(order) == Finished(None)


async def test_an_exception_that_the_store_refuses_is_recorded_in_short(shop, monkeypatch):
    """RUN-CAUGHT-CLASS"""
    record = shop.store.checkpointer.record

    async def record_if_small(holder, key, value, **options):
        if len(repr(value)) > 2_000:
            raise NotEncodable("it is too large")
        return await record(holder, key, value, **options)

    monkeypatch.setattr(shop.store.checkpointer, "record", record_if_small)

    async def ship() -> None:
        raise ConnectionError("away", ["x" * 100] * 100)

    async def order(run: Run):
        try:
            await run.step("ship", ship)
        except ConnectionError as error:
            await run.sleep("pause", HOUR)
            return len(error.args)

    assert await shop.run(order) == Finished(0)


async def exception_records(shop):
    return [key for key in await shop.records() if key.startswith(keys.AGAIN)]


async def test_a_call_of_a_step_function_does_not_wait_for_a_postponed_cleanup(shop):
    """RUN-CAUGHT-CLEANUP: a step that has begun runs to its end."""

    async def order(run: Run):
        refused = asyncio.Event()

        async def pack() -> None:
            await refused.wait()
            await shop.step(run, "label")

        packing = asyncio.ensure_future(run.step("pack", pack))
        await asyncio.sleep(0)
        try:
            await shop.step(run, "ship")
        finally:
            with suppress(ConnectionError):
                await shop.step(run, "release")
            refused.set()
            await packing

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["label", "ship", "release"]


def one_at_a_time(shop, run, *names):
    lock = asyncio.Lock()

    async def one(name):
        async with lock:
            await asyncio.sleep(0)
            await shop.step(run, name)

    return [asyncio.create_task(one(name)) for name in names]


async def test_under_resume_a_sibling_beside_a_cleanup_records_nothing(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run: Run):
        shipping, mailing = one_at_a_time(shop, run, "ship", "mail")
        try:
            await asyncio.gather(shipping, mailing)
        finally:
            await mailing

    shop.outages["ship"] = 1
    holder = await shop.store.checkpointer.claim(ORDER, BUDGET, ALIVE)
    with pytest.raises(ConnectionError):
        await resume(shop.store.checkpointer, holder, order)
    assert (shop.done, await exception_records(shop)) == (["mail"], [])


async def test_an_unread_exception_causes_no_retry_of_a_cancelled_workflow(shop, caplog):
    """RUN-CAUGHT-UNREAD: the next pass raises `Cancelled` at that step."""

    async def ship() -> None:
        await cancel(shop.store, ORDER, "enough")
        shop.clock.advance(HOUR / 360)  # so the next call looks for that
        raise ConnectionError

    async def order(run: Run):
        ended = asyncio.Event()

        async def shipping():
            try:
                await run.step("ship", ship)
            finally:
                ended.set()

        async def mailing():
            await ended.wait()
            await shop.step(run, "mail")

        first = asyncio.create_task(shipping())
        await asyncio.create_task(mailing())
        await first

    assert await shop.run(order) == Failed("enough", cancelled=True)
    assert shop.done == []
    assert "attempt 1 failed" not in caplog.text


async def test_exceptions_are_recorded_once_although_their_write_is_cancelled(shop, monkeypatch):
    """RUN-CAUGHT"""
    record, tasks = shop.store.checkpointer.record, []

    async def cancelling(holder, key, value, **options):
        recorded = await record(holder, key, value, **options)
        if key == history.attempt_key("ship", 2) and tasks[0].cancel():
            await asyncio.sleep(0)
        return recorded

    async def order(run: Run):
        for _ in range(2):
            with suppress(ConnectionError):
                return await shop.step(run, "ship")
        tasks.append(asyncio.ensure_future(shop.step(run, "mail")))
        await asyncio.wait(tasks)
        return await shop.step(run, "refund")

    monkeypatch.setattr(shop.store.checkpointer, "record", cancelling)
    assert await shop.run(order, ship=2) == Finished("refund")
    assert len(await exception_records(shop)) == 2


@in_virtual_time
async def test_a_postponed_cleanup_may_wait_for_a_step_that_is_running():
    """RUN-CAUGHT-CLEANUP: it does not get the exception at its event meanwhile."""
    shop, seen = TimedOrders(), []
    shop.outages["ship"] = 1

    async def order(run: Run):
        packed = asyncio.Event()
        packing = asyncio.ensure_future(shop.step(run, "pack", 3))
        packing.add_done_callback(lambda _: packed.set())
        try:
            await shop.step(run, "ship", 0.5)
        finally:
            with suppress(ConnectionError):
                await shop.step(run, "release")
            seen.append(await packed.wait())

    assert await shop.run(order, None) == Finished(None)
    assert seen == [True, True]


@in_virtual_time
async def test_a_branch_does_not_get_the_exception_once_the_pass_has_suspended():
    """RUN-CAUGHT-CLEANUP"""
    shop, seen, shared = TimedOrders(), [], asyncio.Event()
    shop.outages["ship"] = 1

    async def order(run: Run):
        with suppress(ConnectionError):
            try:
                await shop.step(run, "ship")
            finally:
                await shop.step(run, "release")
        try:
            await shop.step(run, "refund")
        except Suspended:
            try:
                await shared.wait()
            except BaseException as error:
                seen.append(type(error))
                raise

    assert await shop.run(order, None) == Finished(None)
    assert (seen, shop.done) == ([asyncio.CancelledError], ["release", "refund"])


async def test_a_suspension_after_the_return_does_not_retry_an_unread_exception(shop, monkeypatch):
    """RUN-CAUGHT-CLEANUP: the return counts, so the next pass runs the postponed cleanup."""
    settle = Failures.settle

    def as_suspended(self, error, *, is_suspended):
        return settle(self, error, is_suspended=True)

    async def order(run: Run):
        async def ship():
            try:
                await shop.step(run, "ship")
            finally:
                await shop.step(run, "release")

        await asyncio.wait([asyncio.create_task(ship())])
        await asyncio.sleep(0)

    monkeypatch.setattr(Failures, "settle", as_suspended)
    assert await shop.run(order, ship=1) == Finished(None)
    assert (shop.tried["ship"], shop.done) == (1, ["release"])
