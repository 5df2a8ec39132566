"""`@workflow`: ids, inputs and results."""

from __future__ import annotations

import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import dataclass
from datetime import date, timedelta
from functools import partial, wraps
from pathlib import Path
from uuid import UUID

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Again, Run, Worker, serve, start, status

MINUTE = timedelta(minutes=1)


@workflow(name="order")
async def renamed(run: Run, cart: Cart) -> Again[Cart] | Receipt:
    return Receipt(cart.day + timedelta(days=await run.child("delay", delay, run.workflow)))


@workflow
def delay(run: BlockingRun, days: int = 2) -> int:
    return days


@dataclass
class Cart:
    day: date


@dataclass
class Receipt:
    day: date


CART = Cart(date(2026, 1, 1))
RECEIPT = Receipt(date(2026, 1, 3))


@pytest.mark.parametrize("key", [42, "a/b", UUID(int=1)])
async def test_input_and_result_have_the_types_of_the_annotations(key):
    """RUN-TYPED: under an id of the name and the key."""
    store = MemoryDurable()
    await renamed.start(store, key, CART)
    await Worker(store).settle([renamed, delay])
    assert await renamed.result(store, key) == Finished(RECEIPT)
    assert (await status(store, f"order/{key}")).state == "finished"


async def test_a_wrong_input_is_refused_before_anything_is_written():
    """RUN-TYPED: at every call that starts a workflow."""
    store = MemoryDurable()
    for call in (
        renamed.start(store, 1, {"day": "soon"}),
        renamed.start(store, 1),
        renamed.start_many(store, {1: CART, 2: 7}),
        renamed.send(store, 1, "hello", start=7),
        renamed.ask(store, 1, "hello", start=7),
    ):
        with pytest.raises(Misconfigured, match=r"'order/\d' cannot be started with this input"):
            await call
    assert not await store.workflows()


@pytest.mark.parametrize("inputs", [["US", "DE"], [{"id": 1, "days": 2}], [{1, 2}], [7], "US", ""])
async def test_start_many_takes_nothing_else_for_a_pair(inputs):
    store = MemoryDurable()
    with pytest.raises(TypeError, match="or pairs of both"):
        await delay.start_many(store, inputs)
    assert not await store.workflows()


async def test_start_many_takes_the_rows_of_a_query():
    with closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        recorded = await delay.start_many(
            MemoryDurable(), database.execute("VALUES (1, 5), (2, 6)")
        )
    assert [one.value for one in recorded] == [5, 6]


async def test_a_missing_input_is_called_missing():
    with pytest.raises(Misconfigured, match="it needs one, and none was given"):
        await renamed.start(MemoryDurable(), 1)


@pytest.mark.parametrize("key", [None, True, 1.5, CART, ""])
def test_a_key_is_a_number_a_text_or_a_uuid(key):
    with pytest.raises((TypeError, ValueError), match="the key of a workflow 'order'"):
        renamed.id(key)


async def test_a_workflow_alone_does_not_run_those_of_other_names():
    """RUN-TYPED: unlike a function without the decorator."""
    store = MemoryDurable()
    await start(store, "refund/1")
    await delay.start(store, 1, 5)
    await Worker(store).settle(delay)
    assert await delay.result(store, 1) == Finished(5)
    assert (await status(store, "refund/1")).state != "finished"


@pytest.mark.parametrize("bodies", [delay, [delay, renamed], {"delay": delay}])
async def test_serve_takes_one_a_list_or_a_dict(bodies, tmp_path):
    async with serve(f"sqlite:///{tmp_path}/shop.db", bodies) as store:
        await delay.start(store, 1, 5)
        assert await delay.result(store, 1, wait=MINUTE) == Finished(5)


async def test_a_client_answers_signals_sends_and_asks_by_key():
    @workflow
    def chat(run: BlockingRun) -> list[object]:
        heard = [run.awaiting("answered", int), run.awaiting("signalled", int)]
        (sent,) = run.receive("sent", str, after=None, limit=1)
        (asked,) = run.receive("asked", str, after=sent.key)
        run.tag("tag", {"topic": sent.value})
        run.reply(asked, asked.value.upper())
        return [*heard, sent.value]

    store = MemoryDurable()
    await chat.start(store, 1)
    await chat.signal(store, 1, "signalled", 2)
    await Worker(store).settle(chat)
    await chat.answer(store, 1, "answered", 1)
    await chat.send(store, 1, "tea")
    async with Worker(store).running(chat):
        assert await chat.ask(store, 1, "milk", returns=str) == "MILK"
        assert await chat.result(store, 1, wait=MINUTE) == Finished([1, 2, "tea"])
    assert await store.tags_of(chat.id(1)) == {"topic": "tea"}


