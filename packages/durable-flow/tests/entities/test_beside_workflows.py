"""Entities beside workflows, jobs, observers and codecs."""

import pickle
from datetime import timedelta
from fractions import Fraction

import pytest
from hiding_codecs import Hiding, Reversing
from wallets import PATIENCE, Expire, Forward, Pay, wallet

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable, skip_time
from durable_core.errors import Misconfigured
from durable_flow import OnceReused, Refused, current_request, entity, workflow
from durable_flow.runtime import Worker, cancel, delete
from durable_flow.runtime.events import PassBegan, PassEnded
from durable_flow.schedule import schedule
from durable_flow.waiting import result_of

HOUR = timedelta(hours=1)
NO_WORKFLOW = "wallet is an entity, which cannot be a child, have a schedule or be awaited"


@pytest.mark.parametrize(
    "call",
    [
        lambda run: run.child("pay", wallet, 1, Pay(1)),
        lambda run: run.children("pay", wallet, [Pay(1)]),
        lambda run: run.children("pay", wallet, []),
        lambda run: result_of(run, "pay", wallet, 1),
    ],
)
async def test_a_workflow_cannot_take_an_entity_for_a_workflow(call):
    @workflow
    async def order(run) -> None:
        await call(run)

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle([order, wallet])
    assert NO_WORKFLOW in (await order.result(store, 1)).reason
    assert [one.workflow for one in await store.workflows()] == ["order/1"]


async def test_an_entity_cannot_have_a_schedule():
    store = MemoryDurable()
    with pytest.raises(Misconfigured, match=NO_WORKFLOW):
        await schedule(store, wallet, every=HOUR)
    assert not await store.workflows()


async def test_a_schedule_by_name_starts_runs_that_say_what_is_wrong():
    store = MemoryDurable(clock=ManualClock())
    await schedule(store, "wallet", every=HOUR)
    await skip_time(store, [wallet], until=HOUR)
    (failed,) = await store.workflows(state="failed")
    assert "wallet is an entity" in failed.reason


async def test_an_observer_sees_each_pass_of_a_request_begin_and_end():
    store, events = MemoryDurable(), []
    await wallet.send(store, "a", Pay(5), once=1)
    await wallet.send(store, "a", Pay(-9), once=2)
    await Worker(store, observer=events.append).settle([wallet])
    began = [one.workflow for one in events if isinstance(one, PassBegan)]
    ended = [one.workflow for one in events if isinstance(one, PassEnded)]
    assert sorted(began) == sorted(ended)
    assert [one for one in began if one != "wallet/a"] == ["wallet/a/1", "wallet/a/2"]


class Pickling:
    def encode(self, value):
        return pickle.dumps(value).hex()

    def decode(self, encoded):
        return pickle.loads(bytes.fromhex(encoded))


@pytest.mark.parametrize("codec", [Hiding(), Reversing(), Pickling()], ids=lambda one: type(one))
async def test_an_entity_works_under_a_codec(codec, tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, codec=codec) as store, Worker(store).running([wallet]):
        assert await wallet.ask(store, "a", Pay(7654321), once=1) == 7654321
        assert await wallet.ask(store, "a", Pay(7654321), once=1) == 7654321
        with pytest.raises(OnceReused):
            await wallet.ask(store, "a", Pay(2), once=1)
        with pytest.raises(Refused, match="not covered"):
            await wallet.ask(store, "a", Pay(-(10**9)), once=2)
        await cancel(store, wallet.id("a"))
        await wallet.ask(store, "a", Expire(timedelta(0)), once=3)
        await wallet.ask(store, "a", Forward("b", 1), once=4)
        assert await wallet.ask(store, "b", Pay(1), once=1) == 2
        assert (await wallet.state(store, "a")).payments == [7654321, 0, -1]
        assert not any(b"7654321" in file.read_bytes() for file in tmp_path.iterdir())
        await delete(store, wallet.id("a"))
        assert not await store.workflows(prefix="wallet/a")


class Coin:
    """Only pickle can store it, and it has no `==`."""

    def __init__(self, worth):
        self.worth = worth


def coin_timers(coins):
    return [(at, coin) for at, coin in coins if coin.worth == 1]


@entity(timers=coin_timers)
async def jar(run, coin: object, coins: list) -> object:
    is_new = len(coins) < 2
    coins.append((current_request(run).arrived_at if is_new else None, coin))
    return Fraction(len(coins), 7)


async def test_a_codec_that_pickles_stores_any_message_state_and_reply():
    store = MemoryDurable(codec=Pickling())
    async with Worker(store).running([jar]):
        for _ in range(2):
            assert await jar.ask(store, 1, Coin(2), once=1, timeout=PATIENCE) == Fraction(1, 7)
        await jar.ask(store, 1, Coin(1), once=2)
        await jar.ask(store, 1, Coin(3), once=3)
    assert [coin.worth for _, coin in await jar.state(store, 1)] == [2, 1, 1, 3]
