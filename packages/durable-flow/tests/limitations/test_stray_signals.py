"""A signal goes to a workflow that waits for messages."""

import logging
from dataclasses import dataclass
from functools import partial, wraps

import pytest
from limitation_bench import policy as policy
from limitation_bench import shop as shop

from durable_core import Finished
from durable_flow import Saga, workflow
from durable_flow.inbox import BlockingInbox, Inbox
from durable_flow.runtime import Run


async def with_inbox(run):
    said = []
    await Inbox(run, "chat", str, said.append).until(lambda: said)
    return said[0].value


def with_blocking_inbox(run):
    said = []
    BlockingInbox(run, "chat", str, said.append).until(lambda: said)
    return said[0].value


async def with_input(run, _: None = None):
    return await with_inbox(run)


async def with_receive(run):
    return (await run.receive("chat", str, after=None))[0].value


log = logging.getLogger(__name__)
REPLIES = {"message": str.upper}


async def with_other_objects(run: Run) -> str:
    said = await with_inbox(run)
    log.debug("%s", REPLIES[said](said))
    return said


async def signal_then_send(shop, function, policy, key=1):
    chat = workflow(function, name="chat")
    await chat.start(shop.store, key)
    await shop.settle(chat, cache=policy)
    await chat.signal(shop.store, key, "paid", "signal")
    await shop.settle(chat, cache=policy)
    await chat.send(shop.store, key, "message")
    await shop.settle(chat, cache=policy)
    return await chat.result(shop.store, key)


@pytest.mark.parametrize(
    "function", [with_inbox, with_blocking_inbox, with_input, with_receive, with_other_objects]
)
async def test_a_signal_in_place_of_a_message_is_logged_once(shop, function, policy, caplog):
    """RUN-SIGNAL-STRAY"""
    for key in 1, 2:
        assert await signal_then_send(shop, function, policy, key) == Finished("message")
    [warning] = [line for line in caplog.messages if "send()" in line]
    assert warning.startswith("chat/1: waits for a message, and has got the signal 'paid'")
    assert "If it is only early, do nothing" in warning


async def directly(run):
    await with_inbox(run)
    return await run.awaiting("paid", str)


async def in_a_saga(run):
    await with_inbox(run)
    async with Saga(run) as saga:
        return await saga.finish_on("paid", str)


async def in_a_helper(run):
    return await directly(run)


async def in_a_nested_function(run):
    async def pay():
        return await run.awaiting("paid", str)

    await with_inbox(run)
    return await pay()


class Payable:
    @staticmethod
    async def pay(run):
        return await directly(run)


class Basket(Payable):
    async def fill(self, run):
        return await self.pay(run)


async def in_a_method(run):
    return await Basket().fill(run)


def traced(function):
    @wraps(function)
    async def decorated(run):
        return await function(run)

    return decorated


@dataclass
class State:
    handle: object


STATES = {"open": [State(partial(directly))]}


async def in_a_table(run):
    return await STATES["open"][0].handle(run)


@dataclass
class Cart(Payable):
    items: int = 0


async def in_the_input(run, cart: Cart):
    return await cart.pay(run)


async def in_a_quoted_input(run, cart: "Cart | None"):
    return await cart.pay(run)


@pytest.mark.parametrize("function", [in_the_input, in_a_quoted_input])
async def test_twin_a_method_of_the_input_waits_for_an_early_signal(shop, function, caplog):
    chat = workflow(function)
    await chat.start(shop.store, 1, Cart())
    await chat.signal(shop.store, 1, "paid", "signal")
    await shop.settle(chat)
    await chat.send(shop.store, 1, "message")
    await shop.settle(chat)
    assert (await chat.result(shop.store, 1), caplog.messages) == (Finished("signal"), [])


@pytest.mark.parametrize(
    "function",
    [
        directly,
        in_a_saga,
        in_a_helper,
        in_a_nested_function,
        in_a_method,
        in_a_table,
        traced(directly),
    ],
)
async def test_twin_an_early_signal_is_kept_for_its_wait(shop, function, policy, caplog):
    """RUN-SIGNAL-STRAY"""
    assert await signal_then_send(shop, function, policy) == Finished("signal")
    assert not caplog.messages


async def test_twin_a_cancel_is_no_signal_to_a_cleanup_that_reads(shop, caplog):
    @workflow
    async def chat(run):
        last = (await run.receive("all", str, after=None))[-1].key
        try:
            await run.receive("none", str, after=last)
        finally:
            await run.receive("farewell", str, after=last)

    await chat.send(shop.store, 1, "hello", start=None)
    await shop.settle(chat)
    await chat.cancel(shop.store, 1)
    await shop.settle(chat)
    assert (await chat.result(shop.store, 1), caplog.messages) == (None, [])
