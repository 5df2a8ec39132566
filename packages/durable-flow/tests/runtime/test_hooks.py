"""What core asks of a store is declared in the contract, and `offers` finds it."""

import asyncio
import time
from contextlib import nullcontext, suppress
from datetime import timedelta
from typing import Protocol

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.testing import MemoryDurable
from durable_core import SizeLimits, contract
from durable_core.codec import Coding, JsonCodec, coding_of
from durable_core.contract import (
    Catalog,
    Checkpointer,
    Durable,
    Finished,
    Joiner,
    Pipelined,
    Watchable,
    offers,
)
from durable_core.errors import Misconfigured, TooLarge
from durable_flow.runtime import Again, Worker
from durable_flow.runtime.client import monotonic_of
from durable_flow.runtime.execution.transactional import TransactionalStep

HOOKS = {
    "joined": contract.Joiner,
    "last_records": contract.JoinedReader,
    "age_of": contract.JoinedAge,
    "explain_commit": contract.CommitExplainer,
    "publish_in": contract.GuestPublisher,
    "watching": contract.Watchable,
    "is_listed": contract.ExistenceCheck,
    "last_number": contract.StreamEnd,
    "pipeline_depth": contract.Pipelined,
    "prefer": contract.Affinity,
    "monotonic": contract.OwnClock,
    "is_test_double": contract.StandIn,
    "queue": contract.NamedQueue,
    "hides_values": contract.HidingCodec,
}
LONG = timedelta(minutes=1)


class Forwarding:
    def __init__(self, inner):
        self._inner = inner

    def __getattr__(self, name):
        return getattr(self._inner, name)


def having(**members):
    return type("Part", (), members)()


@pytest.mark.parametrize("name", HOOKS)
def test_each_hook_counts_on_its_own(name):
    part = having(**{name: 1})
    assert [protocol for protocol in HOOKS.values() if offers(part, protocol)] == [HOOKS[name]]


@pytest.mark.parametrize("name", HOOKS)
def test_a_wrapper_forwards_each_hook_but_those_of_the_class(name):
    is_forwarded = HOOKS[name] not in (Watchable, Pipelined, contract.Affinity)
    assert offers(Forwarding(having(**{name: 1})), HOOKS[name]) is is_forwarded


async def test_a_wrapper_has_the_optional_protocols_of_its_store():
    """`isinstance` with a protocol ignores `__getattr__`."""
    store = MemoryDurable()
    await durable_flow.runtime.start(Forwarding(store), "order/1", tags={"size": "large"})
    assert await store.tags_of("order/1") == {"size": "large"}


def test_a_member_that_is_none_is_absent():
    assert not offers(having(joined=None), Joiner)


def test_a_protocol_needs_all_its_members_also_inherited_ones():
    assert offers(MemoryDurable(), Durable)
    assert not offers(having(workflows=1), Catalog)
    assert not offers(having(**dict.fromkeys(public(vars(Durable)), 1)), Durable)


def test_a_class_that_is_no_protocol_is_refused():
    with pytest.raises(TypeError, match="needs a protocol"):
        offers(MemoryDurable(), MemoryDurable)


def test_a_wrapper_has_the_clock_and_the_joined_client_of_its_store():
    store = MemoryDurable()
    assert monotonic_of(Forwarding(store)) == store.monotonic
    assert monotonic_of(object()) is time.monotonic
    joiner = Forwarding(having(joined=lambda _self, connection: f"in {connection}"))
    assert durable_flow.runtime.joined(joiner, "mine") == "in mine"


async def test_a_wrapper_gets_the_calls_of_result_although_its_store_has_a_watcher():
    def ending_with(value):
        async def result(_self, _workflow):
            return Finished(value)

        return result

    class Store(MemoryDurable):
        def watching(self, workflow):
            return nullcontext(having(result=ending_with("watcher")))

    class Wrapper(Forwarding):
        result = ending_with("wrapper")

    assert await durable_flow.runtime.result(Store(), "w", wait=LONG) == Finished("watcher")
    assert await durable_flow.runtime.result(Wrapper(Store()), "w", wait=LONG) == Finished(
        "wrapper"
    )


async def test_the_limit_on_messages_holds_for_a_joined_client_behind_a_wrapper():
    store = MemoryDurable()
    durable_core.set_limits(store, SizeLimits(messages=1))
    await durable_flow.runtime.start(store, "w")

    class Joined:
        arrive = staticmethod(store.arrive)
        deliver = staticmethod(store.deliver)
        roundtrip = staticmethod(store.checkpointer.roundtrip)

        async def last_records(self, workflow, count):
            return await store.checkpointer.load(workflow)

    client = Forwarding(Joined())
    await durable_flow.runtime.send(client, "w", "first")
    with pytest.raises(TooLarge):
        await durable_flow.runtime.send(client, "w", "second")


class OnlyCoded:
    def __init__(self):
        self.coding = Coding(None, str)

    def roundtrip(self, value):
        return self.coding.encode(None, None, value)[1]


def test_a_declared_coding_is_found_also_behind_a_wrapper():
    checkpointer = OnlyCoded()
    for store in (checkpointer, Forwarding(checkpointer), having(checkpointer=checkpointer)):
        assert coding_of(store) is checkpointer.coding


