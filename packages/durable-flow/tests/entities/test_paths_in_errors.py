"""The path in an error begins at the value that the caller has given."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime

import pytest
from entity_bench import START, Bench
from pydantic import BaseModel

import durable_flow
import durable_flow.runtime
from durable_core import Retry
from durable_core.errors import NotEncodable
from durable_flow import BlockingClient, current_request, entity, workflow
from durable_flow.runtime import Run


@dataclass
class Open:
    closes: datetime | None = None
    cents: int = 0

    def __post_init__(self):
        self.cents *= 100


@pytest.fixture(
    params=[
        (lambda: Open(START.replace(tzinfo=None)), "the value['closes'] is a datetime"),
        (lambda: Open(cents=1), "Open.cents would come back"),
    ],
    ids=["for the codec", "for its class"],
)
def wrong(request):
    """A value that cannot be stored, and how the reason has to begin."""
    make, reason = request.param
    return make(), f"cannot be stored: {reason}"


@entity
async def auction(run: Run, message: Open | int) -> None: ...


@workflow
async def sale(run: Run, message: Open) -> None:
    await run.receive("bid")


SENDERS = {
    "send": lambda store, value: auction.send(store, 1, value, once="e"),
    "ask": lambda store, value: auction.ask(store, 1, value, once="e"),
    "send to a workflow": lambda store, value: durable_flow.runtime.send(store, "sale/1", value),
    "ask a workflow": lambda store, value: durable_flow.runtime.ask(store, "sale/1", value),
    "send and start": lambda store, value: sale.send(store, 2, value, start=Open()),
    "start by a message": lambda store, value: sale.send(store, 2, 5, start=value),
    "signal": lambda store, value: durable_flow.runtime.signal(store, "sale/1", "approved", value),
}


@pytest.mark.parametrize("send", SENDERS.values(), ids=SENDERS)
async def test_a_sender_is_told_the_path_in_its_own_value(send, wrong):
    """RUN-ENTITY-MESSAGE"""
    value, reason = wrong
    bench = Bench()
    await sale.start(bench.store, 1, Open())
    with pytest.raises(NotEncodable) as raised:
        await send(bench.store, value)
    assert reason in str(raised.value)


@pytest.mark.parametrize("call", ["send", "ask"])
def test_so_is_a_blocking_client(call, wrong, tmp_path):
    value, reason = wrong
    with BlockingClient(f"sqlite:///{tmp_path}/shop.db") as client:
        with pytest.raises(NotEncodable) as raised:
            getattr(client, call)(auction, 1, value, once="e")
    assert reason in str(raised.value)


async def test_so_is_a_sender_in_a_transaction(wrong, tmp_path):
    value, reason = wrong
    async with durable_flow.open(f"sqlite:///{tmp_path}/shop.db") as store:
        with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
            connection.execute("BEGIN IMMEDIATE")
            with pytest.raises(NotEncodable) as raised:
                await auction.send(store.joined(connection), 1, value, once="e")
    assert reason in str(raised.value)


async def test_so_is_a_workflow_that_asks(wrong):
    value, reason = wrong

    @workflow
    async def order(run: Run, _input: None) -> None:
        await run.ask("open", auction, 1, value)

    bench = Bench(order)
    await order.start(bench.store, 1)
    await bench.work()
    assert reason in await bench.failure()


@BlockingClient("memory://").job(name="announce", retry=Retry())
async def announce(opened: Open) -> None: ...


@pytest.mark.parametrize("place", ["entity", "workflow", "job", "timer", "state", "reply"])
async def test_so_is_a_request(place, wrong):
    value, reason = wrong
    targets = {"entity": (auction, 1), "workflow": (sale,), "job": (announce,)}

    @entity(timers=lambda _: [(START, value)] if place == "timer" else [])
    async def house(run: Run, message: Open | int, state: Open) -> Open | None:
        if place in targets:
            current_request(run).then(*targets[place], value)
        if place == "state":
            vars(state).update(vars(value))
        return value if place == "reply" else None

    bench = Bench(house)
    await house.send(bench.store, 1, 0, once="e")
    await bench.work()
    if place == "job":
        reason = reason.replace("the value[", "the value['opened'][")
        reason = reason.replace("Open.", "the value['opened'].")
    assert reason in await bench.failure()


async def test_a_model_that_pydantic_cannot_write_is_refused_like_any_other_value():
    class Note(BaseModel):
        attached: object

    @entity
    async def notes(run: Run, note: Note) -> None: ...

    with pytest.raises(NotEncodable, match=r"notes/1.*unknown type"):
        await notes.send(Bench().store, 1, Note(attached=object()), once="e")
