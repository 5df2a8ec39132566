"""Plain workflows with `cached=True`, on a worker that caches all it may."""

import asyncio
import threading
from contextlib import contextmanager
from datetime import timedelta

import pytest
from parking_bench import Bench, add

from durable_core import Cancelled, Failed, Finished, Retry
from durable_core.errors import Misconfigured
from durable_flow.inbox import BlockingInbox
from durable_flow.runtime import Again

LOCK = threading.Lock()


def echo(number: int) -> int:
    return number


@contextmanager
def locked():
    with LOCK:
        yield


def in_except_exception(run):
    try:
        return add(run)
    except Exception:
        return 0


def over_list_of_generator(run):
    def names():
        with LOCK:
            yield from "ab"

    return sum(run.awaiting(name, int) for name in list(names()))


def after_with(run):
    with LOCK:
        run.step("echo", echo, 1)
    return add(run)


def in_parallel(run):
    async def both(run):
        return sum(await asyncio.gather(run.awaiting("a", int), run.awaiting("b", int)))

    return run.call(both)


def in_with(run):
    with LOCK:
        return add(run)


def in_finally(run):
    LOCK.acquire()
    try:
        return add(run)
    finally:
        LOCK.release()


@locked()
def in_decorator(run):
    return add(run)


def in_async_part(run):
    async def part(run):
        with LOCK:
            return await run.awaiting("a", int) + await run.awaiting("b", int)

    return run.call(part)


def around_another_workflow(run):
    with LOCK:
        return run.call(Bench(add).plain)


async def calls_of(function, cached=True):
    async with Bench(function, cached).running() as bench:
        for action in ["start"], ["signal", "a", 1], ["signal", "b", 2]:
            await bench.do(*action)
            assert not LOCK.locked()
        assert await bench.result() == Finished(3)
    return len(bench.threads)


@pytest.mark.parametrize(
    "function", [add, in_except_exception, over_list_of_generator, after_with, in_parallel]
)
async def test_a_wakeup_needs_no_replay(function):
    """RUN-BLOCKING-CACHED"""
    assert await calls_of(function) == 1


@pytest.mark.parametrize(
    "function", [in_with, in_finally, in_decorator, in_async_part, around_another_workflow]
)
async def test_twin_a_wait_releases_a_lock(function):
    """RUN-BLOCKING-CACHED"""
    assert await calls_of(function) == 3


async def test_twin_a_collected_failure_that_waits_is_logged(caplog):
    """RUN-BLOCKING-CACHED"""

    async def request() -> None:
        raise LookupError("no such reviewer")

    async def approval(run):
        branches = run.step("request", request, failures=(LookupError,)), run.awaiting("a", int)
        for outcome in await asyncio.gather(*branches, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    async with Bench(lambda run: run.call(approval)).running() as bench:
        await bench.do("start")
        assert "'request' has failed, and the workflow first waits for 'a'" in caplog.text
        await bench.do("signal", "a", 1)
        assert isinstance(await bench.plain.result(bench.store, 1), Failed)


async def test_parked_threads_are_bounded_and_end_with_the_worker():
    """RUN-BLOCKING-CACHED"""
    async with Bench(add).running() as bench:
        for key in range(33):
            await bench.do("start", key=key)
        for key in 0, 32:  # the end of the first makes room for the last
            await bench.do("signal", "a", 1, key=key)
            await bench.do("signal", "b", 2, key=key)
    assert [thread.name for thread in bench.threads[33:]] == ["durable workflow plain/32"]
    for thread in bench.threads:
        thread.join(60)
        assert not thread.is_alive()


async def test_a_cancelled_workflow_compensates_once():
    refunds = []

    def refund() -> None:
        refunds.append(1)

    def order(run):
        try:
            return add(run)
        except Cancelled:
            run.step("refund", refund)
            raise

    async with Bench(order).running() as bench:
        await bench.do("start")
        await bench.do("signal", "a", 1)
        await bench.do("cancel")
        assert (await bench.result()).cancelled
    assert refunds == [1]


async def test_an_inbox_and_a_retry_need_no_replay():
    errors = [ConnectionError()]

    def publish(bid: int) -> int:
        if errors:
            raise errors.pop()
        return bid

    def auction(run):
        bids = []
        BlockingInbox(run, "bids", int, bids.append).until(lambda: len(bids) == 2)
        retry = Retry(attempts=2, first=timedelta(seconds=0.05))
        return run.step("publish", publish, max(bid.value for bid in bids), retry=retry)

    async with Bench(auction).running() as bench:
        for action in ["start"], ["send", 7], ["send", 5]:
            await bench.do(*action)
        assert await bench.result() == Finished(7)
    assert len(bench.threads) == 1


async def test_again_begins_in_a_new_thread():
    async with Bench(lambda run: run.awaiting("a", int) or Again(None)).running() as bench:
        for action in ["start"], ["signal", "a", 0], ["signal", "a", 1]:
            await bench.do(*action)
        assert await bench.result() == Finished(1)
    assert len(bench.threads) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "cached", "advice"),
    [(add, False, "@workflow(cached=True)"), (in_with, True, "in_with"), (add, True, None)],
)
async def test_the_log_says_once_why_a_long_workflow_is_replayed(function, cached, advice, caplog):
    def long(run):
        for number in range(500):
            run.now(f"time {number}")
        return function(run)

    for _ in range(2):
        await calls_of(long, cached)
    if advice is None:
        assert not caplog.messages
    else:
        (line,) = caplog.messages
        assert advice in line
        assert "`Again`" in line


@pytest.mark.parametrize("value", ["no", 300])
def test_the_option_is_a_bool(value):
    with pytest.raises(Misconfigured, match="cached= of workflow plain has to be True or False"):
        Bench(add, value)
