"""A `@workflow` whose first parameter cannot be a run."""

import re
from dataclasses import dataclass
from functools import partial, wraps
from typing import Annotated, Any, Literal, NewType, Protocol, TypedDict, TypeVar
from uuid import UUID

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core import Finished
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Run, Worker, start


@dataclass
class Context:
    run: object


class Row(TypedDict):
    id: int


class Sleeps(Protocol):
    def sleep(self, key, duration): ...


def taking(annotation):
    def greet(account):
        return "hello"

    greet.__annotations__["account"] = annotation
    return greet


def passing_on(function):
    @wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


@pytest.mark.parametrize(
    "annotation",
    [
        *(int, "int", UUID, Context, Row, list[int], int | None, "str | None", None),
        *(Literal["a"], Annotated[int, "id"], NewType("Id", int)),
    ],
    ids=str,
)
def test_what_cannot_be_a_run_is_refused(annotation):
    """RUN-TYPED: where the function is defined."""
    with pytest.raises(Misconfigured, match=r"write `def greet\(run: BlockingRun, account: "):
        workflow(taking(annotation))


def test_the_message_has_the_right_signature():
    async def greet(account: int): ...
    def add(x: int, y: int): ...

    class Mailer:
        async def __call__(self, to: str): ...

    for function, signature in [
        (greet, "`async def greet(run: Run, account: int)`"),
        (passing_on(greet), "`async def greet(run: Run, account: int)`"),
        (add, "`def add(run: BlockingRun, input)`, with a dataclass"),
        (partial(add, 1), "`def add(run: BlockingRun, y: int)`"),
        (Mailer(), "(run: Run, to: str)`"),
    ]:
        with pytest.raises(Misconfigured, match=re.escape(signature)):
            workflow(name="job")(function)


@pytest.mark.parametrize(
    "annotation",
    [
        *(Run, BlockingRun, Run[Any], "BlockingRun[None]", Run | BlockingRun, Run | None),
        *(object, Any, Sleeps, TypeVar("R"), Annotated[BlockingRun, 1], "Unknown", "the run"),
    ],
    ids=str,
)
async def test_what_may_be_a_run_runs(annotation):
    store, greet = MemoryDurable(), workflow(taking(annotation))
    await greet.start(store, 1)
    await Worker(store).settle(greet)
    assert await greet.result(store, 1) == Finished("hello")


def test_a_decorator_may_give_the_function_something_else():
    def with_id(function):
        @wraps(function)
        def wrapper(run):
            return function(run.workflow)

        return wrapper

    assert workflow(with_id(taking(str))).workflow_name == "greet"
    assert workflow(passing_on(taking(Context))).workflow_name == "greet"


@workflow
def early(order: "Later") -> str:
    return "never"


class Later:
    pass


async def test_a_class_that_is_defined_later_is_refused_at_the_first_use():
    store = MemoryDurable()
    with pytest.raises(Misconfigured, match="order: Later"):
        await early.start(store, 1)
    await start(store, "early/1")
    await Worker(store).settle(early)
    assert "order: Later" in (await early.result(store, 1)).reason


class Archive:
    async def tidy(self, run: Run):
        return "tidy"

    async def move(self, run: "Run[Any]", folder: str): ...

    def count(self, run: BlockingRun): ...


@pytest.mark.parametrize(
    "method", [Archive.tidy, Archive.move, Archive.count, passing_on(Archive.tidy)]
)
def test_a_method_is_refused_with_the_form_that_works(method):
    with pytest.raises(Misconfigured, match=rf"method.*workflow\(instance.{method.__name__}\)"):
        workflow(method)


async def test_a_bound_method_and_a_run_that_is_named_self_are_accepted():
    @workflow
    async def pack(self, item: str):
        return f"{self.workflow}: {item}"

    tidy = workflow(Archive().tidy)
    store = MemoryDurable()
    await pack.start(store, 1, "lamp")
    await tidy.start(store, 1)
    await Worker(store).settle([pack, tidy])
    assert await pack.result(store, 1) == Finished("pack/1: lamp")
    assert await tidy.result(store, 1) == Finished("tidy")


@workflow
async def shipment(run: Run, item: str): ...


@pytest.mark.parametrize(
    "call",
    [
        lambda run: shipment(run, "piano"),
        lambda run: shipment(run, item="piano"),
        lambda run: shipment(run=run, item="piano"),
        lambda run: shipment("piano", 2),
        lambda run: shipment(),
    ],
)
async def test_any_direct_call_of_a_workflow_fails_with_advice_and_without_a_retry(call):
    @workflow
    async def order(run: Run):
        await call(run)

    store = MemoryDurable()
    await order.start(store, 1)
    await Worker(store).settle(order)
    assert "`run.child`" in (await order.result(store, 1)).reason
