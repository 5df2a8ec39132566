"""What the worker takes, how it ends a turn, and how it stops."""

import asyncio
import base64
import json
import logging
import threading
import time
from datetime import timedelta
from functools import partial, wraps

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, Retry, Worker, result, send, serve, start
from durable_core.errors import Misconfigured

DAY = timedelta(days=1)
PATIENCE = timedelta(minutes=1)


async def greet(run):
    return f"hello {await run.input(str)}"


@pytest.mark.parametrize(
    ("functions", "workflow"),
    [((greet,), "greet/1"), ((greet,), "42"), (([greet],), "greet/1"), (({"hi": greet},), "hi/1")],
)
async def test_serve_runs_an_id_with_the_function_of_its_name(tmp_path, functions, workflow):
    async with serve(f"sqlite:///{tmp_path}/shop.db", *functions) as store:
        await start(store, workflow, "Ada")
        assert await result(store, workflow, str, wait=PATIENCE) == Finished("hello Ada")


@pytest.mark.parametrize("functions", [greet, [], [greet, greet], [partial(greet)], [print]])
async def test_functions_without_names_of_their_own_are_refused(shop, functions):
    with pytest.raises(Misconfigured):
        await Worker(shop.store).settle(functions)


async def test_a_function_that_takes_its_input_as_an_argument_is_refused(shop):
    async def order(run, customer): ...

    with pytest.raises(Misconfigured, match="as its only argument: read the input"):
        await Worker(shop.store).settle([order])


@pytest.mark.parametrize("options", [{"limit": 0}, {"retry": 3}, {"budget": 60}, {"grace": 5}])
async def test_a_wrong_option_is_refused(shop, options):
    with pytest.raises((TypeError, ValueError)):
        Worker(shop.store, **options)


@pytest.mark.parametrize("workflow", ["refund/1", "schedule:report"])
async def test_a_workflow_without_a_function_is_left_to_other_workers(shop, workflow):
    await start(shop.store, workflow)
    for _ in range(2):
        shop.clock.advance(DAY)
        await Worker(shop.store, retry=Retry(attempts=1)).settle({"": greet})
    (listed,) = await shop.store.workflows()
    assert listed.state != "failed"
    assert listed.reason.startswith("no function called")


async def fail(run):
    raise ConnectionError("the secret service is down")


async def test_a_workflow_fails_after_its_last_attempt(shop):
    twice = Retry(attempts=2)
    assert await shop.settle(fail, retry=twice) is None
    failed = await shop.settle(fail, after=DAY, retry=twice)
    assert failed.reason == "ConnectionError: the secret service is down"


async def test_messages_use_up_no_attempts(shop):
    twice = Retry(DAY, DAY, attempts=2)
    for number in range(3):
        assert await shop.settle(fail, retry=twice) is None
        await send(shop.store, shop.id, number)


async def test_a_repeated_start_does_not_end_a_backoff(shop):
    await shop.settle(fail)
    await start(shop.store, shop.id)
    assert (await shop.listed()).due > shop.clock.now()


class Hiding:
    def encode(self, value):
        return json.dumps({"hidden": base64.b64encode(json.dumps(value).encode()).decode()})

    def decode(self, encoded):
        return json.loads(base64.b64decode(json.loads(encoded)["hidden"]))


async def test_a_codec_that_hides_values_hides_reasons(shop_with, caplog):
    shop = shop_with(codec=Hiding())
    assert "secret" in (await shop.settle(fail, retry=Retry(attempts=1))).reason
    without_codec = MemoryDurable(memory=shop.store.memory)
    assert "secret" not in repr(await without_codec.failure(shop.id)) + caplog.text


async def test_a_codec_that_hides_values_hides_the_errors_of_attempts(shop_with, caplog):
    async def order(run):
        await run.step("call", fail, None, returns=object, retry=Retry())

    await shop_with(codec=Hiding()).settle(order)
    assert "attempt 1 of step 'call'" in caplog.text
    assert "secret" not in caplog.text


