"""`run.ask`, `keys` and erasures on each store, and at the limits of size."""

import asyncio
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from functools import partial
from uuid import uuid4

import pytest
from asking_bench import Transfers

import durable_core
import durable_flow.runtime
from durable_conformance.servers.fixtures import shared_redis  # noqa: F401
from durable_core import Finished, SizeLimits
from durable_flow import current_request, entity, workflow
from durable_flow.runtime import Run, Worker, workflows

pytestmark = pytest.mark.slow
LONG = timedelta(minutes=2)
NEVER = datetime.max.replace(tzinfo=timezone(timedelta(hours=-5)))


@pytest.fixture(params=["sqlite", "postgres", "redis"])
def open_store(request, tmp_path):
    if request.param == "sqlite":
        return partial(durable_core.open, f"sqlite:///{tmp_path / 'store.db'}")
    if request.param == "postgres":
        return partial(durable_core.open, request.getfixturevalue("postgres_database"))
    address, namespace = request.getfixturevalue("shared_redis"), f"test{uuid4().hex}"
    return partial(durable_core.open, address.url, namespace=namespace)


async def test_two_workers_with_one_slot_each_serve_many_transfers(open_store):
    bank = Transfers()
    async with open_store() as bank.store, open_store() as other:
        for key in range(8):
            await bank.transfer.start(bank.store, key, "closed" if key % 4 == 0 else "bob")
        async with (
            Worker(bank.store, limit=1).running(bank.functions),
            Worker(other, limit=1).running(bank.functions),
        ):
            ends = [await bank.transfer.result(other, key, wait=LONG) for key in range(8)]
            await bank.purse.ask(other, "ada", 0, once="behind the undos", timeout=LONG)
        assert (ends.count(Finished("moved")), ends.count(Finished("Refused"))) == (6, 2)
        assert [await bank.cents_of(key) for key in ("ada", "bob")] == [-80, 280]


async def test_a_reply_is_heard_while_another_branch_runs_a_step(open_store, monkeypatch):
    monkeypatch.setattr("durable_flow.entities._questions._FIRST_LOOK", 10 * LONG)
    bank, paid = Transfers(), asyncio.Event()

    async def pack() -> None:
        await paid.wait()

    async def note_payment() -> None:
        paid.set()

    @workflow
    async def order(run: Run) -> None:
        packing = asyncio.create_task(run.step("pack", pack))
        await run.ask("pay", bank.purse, "ada", -30)
        await run.step("note", note_payment)
        await packing

    async with open_store() as store, Worker(store).running([bank.purse, order]):
        await order.start(store, 1)
        assert await order.result(store, 1, wait=LONG) == Finished(None)


async def test_a_reply_that_is_almost_too_large_reaches_the_workflow(open_store):
    @entity
    async def printer(run: Run, length: int) -> str:
        return "x" * length

    @workflow
    async def order(run: Run, length: int) -> int:
        return len(await run.ask("print", printer, 1, length))

    async with (
        open_store(limits=SizeLimits(value=10_000)) as store,
        Worker(store).running([printer, order]),
    ):
        await order.start(store, 1, 9_900)
        assert await order.result(store, 1, wait=LONG / 4) == Finished(9_900)


async def test_a_message_that_is_too_large_is_refused_before_it_is_sent(open_store):
    @entity
    async def reader(run: Run, text: str) -> None: ...

    @workflow
    async def order(run: Run, length: int) -> None:
        await run.ask("text", reader, 1, "x" * length)

    async with open_store(limits=SizeLimits(value=10_000)) as store:
        for length in 9_000, 20_000:
            await order.start(store, length, length)
        await Worker(store).settle([reader, order])
        assert await order.result(store, 9_000) == Finished(None)
        assert "the limit is 10,000" in (await order.result(store, 20_000)).reason
        assert len(await workflows(store, prefix="reader/1/")) == 1


@dataclass
class Chat:
    lines: list[str] = field(default_factory=list)
    erase_at: datetime | None = None

    def timers(self):
        yield self.erase_at or NEVER, "erase"


@entity(timers=Chat.timers)
async def chat(run: Run, text: str, state: Chat) -> None:
    request = current_request(run)
    state.lines.append(text)
    if text == "erase":
        request.end_entity(erase=True)
    elif text == "forget me":
        state.erase_at = request.arrived_at


@pytest.mark.parametrize(
    ("open_store", "requests"),
    [("sqlite", 3), ("postgres", 3), ("redis", 105)],  # the last is more than a page of the catalog
    indirect=["open_store"],
)
async def test_an_erasure_takes_its_own_key_and_no_other(open_store, requests):
    others = ["7-x", "7/1", "70"]
    async with open_store() as store:
        for key in others:
            await chat.send(store, key, "hello", once=1)
        for once in range(requests):
            await chat.send(store, 7, "secret", once=once)
        await chat.send(store, 7, "forget me", once="last")
        async with Worker(store).running([chat]):
            assert await durable_flow.runtime.result(store, chat.id(7), wait=LONG) is not None
        listed = await workflows(store, limit=1000)
        stored = await asyncio.gather(*(store.checkpointer.load(one.workflow) for one in listed))
        assert "secret" not in str(stored)
        assert sorted(await chat.keys(store)) == others
        assert [(await chat.state(store, key)).lines for key in others] == 3 * [["hello"]]
