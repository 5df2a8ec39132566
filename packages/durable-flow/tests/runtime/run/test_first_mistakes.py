"""Mistakes of somebody who begins: the error says what to write instead, and what it says helps."""

import asyncio
from collections.abc import Awaitable, Callable
from decimal import Decimal
from functools import partial
from typing import Never, cast

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Client, Failed, Finished, Retry, optional
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.fork import fork
from durable_flow.runtime import Run, Worker, result, revive, serve, start

Body = Callable[[Run], Awaitable[object]]


async def failure(body: Body, value: object = None) -> str:
    """Give the reason why a workflow of this body was given up after its first attempt."""
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1", value)
    await Worker(durable).settle({"order": body})
    ended = await durable.result("order/1")
    assert isinstance(ended, Failed)
    return ended.reason


async def bake(cakes: int = 1) -> int:
    return cakes


async def price() -> Decimal:
    return cast("Decimal", 1.5)


@pytest.mark.parametrize("cakes", [{3, 1, 2}, {3: "", 1: ""}.keys() - {1}])
async def test_a_set_has_no_order_that_lasts(cakes: set[int]) -> None:
    """RUN-EACH: after a restart its results would belong to other items."""

    async def order(run: Run) -> list[int]:
        return await run.each("cake", bake, cakes)

    assert "Write sorted(items)" in await failure(order)


@pytest.mark.parametrize(
    ("key", "effect", "options", "said"),
    [
        ("bake", bake, {"retry": 5}, "write retry=Retry()"),
        ("bake", bake, {"retry": Retry.forever}, "retry=Retry.forever()"),
        (
            "bake",
            bake,
            {"limit": "oven"},
            'write limit=durable_flow.limit.Limit("name", at_once=5)',
        ),
        (
            "bake",
            bake,
            {"cakes": 4},
            "write `run.step('bake', functools.partial(function, cakes=...))`",
        ),
        ("price", price, {}, "it is of type float, and must be a Decimal, stored as text"),
        (
            "input",
            bake,
            {},
            "it is what the workflow was started with, and `await run.input(...)` gives it",
        ),
    ],
)
async def test_the_error_says_what_to_write(
    key: str, effect: Callable[[], Awaitable[object]], options: dict[str, object], said: str
) -> None:
    async def order(run: Run) -> object:
        return await run.step(key, effect, **options)

    assert said in await failure(order)


async def test_arguments_with_names_are_given_as_the_error_says() -> None:
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": lambda run: run.step("bake", partial(bake, cakes=4))})
    assert await result(durable, "order/1", int) == Finished(4)


async def test_a_worker_that_is_given_something_else_than_functions_says_what_it_takes() -> None:
    wrong = cast("Body", [bake, "order"])
    with pytest.raises(
        Misconfigured,
        match=(r"one function, a list, or a dict of functions such as \{'order': order\}, and"),
    ):
        await Worker(MemoryDurable()).run(wrong)
    with pytest.raises(Misconfigured, match=r"write `serve\(url, order, refund\)`"):
        async with serve("sqlite:///not-opened.db", bake, cast("Body", {"order": bake})):
            pass


async def test_a_worker_that_cannot_find_out_which_function_to_call_ends_with_that_error() -> None:
    """It had taken a workflow already, and waited for that for ever."""

    class Broken(dict[str, Body]):
        def get(self, *_: object) -> Never:
            raise ZeroDivisionError

    durable = MemoryDurable()
    await start(durable, "order/1")
    async with asyncio.timeout(30):
        with pytest.raises(ZeroDivisionError):
            await Worker(durable).run(Broken())


async def test_start_without_a_store_says_what_comes_first() -> None:
    with pytest.raises(
        Misconfigured,
        match=r"start\(\) was given 'order/1' for a store: write start\(store, 'order/42', value\)",
    ):
        await start(cast("Client", "order/1"), "cake")


async def test_a_workflow_that_was_started_without_its_input_says_so(
    caplog: pytest.LogCaptureFixture,
) -> None:
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": lambda run: run.input(str)})
    assert (
        "It was started without an input: delete it, then call `start(store, 'order/1', value)`"
        in caplog.text
    )


async def test_a_saved_result_of_the_wrong_type_is_repaired_as_the_error_says() -> None:
    """A function that forgot its `return` has run, so what it gave stays, and the mended body has
    to read it.
    """
    runs: list[str] = []

    async def forgets() -> str:
        runs.append("forgets")
        return cast("str", None)

    async def mended() -> str:
        runs.append("mended")
        return "receipt"

    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": lambda run: run.step("charge", forgets)})
    ended = await durable.result("order/1")
    assert isinstance(ended, Failed)
    assert "Has the function no `return`?" in ended.reason
    assert "returns=optional(str) for None, and revive the workflow" in ended.reason
    await fork(durable, "order/1", "order/2", before="charge")
    await revive(durable, "order/1")
    await Worker(durable).settle(
        {"order": lambda run: run.step("charge", mended, returns=optional(str))}
    )
    assert await result(durable, "order/1") == Finished(None)
    assert await result(durable, "order/2") == Finished("receipt")
    assert runs == ["forgets", "mended"]


async def test_a_workflow_without_its_return_says_so_to_whoever_reads_its_result() -> None:
    async def order(run: Run) -> None:
        await run.step("bake", partial(bake, cakes=4))

    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "order/1")
    await Worker(durable).settle({"order": order})
    with pytest.raises(
        NotParsed,
        match=r"the result of workflow 'order/1' holds None.* Has the function no `return`\?",
    ):
        await result(durable, "order/1", int)


async def test_a_step_that_was_removed_is_named_once_in_the_log(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def version(*names: str) -> Body:
        async def order(run: Run) -> bool:
            for name in names:
                await run.step(name, bake)
            return await run.awaiting("sent", bool)

        return order

    durable = MemoryDurable(clock=ManualClock())
    for workflow in ("renamed/1", "renamed/2"):
        await start(durable, workflow)
    await Worker(durable).settle({"renamed": version("charge")})
    for workflow in ("renamed/1", "renamed/2"):
        await durable.arrive(workflow, "sent", True)
    await Worker(durable).settle({"renamed": version()})
    (record,) = caplog.records
    assert "renamed/1: ended, and did not ask for what is saved as 'charge'" in record.getMessage()