async def test_crash_everywhere_returns_the_typed_result():
    assert (await crash_everywhere(renamed, {"delay": 2}, value=CART)).value == RECEIPT


async def ship(days: int, run: Run, cart: Cart) -> Receipt:
    return Receipt(cart.day + timedelta(days=days))


@wraps(ship)
def logged_ship(*args):
    return ship(*args)


class Shipper:
    async def __call__(self, run: Run, cart: Cart) -> Receipt:
        return await ship(2, run, cart)


class BlockingShipper:
    def __call__(self, run: BlockingRun, cart: Cart) -> Receipt:
        return run.call(Shipper(), cart)


@pytest.mark.parametrize(
    "function", [partial(ship, 2), partial(logged_ship, 2), Shipper(), BlockingShipper()]
)
async def test_a_partial_or_a_callable_object_keeps_its_types(function):
    store = MemoryDurable()
    shipping = workflow(name="shipping")(function)
    with pytest.raises(Misconfigured, match="cannot be started with this input"):
        await shipping.start(store, 1, "no cart")
    await shipping.start(store, 1, CART)
    await Worker(store).settle(shipping)
    assert await shipping.result(store, 1) == Finished(RECEIPT)


def generator(run):
    yield


@pytest.mark.parametrize(
    ("declare", "advice"),
    [
        (lambda: workflow(name="a")(lambda: 1), "at most one input"),
        (lambda: workflow(name="a")(lambda run, one, two: 1), "at most one input"),
        (lambda: workflow(lambda run: 1), "needs a name"),
        (lambda: workflow(name="a/b")(lambda run: 1), "without a slash"),
        (lambda: workflow("order"), r"@workflow\(name=\.\.\.\)"),
        (lambda: workflow(generator), "yield"),
    ],
)
def test_a_wrong_declaration_says_what_to_write(declare, advice):
    with pytest.raises(Misconfigured, match=advice):
        declare()


def test_calling_a_workflow_like_a_function_says_what_to_write():
    with pytest.raises(Misconfigured, match="only a worker calls it"):
        delay(5)


@pytest.mark.slow
@pytest.mark.parametrize("checker", [["mypy", "--strict"], ["pyright"]], ids=["mypy", "pyright"])
def test_type_checkers_refuse_exactly_the_wrong_lines(checker, tmp_path):
    programs, wrong = [], set()
    for topic in "program", "jobs", "sagas", "imports", "entities", "guides":
        source = (Path(__file__).parents[1] / f"support/typed_{topic}.txt").read_text()
        programs.append(name := f"typed_{topic}.py")
        (tmp_path / name).write_text(source)
        lines = enumerate(source.splitlines(), 1)
        wrong |= {f"{name}:{number}" for number, line in lines if line.endswith("# wrong")}
    if checker == ["pyright"]:
        checker = [*checker, "--pythonpath", sys.executable]
    command = [sys.executable, "-m", *checker, *programs]
    report = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    refused = set(re.findall(r"(typed_\w+\.py:\d+)\b.* error", report))
    assert refused == wrong, report


@pytest.mark.parametrize("method", ["result", "status"])
async def test_an_id_in_place_of_a_key_is_warned_of_once(method, caplog):
    @workflow
    async def order(run: Run) -> None: ...

    store, read = MemoryDurable(), getattr(order, method)
    for key in 42, "order/7":
        await order.start(store, key)
    for key in 42, 43, "order/7", "orders/42":
        await read(store, key)
    assert not caplog.messages

    for _ in range(2):
        assert await read(store, "order/42") is None
    [warning] = caplog.messages
    assert f"{method}() takes a key and not an id, so pass '42'" in warning


@pytest.mark.parametrize("call", ["start", "start_next"])
@pytest.mark.parametrize("value", [5, ["book"]])
async def test_a_start_without_its_store_shows_the_call(call, value):
    @workflow
    async def order(run: Run, cart: object) -> None: ...

    with pytest.raises(Misconfigured, match=rf"42 for a store: write order.{call}\(store, key"):
        await getattr(order, call)(42, value)
