"""Workflows continue in the copy. `compatibility/test_copied.py` has more of them."""

import asyncio
import logging
import sqlite3
from contextlib import closing
from datetime import UTC, datetime

import pytest

import durable_core
import durable_flow.runtime
from conformance.scenarios.copying.support import (
    HOUR,
    MINUTE,
    NOW,
    answers_of,
    as_copied,
    copy,
    fill,
    from_each_store,
    from_redis,
    sql,
)
from durable_core import Finished, GiveUp, JsonCodec, Retry
from durable_core.contract import Slot
from durable_flow import workflow
from durable_flow.logs import log_once
from durable_flow.runtime import Again, Run, Worker
from durable_redis._server import Server
from durable_sqlite._open import path_of

pytestmark = pytest.mark.slow


async def until(store, workflow_id, *states):
    while (await durable_flow.runtime.status(store, workflow_id)).state not in states:  # noqa: ASYNC110
        await asyncio.sleep(0.01)


class ReversingCodec:
    def encode(self, value):
        return "\\\t\n" + JsonCodec().encode(value)[::-1]

    def decode(self, encoded):
        return JsonCodec().decode(encoded[:2:-1])


@workflow
async def account(run: Run, total: int) -> Again[int] | int:
    for request in await run.receive('"\\ä\N{SNOWMAN}', int, after=None):
        if request.value == 0:
            return total
        total += request.value
    return Again(total)


@from_each_store
async def test_a_loop_with_a_codec_counts_no_message_twice(old, new):
    async with durable_core.open(old, codec=ReversingCodec()) as store:
        await account.start(store, 1, 0)
        await account.send(store, 1, 30, once="read")
        async with Worker(store).running([account]):
            await until(store, "account/1", "waiting")
        await account.send(store, 1, 20, once="unread")
    await copy(old, new)
    async with durable_core.open(new, codec=ReversingCodec()) as store:
        for once, amount in {"read": 30, "unread": 20, "new": 50, "end": 0}.items():
            await account.send(store, 1, amount, once=once)
        async with Worker(store).running([account]):
            assert await account.result(store, 1, wait=MINUTE) == Finished(100)


@from_each_store
async def test_a_backlog_keeps_its_queue_its_order_and_its_priorities(old, new):
    async with durable_core.open(old) as store:
        for name in "c", "a", "b":
            await durable_flow.runtime.start(store, name, queue="gpu")
        await durable_flow.runtime.start(store, "urgent", queue="gpu", ahead=HOUR)
        await durable_flow.runtime.start(
            store, "delayed", queue="gpu", ahead=999 * HOUR, delay=HOUR
        )
    await copy(old, new)
    async with durable_core.open(new) as store, durable_core.open(new, queue="gpu") as gpu:

        async def take():
            (turn,) = await gpu.begin(NOW, HOUR)
            return turn.holder.workflow

        assert await take() == "urgent"
        await store.deliver("delayed", "wake up")
        assert [await take() for _ in range(4)] == ["delayed", "c", "a", "b"]


@from_each_store
async def test_the_last_possible_time_is_copied(old, new):
    async with durable_core.open(old) as store:
        await durable_flow.runtime.start(store, "never", ahead=HOUR)
        delivery = await store.scheduler.next_delivery(NOW)
        await store.scheduler.wake_at(delivery, datetime.max.replace(tzinfo=UTC))
    await copy(old, new)
    async with durable_core.open(new) as store:
        assert (await durable_flow.runtime.status(store, "never")).due.year == 9999


@from_each_store
async def test_a_stream_keeps_its_entries_when_it_grows(old, new, request):
    await fill(old)
    async with durable_core.open(old) as store:
        holder = await store.checkpointer.claim("order/1", HOUR, HOUR)
        for number in range(3):
            last = await store.checkpointer.publish(holder, "step", [number])
            await asyncio.sleep(0.02)  # on Redis, a gap of 20,000 numbers
        await store.checkpointer.release(holder)
        expected = as_copied(await answers_of(store), request.node.callspec.params["old"])
    await copy(old, new)
    async with durable_core.open(new) as store:
        assert await answers_of(store) == expected
        holder = await store.checkpointer.claim("order/1", HOUR, HOUR)
        assert await store.checkpointer.publish(holder, "step", list(range(3, 503))) >= last + 500
        entries = await store.checkpointer.published("order/1")
    assert [entry.value for entry in entries] == list(range(503))


