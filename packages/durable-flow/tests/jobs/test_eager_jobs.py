"""Eager mode. What it shares with a worker is tested with the fixture `either`."""

import asyncio
import contextvars
import sys
import threading
from datetime import timedelta

import pytest

from durable_core import Finished, GiveUp, Retry
from durable_core.errors import Misconfigured
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import eager

client = BlockingClient("no-such-store://")


@pytest.fixture(autouse=True)
def eager_jobs():
    with eager():
        yield


@client.job
def thread() -> int:
    return threading.get_ident()


@client.job
async def loop() -> int:
    return id(asyncio.get_running_loop())


def test_it_runs_at_once_in_the_thread_of_the_test():
    handle = thread.options(delay=timedelta(days=1)).delay()
    assert handle.result() == Finished(threading.get_ident())
    assert (handle.status().state, handle.cancel()) == ("finished", False)


async def test_an_async_job_runs_in_the_loop_of_an_async_test():
    assert (await loop.adelay()).result() == Finished(id(asyncio.get_running_loop()))


@pytest.mark.parametrize(
    ("retry", "error", "attempts"),
    [(None, OSError(), 1), (Retry(attempts=3), OSError(), 3), (Retry(), GiveUp("no"), 1)],
)
def test_the_exception_of_the_last_attempt_reaches_the_test(retry, error, attempts):
    calls = []

    @client.job(name="fails", retry=retry)
    def fails():
        calls.append(1)
        raise error

    with pytest.raises(type(error)):
        fails.options(key=1).delay()
    assert (len(calls), fails.handle(1).status().state) == (attempts, "failed")


def test_a_job_cannot_catch_the_exception_of_one_that_it_enqueues():
    @client.job(name="inner")
    def inner():
        raise KeyError

    @client.job(name="outer")
    def outer():
        try:
            inner.delay()
        except KeyError:
            pytest.fail("it has run inside the other job")

    with pytest.raises(KeyError):
        outer.delay()


def test_a_job_that_always_enqueues_itself_is_stopped():
    @client.job(name="poll")
    def poll():
        poll.options(delay=timedelta(minutes=1)).delay()

    with pytest.raises(Misconfigured, match="eager mode ignores delays"):
        poll.delay()


def test_each_block_has_keys_of_its_own():
    calls = []
    job = client.job(calls.append, name="note")
    for value in "ab":
        with eager():
            job.options(key=1).delay(value)
    assert calls == ["a", "b"]


def test_a_task_that_a_job_has_left_behind_can_enqueue():
    contexts = []
    client.job(lambda: contexts.append(contextvars.copy_context()), name="leaves").delay()
    assert contexts[0].run(thread.delay).status().state == "finished"


@client.job(name="leaf")
def leaf(number: int) -> int:
    if number < 0:
        raise ValueError(number)
    return number


@client.job(name="fan_out")
def fan_out(numbers: list[int], fail: bool = False):
    for number in numbers:
        leaf.options(key=number).delay(number)
    if fail:
        raise KeyError


def test_the_block_lists_its_jobs_in_order_and_a_key_once():
    with eager() as jobs:
        assert jobs == []
        first = fan_out.options(key="a").delay([2, 1, 2])
        leaf(3)
        with eager() as inner:
            leaf.delay(4)
    assert [job.id for job in jobs] == ["fan_out/a", "leaf/2", "leaf/1"]
    assert jobs[0] is first
    assert [job.result() for job in (*jobs[1:], *inner)] == [Finished(n) for n in (2, 1, 4)]


def test_the_jobs_behind_a_failed_one_run_and_the_first_exception_is_raised():
    with eager() as jobs, pytest.raises(ValueError, match=r"^-1\nleaf/-2 failed too: ValueError"):
        fan_out.delay([-1, -2, 3])
    assert [job.status().state for job in jobs] == ["finished", "failed", "failed", "finished"]


def test_what_a_job_has_enqueued_before_it_failed_runs():
    with pytest.raises(KeyError):
        fan_out.delay([1], fail=True)
    assert leaf.handle(1).result() == Finished(1)


class Stubborn(Retry):
    def again_in(self, failures, error=None):
        return self.first


@pytest.mark.parametrize(
    ("retry", "attempts"),
    [
        (Retry.forever(), 1_000),
        (Retry(attempts=sys.maxsize), 1_000),
        (Stubborn(), 1_000),
        (Retry(attempts=1_440), 1_440),
    ],
)
def test_only_endless_retries_are_cut_short(retry, attempts, caplog):
    calls = []

    @BlockingClient("no-such-store://").job(name="collect", retry=retry)
    def collect() -> None:
        calls.append(None)
        if len(calls) < 2_000:
            raise KeyError("cents")

    with pytest.raises(KeyError):
        collect.delay()
    assert len(calls) == attempts
    assert ("endless retries" in caplog.text) == (attempts == 1_000)
