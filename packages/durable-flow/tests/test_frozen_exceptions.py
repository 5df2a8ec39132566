"""An exception that refuses assignments reaches the application as it was raised."""

import asyncio
import json
import traceback
from contextlib import contextmanager
from dataclasses import FrozenInstanceError, dataclass
from datetime import timedelta

import pytest

from durable_conformance.testing import ManualClock, MemoryDurable, skip_time
from durable_flow import (
    BlockingClient,
    Finished,
    Inbox,
    Limit,
    Retry,
    Saga,
    Worker,
    current_job,
    eager,
)
from durable_flow.runtime import send, start
from durable_flow.runtime.execution import step_context

client = BlockingClient("no-such-store://")


@dataclass(frozen=True)
class Declined(Exception):
    code: str


class Immutable(Exception):
    def __setattr__(self, name, value):
        raise TypeError(name)


def decline() -> None:
    raise Declined("no funds")


async def decline_async() -> None:
    decline()


@client.job(retry=Retry(on=Declined))
def charge() -> None:
    if current_job().attempt == 1:
        decline()


@client.job(retry=Retry(on=Declined))
async def charge_async() -> None:
    if current_job().attempt == 1:
        decline()


declining = client.job(decline)
declining_async = client.job(decline_async)


@pytest.mark.parametrize(
    "error", [Declined("no funds"), Immutable(), StopIteration(), RuntimeError()], ids=repr
)
def test_a_called_job_raises_it(error):
    @BlockingClient("no-such-store://").job(name="fail")
    def fail() -> None:
        raise error

    with pytest.raises(type(error)) as raised:
        fail()
    assert raised.value is error
    assert error.__context__ is None
    assert "contextlib" not in "".join(traceback.format_tb(error.__traceback__))


async def test_a_called_async_job_raises_it():
    with pytest.raises(Declined):
        await declining_async()


@pytest.mark.parametrize("job", [charge, charge_async])
async def test_an_enqueued_job_is_retried_on_it(job):
    store = MemoryDurable(clock=ManualClock())
    await job.workflow.start(store, 1, {})
    assert await skip_time(store, [job], until=job.workflow.id(1)) == Finished(None)


@pytest.mark.parametrize("job", [charge, charge_async])
@eager()
def test_an_eager_job_is_retried_on_it(job):
    assert job.delay().result() == Finished(None)


def test_the_first_of_two_eager_failures_leaves_the_block():
    @client.job(name="both")
    def both() -> None:
        declining.delay()
        declining_async.delay()

    with pytest.raises(Declined, match="failed too"), eager():
        both.delay()


async def failure_of(body):
    store = MemoryDurable()
    await start(store, "w")
    for message in "ab":
        await send(store, "w", message)
    await Worker(store).settle(body)
    return await store.failure("w")


async def in_step(run):
    await run.step("charge", decline)


async def in_job(run):
    await run.step("charge", declining)


async def in_saga(run):
    async with Saga(run):
        decline()


async def in_hold(run):
    async with run.hold("slot", Limit("bank", at_once=1)):
        await in_step(run)


async def in_inbox(run):
    await Inbox(run, "in", str, lambda _: decline()).read()


async def under_timeout(run):
    await run.step("charge", decline_async, timeout=timedelta(hours=1))


@pytest.mark.parametrize("body", [in_step, in_job, in_saga, in_hold, in_inbox, under_timeout])
async def test_a_workflow_fails_with_it_and_its_traceback(body):
    failure = await failure_of(body)
    assert "Declined" in failure.reason
    assert "in decline" in failure.trace


async def test_each_step_context_sees_it():
    seen = []

    @contextmanager
    def watching():
        try:
            yield
        except Exception as error:
            seen.append(error)
            raise

    with step_context(watching), step_context(lambda: watching()):
        assert "Declined" in (await failure_of(in_step)).reason
    assert seen == [Declined("no funds")] * 2


async def test_a_step_context_may_raise_it_in_place_of_another():
    @contextmanager
    def translating():
        try:
            yield
        except ValueError:
            decline()

    with step_context(translating):
        failure = await failure_of(lambda run: run.step("parse", json.loads, "x", returns=int))
    assert "Declined" in failure.reason
    assert "FrozenInstanceError" not in failure.trace


async def test_twin_an_assignment_of_the_application_still_fails():
    @contextmanager
    def assigning():
        try:
            yield
        except Declined as error:
            error.code = "other"

    with step_context(assigning):
        assert FrozenInstanceError.__name__ in (await failure_of(in_step)).reason


async def test_an_observer_that_raises_it_breaks_no_pass():
    store = MemoryDurable()
    await start(store, "w")
    await Worker(store, observer=lambda _: decline()).settle(lambda _: asyncio.sleep(0))
    assert await store.result("w") == Finished(None)


def test_a_blocking_start_raises_that_of_carry(tmp_path):
    with BlockingClient(tmp_path / "db", carry=decline) as blocking, pytest.raises(Declined):
        blocking.start("w")