async def test_a_slot_that_a_step_took_anew_after_a_burst_is_copied_once(old, new):
    slots = [Slot("rate", "step", 5_000, HOUR)]
    await fill(old)
    async with durable_core.open(old) as store:
        holder = await store.checkpointer.claim("order/1", HOUR, HOUR)
        await store.acquire(holder, slots, HOUR)
        with closing(sqlite3.connect(path_of(old))) as connection, connection:
            connection.execute("UPDATE workflow_place SET until = 2")
            burst = "INSERT INTO workflow_place VALUES ('rate', 1, 'other', 1, ?)"
            connection.executemany(burst, [(str(step),) for step in range(3_000)])
        await store.acquire(holder, slots, HOUR)
        await store.checkpointer.release(holder)
    await copy(old, new)
    async with durable_core.open(new) as store:
        assert len(await store.kept("rate")) == 1


@from_redis
async def test_more_than_a_page_is_copied_once_although_scan_repeats_keys(old, new, monkeypatch):
    scan_page = Server.scan_page

    async def repeating(*arguments):
        cursor, page = await scan_page(*arguments)
        return cursor, page * 2

    monkeypatch.setattr(Server, "scan_page", repeating)
    async with durable_core.open(old) as store:
        await durable_flow.runtime.start_many(store, {f"order/{n}": n for n in range(1_001)})
    await copy(old, new)
    assert sql(new, "SELECT count(*) FROM workflow_queue") == [(1_001,)]


@workflow
async def deploy(run: Run, version: str) -> str:
    return version


@from_each_store
async def test_the_numbers_of_start_next_go_on_although_all_runs_were_purged(old, new):
    async with durable_core.open(old) as store, Worker(store).running([deploy]):
        for version in "ab":
            started = await deploy.start_next(store, "shop", version)
            await deploy.result(store, started.key, wait=MINUTE)
        assert await store.sweep(await store.scheduler.now() + HOUR) == 2
    await copy(old, new)
    async with durable_core.open(new) as store:
        assert not await store.workflows()
        assert not any((await store.counts()).values())
        assert (await deploy.start_next(store, "shop", "c")).key == "shop#3"


async def test_a_parent_that_has_started_a_child_gets_its_result(old, new):
    """The parent's claim has the stamp of that start."""
    began = asyncio.Event()

    async def order(run):
        return await run.child("ship", "shipment/1", returns=str)

    async def shipment(run):
        began.set()
        return await run.awaiting("carrier", str)

    async with durable_core.open(old) as store, Worker(store).running([order, shipment]):
        await durable_flow.runtime.start(store, "order/1")
        await began.wait()
    await copy(old, new)
    async with durable_core.open(new) as store:
        await durable_flow.runtime.signal(store, "shipment/1", "carrier", "by sea")
        await Worker(store).settle([order, shipment])
        assert await durable_flow.runtime.result(store, "order/1") == Finished("by sea")


async def test_a_lost_attempt_still_counts(old, new):
    began = asyncio.Event()

    async def send() -> None:
        if not began.is_set():
            began.set()
            await asyncio.Future()

    async def payout(run):
        await run.step("send", send, retry=Retry(attempts=1, count_lost=True))

    async with durable_core.open(old) as store, Worker(store, grace=NOW).running(payout):
        await durable_flow.runtime.start(store, "payout/1")
        await began.wait()
    await copy(old, new)
    async with durable_core.open(new) as store, Worker(store).running(payout):
        assert (
            "AttemptLost"
            in (await durable_flow.runtime.result(store, "payout/1", wait=MINUTE)).reason
        )


@from_each_store
async def test_a_logged_line_is_not_repeated_and_a_failure_keeps_its_details(old, new, caplog):
    log = logging.Logger("trials")
    log.addHandler(caplog.handler)
    log.addFilter(log_once)

    async def trial(run):
        log.warning("%s begins", run.workflow)
        missing = await run.awaiting("missing", int)
        raise GiveUp("no stock", details={"missing": missing})

    async with durable_core.open(old) as store, Worker(store).running(trial):
        for one in "trial/1", "trial/2":
            await durable_flow.runtime.start(store, one)
            await until(store, one, "waiting")
        await durable_flow.runtime.signal(store, "trial/1", "missing", 1)
        await until(store, "trial/1", "failed")
    await copy(old, new)
    async with durable_core.open(new) as store, Worker(store).running(trial):
        await durable_flow.runtime.signal(store, "trial/2", "missing", 2)
        for number in 1, 2:
            failed = await durable_flow.runtime.result(store, f"trial/{number}", wait=MINUTE)
            assert failed.details_as(dict[str, int]) == {"missing": number}
    lines = [one.getMessage() for one in caplog.records if one.name == "trials"]
    assert lines == ["trial/1 begins", "trial/2 begins"]
