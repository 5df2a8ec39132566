"""`Failed.saga` in memory, on SQLite, Redis and a split store, and through each client."""

import asyncio
import base64
import pickle

import pytest

import durable_core
from conformance.scenarios.rotation import in_memory_and_on
from durable_conformance.memory import MemoryDurable
from durable_core import GiveUp, JsonCodec, NotParsed
from durable_flow import Saga, workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker, result
from durable_flow.waiting import result_of
from durable_split import SplitDurable


async def nothing() -> None:
    pass


@workflow
async def order(run: Run, cause: str) -> None:
    await run.awaiting("go", bool)
    try:
        async with Saga(run) as saga:
            saga.undo("refund", nothing)
            await run.step("charge", nothing)
            if cause == "refusal":
                raise GiveUp("sold out", details=51)
            if "bug" in cause:
                raise KeyError("address")
            await run.awaiting("never", bool)
    except KeyError:
        if cause != "caught bug":
            raise
    await run.awaiting("never", bool)


@workflow
async def waiter(run: Run) -> str | None:
    return (await result_of(run, "end", order, 1)).saga


async def settle(store):
    await Worker(store, retry=durable_core.Retry(attempts=1)).settle([order, waiter])


async def run_order(store, cause):
    await order.start(store, 1, cause)
    await waiter.start(store, "early")
    await settle(store)
    await order.signal(store, 1, "go", True)
    await settle(store)
    if await result(store, order.id(1)) is None:
        await order.cancel(store, 1)
        await settle(store)


async def check_each_reader(store, cause, ending):
    """One waiter is notified, and the other looks by itself."""
    await run_order(store, cause)
    await waiter.start(store, "late")
    await settle(store)
    ended = await order.result(store, 1)
    assert (ended.saga, ended.details_as(int)) == (ending, 51 if cause == "refusal" else None)
    assert (await result(store, order.id(1))).saga == ending
    assert pickle.loads(pickle.dumps(ended)).saga == ending
    assert [(await waiter.result(store, one)).value for one in ("early", "late")] == [ending] * 2


each_ending = pytest.mark.parametrize(
    ("cause", "ending"),
    [
        ("refusal", "undone"),
        ("cancel", "undone"),
        ("bug", "abandoned"),
        ("caught bug", "undone"),
    ],
)


@each_ending
@in_memory_and_on("redis")
async def test_each_reader_tells_an_undone_saga_from_an_abandoned_one(durable, cause, ending):
    """RUN-SAGA-RESULT"""
    await check_each_reader(durable, cause, ending)


@each_ending
async def test_so_it_does_on_a_split_store(cause, ending):
    whole = MemoryDurable()
    await check_each_reader(SplitDurable(whole.checkpointer, whole.scheduler), cause, ending)


@each_ending
async def test_so_does_the_blocking_client(tmp_path, cause, ending):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url) as store:
        await run_order(store, cause)

    def read():
        with BlockingClient(url) as client:
            return [client.result(order, 1).saga, client.result("order/1").saga]

    assert await asyncio.to_thread(read) == [ending] * 2


class Scrambled:
    def encode(self, value):
        return base64.b64encode(JsonCodec().encode(value).encode()).decode()

    def decode(self, encoded):
        return JsonCodec().decode(base64.b64decode(encoded).decode())


async def test_a_client_without_the_codec_gets_the_reason_and_no_wrong_ending(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, codec=Scrambled()) as store, durable_core.open(url) as plain:
        await run_order(store, "bug")
        ended = await result(plain, "order/1")
    assert "KeyError" in ended.reason
    with pytest.raises(NotParsed):
        _ = ended.saga