async def test_a_worker_without_the_codec_does_not_misread_the_input(shop_with):
    shop = shop_with(codec=Hiding())
    await start(shop.store, "greet/1", "Ada")
    await Worker(MemoryDurable(memory=shop.store.memory)).settle([greet])
    shop.clock.advance(DAY)
    await Worker(shop.store).settle([greet])
    assert await result(shop.store, "greet/1") == Finished("hello Ada")


class Slow:
    """A workflow whose step runs until it is allowed to end."""

    def __init__(self):
        self.has_begun = asyncio.Event()
        self.may_end = asyncio.Event()

    async def work(self) -> None:
        self.has_begun.set()
        await self.may_end.wait()

    async def order(self, run):
        await run.step("work", self.work)


async def test_a_cancelled_worker_requeues_its_workflows(shop, caplog):
    slow = Slow()
    await start(shop.store, shop.id)
    working = asyncio.create_task(Worker(shop.store).run([slow.order]))
    await slow.has_begun.wait()
    working.cancel()
    await asyncio.wait([working])

    listed = await shop.listed()
    assert (listed.state, listed.attempt) == ("due", 1)
    assert not [line for line in caplog.records if line.levelno >= logging.WARNING]


async def test_a_stop_while_the_store_is_away_is_no_failure(shop, monkeypatch):
    async def refuse(*_arguments):
        raise ConnectionRefusedError

    slow = Slow()
    monkeypatch.setattr(shop.store, "hand_back", refuse)
    await start(shop.store, shop.id)
    worker = Worker(shop.store, retry=Retry(attempts=1), grace=timedelta(0))
    async with worker.running([slow.order]):
        await slow.has_begun.wait()
    assert await result(shop.store, shop.id) is None


def test_the_end_of_the_event_loop_requeues_the_workflows(shop):
    async def main():
        slow = Slow()
        await start(shop.store, shop.id)
        working = asyncio.create_task(Worker(shop.store).run([slow.order]))
        await slow.has_begun.wait()
        return working

    asyncio.run(main())
    assert asyncio.run(shop.listed()).state == "due"


async def test_no_handler_compensates_for_a_thread_that_cannot_start(shop, monkeypatch):
    def refuse(_thread):
        raise RuntimeError("can't start new thread")

    def ship() -> None: ...

    async def order(run):
        try:
            return await run.step("ship", ship)
        except Exception:
            return await shop.step(run, "refund")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        assert await shop.settle(order) is None
    assert await shop.settle(order, after=DAY) == Finished(None)


async def test_a_decorator_may_add_arguments(shop):
    async def order(run, greeting):
        return greeting

    @wraps(order)
    async def with_greeting(run):
        return await order(run, "hello")

    assert await shop.settle(with_greeting) == Finished("hello")


async def test_the_end_of_a_block_waits_for_running_workflows(shop):
    slow = Slow()
    await start(shop.store, shop.id)
    async with Worker(shop.store).running([slow.order]):
        await slow.has_begun.wait()
        asyncio.get_running_loop().call_soon(slow.may_end.set)
    assert await result(shop.store, shop.id) == Finished(None)


async def test_it_runs_no_more_than_its_limit(shop):
    slow = Slow()
    for number in range(3):
        await start(shop.store, f"order/{number}")
    async with Worker(shop.store, limit=2, grace=timedelta(0)).running([slow.order]):
        await slow.has_begun.wait()
        assert (await shop.store.counts())["running"] == 2


async def test_a_cancelled_worker_records_the_result_of_a_thread_before_it_requeues(shop):
    loop, has_begun, may_end = asyncio.get_running_loop(), asyncio.Event(), threading.Event()

    def ship() -> None:
        loop.call_soon_threadsafe(has_begun.set)
        may_end.wait()

    async def order(run):
        await run.step("ship", ship)
        await asyncio.Event().wait()  # the stop must not wait for this

    await start(shop.store, shop.id)
    working = asyncio.create_task(Worker(shop.store).run([order]))
    await has_begun.wait()
    working.cancel()
    await asyncio.wait([working], timeout=0.05)
    state_meanwhile = (await shop.listed()).state
    may_end.set()
    await asyncio.wait([working])

    assert (state_meanwhile, (await shop.listed()).state) == ("running", "due")
    assert list(await shop.records()) == ["input", "ship"]