def test_a_wrapper_that_encodes_differently_does_not_have_the_coding_of_its_store():
    class Wrapper(Forwarding):
        def roundtrip(self, value):
            return self._inner.roundtrip(repr(value))

    assert coding_of(Wrapper(OnlyCoded())) is None


def test_a_subclass_that_overrides_roundtrip_has_the_coding_that_it_uses():
    """The inherited one would store the tracebacks of an encrypting subclass in the clear."""
    own = Coding(None, str)

    class WithItsOwn(OnlyCoded):
        def roundtrip(self, value):
            return own.roundtrip(value)

    class WithNone(OnlyCoded):
        def roundtrip(self, value):
            return super().roundtrip(repr(value))

    class Declaring(OnlyCoded):
        coding = own

        def __init__(self):
            pass

        def roundtrip(self, value):
            return value

    class Inheriting(OnlyCoded, Checkpointer):
        pass

    assert coding_of(WithItsOwn()) is own
    assert coding_of(WithNone()) is None
    assert coding_of(Declaring()) is own
    inheriting = Inheriting()
    assert coding_of(inheriting) is inheriting.coding


@pytest.mark.parametrize("others", [{}, {"coding": "utf-8"}])
def test_the_coding_of_a_released_store_is_found_through_its_roundtrip(others):
    coding = Coding(None, str)
    checkpointer = having(roundtrip=lambda _self, value: coding.roundtrip(value), **others)
    assert coding_of(checkpointer) is coding
    assert coding_of(Forwarding(checkpointer)) is coding


def test_a_store_without_a_coding_shows_none():
    assert coding_of(having(roundtrip=lambda _self, value: value)) is None
    assert coding_of(object()) is None


def public(names):
    return {name for name in names if not name.startswith("_")}


def declared_members():
    classes = [one for one in vars(contract).values() if isinstance(one, type)]
    protocols = [one for one in classes if Protocol in one.__bases__]
    return public(name for one in protocols for name in (*vars(one), *one.__annotations__))


def recording(inner, asked):
    """Returns a proxy that notes each name which is looked up on it, its class or its halves."""

    class Recording(type):
        def __getattr__(cls, name):
            asked.add(name)
            raise AttributeError(name)

    class Proxy(metaclass=Recording):
        def __getattr__(self, name):
            asked.add(name)
            found = getattr(inner, name)
            return recording(found, asked) if name in ("checkpointer", "scheduler") else found

    return Proxy()


class Write(TransactionalStep):
    async def __call__(self) -> int:
        return 1

    async def attempt(self, recorder, args, kwargs):
        async def work():
            return 1

        await recorder.record(None, work)


async def one() -> int:
    return 1


async def talk() -> int:
    await durable_flow.runtime.checkpoint(1)
    durable_flow.runtime.tell("progress")
    return 1


async def order(run):
    if await run.input(int) == 0:
        return Again(1)
    await asyncio.gather(run.step("a", one), run.step("b", talk))
    await run.step("write", Write(one))
    await run.tag("tag", {"size": "large"})
    await run.child("child", run.child_id("part", "child"), None, returns=int)
    await run.awaiting("signal", int)
    await run.awaiting("answer", int)
    await run.receive("message", str, after=None)
    return "done"


async def part(run):
    return await run.step("a", one)


async def broken(run):
    raise durable_core.GiveUp("no")


async def use_every_feature(store):
    async def settle():
        await Worker(store).settle({"order": order, "part": part, "broken": broken})

    durable_core.set_limits(store, SizeLimits(messages=10))
    await durable_flow.runtime.start(store, "order/1", 0)
    await durable_flow.runtime.start_many(store, {"order/2": 1, "broken/1": None})
    await settle()
    await durable_flow.runtime.signal(store, "order/1", "signal", 1)
    await durable_flow.runtime.send(store, "order/1", "hello")
    await durable_flow.runtime.cancel(store, "order/2")
    await settle()
    await durable_flow.runtime.answer(store, "order/1", "answer", 1)
    await durable_flow.runtime.revive(store, "broken/1")
    await settle()
    assert await durable_flow.runtime.result(store, "order/1", wait=LONG) == Finished("done")
    assert [entry.value async for entry in durable_flow.runtime.told(store, "order/1")] == [
        "progress"
    ]
    assert (await durable_flow.runtime.last_told(store, "order/1")).value == "progress"
    assert await durable_flow.runtime.status(store, "order/1") is not None
    await durable_flow.runtime.delete(store, "order/1")
    with suppress(Misconfigured):
        durable_flow.runtime.joined(store, None)


async def test_core_asks_a_store_and_its_codec_only_for_what_the_contract_declares():
    asked = set()
    await use_every_feature(recording(MemoryDurable(codec=recording(JsonCodec(), asked)), asked))
    undeclared = {name for name in asked - declared_members() if not name.startswith("__")}
    assert not undeclared, "declare it in the contract, and ask for it with `offers`"
    # The others are asked of a joined client, of a guest, by the console, and by the cache.
    unasked = HOOKS.keys() - asked
    assert unasked <= {"last_records", "explain_commit", "publish_in", "queue", "prefer"}
