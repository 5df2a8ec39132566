"""Plain steps and jobs that wait for a real thread, on each store."""

import asyncio
import threading
from datetime import timedelta

import pytest

import durable_core
from durable_core import Finished
from durable_core.contract import Slot
from durable_flow import Limit
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, result, start

pytestmark = pytest.mark.slow

THREADS = 4
WAIT = timedelta(seconds=60)
RATE = Limit("mail", per_second=1)
TAKEN = "mail, a second"


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/store.db"
    if request.param == "postgres":
        return request.getfixturevalue("postgres_database")
    return request.getfixturevalue("own_redis").url


def as_step(send):
    async def mail(run: Run) -> None:
        await run.step("send", send, limit=RATE)

    return mail


def as_job(send):
    limits = RATE, Limit("api", at_once=9)
    return BlockingClient("memory://").job(send, name="mail", limit=limits).workflow


async def until(condition):
    while not await condition():  # noqa: ASYNC110
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("declare", [as_step, as_job])
async def test_an_attempt_whose_slot_has_gone_to_another_waits_again(url, declare):
    """RUN-STEP-RATE-LATE"""
    exporting, may_end, sent = threading.Barrier(THREADS + 1), threading.Event(), []

    def export_table(_: int) -> None:
        exporting.wait(WAIT.seconds)
        may_end.wait(WAIT.seconds)

    async def export(run: Run) -> None:
        await run.each("table", export_table, range(THREADS))

    def send() -> None:
        sent.append("mail")

    async def take_the_slot() -> bool:
        return await store.checkpointer.enter(other, TAKEN, "1", most=1, keep=WAIT) is None

    async def has_waiter() -> bool:
        assert not sent
        return any(one.waiting for one in await store.limits())

    code = {"export": export, "mail": declare(send)}
    async with durable_core.open(url) as store, Worker(store, limit=THREADS).running(code):
        other = await store.checkpointer.claim("other", WAIT, WAIT)
        await start(store, "export/1")
        await asyncio.to_thread(exporting.wait, WAIT.seconds)
        await start(store, "mail/1")
        async with asyncio.timeout(WAIT.seconds):
            await until(lambda: store.kept(TAKEN))
            await until(take_the_slot)
            may_end.set()
            await until(has_waiter)
        await store.drop(TAKEN, *await store.kept(TAKEN))
        await store.vacate(other, [Slot(TAKEN, "1", 1)], WAIT)
        assert await result(store, "mail/1", wait=WAIT) == Finished(None)
    assert sent == ["mail"]