async def test_each_workflow_has_a_thread(shop):
    everybody = threading.Barrier(50, timeout=PATIENCE.total_seconds())

    def meet() -> None:
        everybody.wait()

    async def order(run):
        await run.step("meet", meet)

    for number in range(50):
        await start(shop.store, f"order/{number}")
    await Worker(shop.store).settle([order])
    assert (await shop.store.counts())["finished"] == 50


LEASE = timedelta(seconds=0.06)


async def hang_while_time_passes(shop, monkeypatch, renew, order, attempts=1):
    """Runs a step that never ends. Each heartbeat takes a third of a lease on the store's clock."""

    async def renew_later(turn):
        shop.clock.advance(LEASE / 3)
        return await renew(turn)

    monkeypatch.setattr(shop.store, "renew", renew_later)
    began = shop.clock.now()
    ended = await shop.settle(order, budget=3 * LEASE, retry=Retry(attempts=attempts))
    return ended, shop.clock.now() - began


async def test_a_step_that_hangs_fails_after_its_budget(shop_with, monkeypatch):
    shop = shop_with(lease=LEASE)
    failed, took = await hang_while_time_passes(shop, monkeypatch, shop.store.renew, Slow().order)
    assert "longer than the worker's `budget`" in failed.reason
    assert took > 3 * LEASE


async def test_no_retry_overtakes_a_thread_that_outlasts_its_budget(shop_with, monkeypatch):
    shop, may_end = shop_with(lease=LEASE), threading.Event()

    def hang() -> None:
        may_end.wait()

    async def order(run):
        await run.step("hang", hang)

    try:
        failed, _ = await hang_while_time_passes(shop, monkeypatch, shop.store.renew, order, 5)
    finally:
        may_end.set()
    assert "still runs" in failed.reason


def test_the_event_loop_ends_after_a_step_has_hung(shop_with, monkeypatch):
    shop, may_end, threads = shop_with(lease=LEASE), threading.Event(), []

    def hang() -> None:
        threads.append(threading.current_thread())
        may_end.wait(PATIENCE.total_seconds())

    async def order(run):
        await run.step("hang", hang)

    asyncio.run(hang_while_time_passes(shop, monkeypatch, shop.store.renew, order))
    is_still_running = threads[0].is_alive()
    may_end.set()
    threads[0].join()
    assert is_still_running


def test_the_end_of_the_event_loop_waits_for_a_thread_within_its_budget(shop):
    has_begun, ended = threading.Event(), []

    def ship() -> None:
        has_begun.set()
        time.sleep(0.05)
        ended.append("ship")

    async def order(run):
        await run.step("ship", ship)

    async def main():
        await start(shop.store, shop.id)
        working = asyncio.create_task(Worker(shop.store).run([order]))
        await asyncio.to_thread(has_begun.wait)
        return working

    asyncio.run(main())
    assert (ended, list(asyncio.run(shop.records()))) == (["ship"], ["input", "ship"])


async def test_a_thread_that_a_step_starts_is_no_daemon(shop):
    def is_daemon() -> bool:
        return threading.Thread().daemon

    async def order(run):
        return await run.step("look", is_daemon)

    assert await shop.settle(order) == Finished(False)


async def test_an_outage_of_the_store_is_no_failure(shop_with, monkeypatch):
    async def refuse(_turn):
        raise ConnectionRefusedError

    shop = shop_with(lease=LEASE)
    ended, _ = await hang_while_time_passes(shop, monkeypatch, refuse, Slow().order)
    assert (ended, (await shop.listed()).attempt) == (None, 1)
