"""Functions that depend on each other, as steps of a run. [RUN-GRAPH]"""

import asyncio
import sys
from decimal import Decimal
from typing import NamedTuple, assert_type

import pytest

from durable_core.errors import DuplicateStep, Misconfigured
from durable_flow.graph import Node, compute
from durable_flow.runtime.run import Run
from durable_flow.testing._passes import Completed, Waiting
from probe import Effect, Held, Probe


async def add(one: int, other: int) -> int:
    return one + other


async def double(number: int) -> int:
    return 2 * number


async def total(*numbers: int) -> int:
    return sum(numbers)


async def count(*values: object) -> int:
    return len(values)


async def test_graph_gives_the_value_of_its_output(probe: Probe) -> None:
    """RUN-GRAPH: values flow from node to node, each is a step of its name, and a replay calls
    none.
    """

    async def body(run: Run) -> int:
        twice = Node("twice", double, await run.input(int))
        assert_type(twice, Node[int])
        return await compute(run, Node("all", total, Node("both", add, twice, 3), twice, 1))

    await probe.supply_now("input", 4)
    for _ in range(2):
        assert await probe.advance(body) == Completed(20)
    assert await probe.inner.load("w") == {"input": 4, "twice": 8, "both": 11, "all": 20}
    assert probe.count("record") == 3


async def test_graph_goes_on_where_it_broke_off(probe: Probe) -> None:
    """RUN-GRAPH: what is recorded does not run again."""
    done, flaky = Effect(1), Effect(ConnectionError("down"), 2)

    async def body(run: Run) -> object:
        return await compute(
            run,
            Node(
                "both",
                count,
                Node("done", done),
                Node("flaky", flaky, after=(Node("first", done),)),
            ),
        )

    with pytest.raises(ExceptionGroup) as failed:
        await probe.advance(body)
    assert [type(error) for error in failed.value.exceptions] == [ConnectionError]
    assert await probe.advance(body) == Completed(2)
    assert (done.runs, flaky.runs) == (2, 2)


async def test_graph_starts_a_node_when_what_it_needs_is_recorded(probe: Probe) -> None:
    """RUN-GRAPH: neither sooner, nor later because of somebody else; `after` orders without a
    value.
    """
    slow, seen = Held(0), list[list[str]]()

    async def look(*values: object) -> int:
        seen.append(await probe.keys())
        if len(seen) == 2:
            slow.go.set()
        return 1

    async def body(run: Run) -> object:
        first = Node("first", look)
        second = Node("second", look, after=(first,))
        return await compute(run, Node("all", count, Node("slow", slow), second))

    assert await probe.advance(body) == Completed(2)
    assert seen == [[], ["first"]]


async def test_graph_runs_so_many_at_once_and_no_more(probe: Probe) -> None:
    """RUN-GRAPH: nodes that do not need each other run together, up to the limit."""
    at_once, most = 0, 0

    async def work() -> int:
        nonlocal at_once, most
        at_once += 1
        most = max(most, at_once)
        await asyncio.sleep(0)
        at_once -= 1
        return 1

    async def body(run: Run) -> int:
        return await compute(
            run, Node("all", total, *(Node(f"{number}", work) for number in range(9))), limit=3
        )

    await probe.supply_order()
    assert await probe.advance(body) == Completed(9)
    assert most == 3


@pytest.mark.slow
async def test_graph_may_be_long(probe: Probe) -> None:
    """RUN-GRAPH: a chain is no matter of the interpreter's stack."""

    async def body(run: Run) -> int:
        node = Node("0", total)
        for number in range(1, 500):
            node = Node(f"{number}", add, node, 1)
        return await compute(run, node)

    usual_limit = sys.getrecursionlimit()
    sys.setrecursionlimit(400)
    try:
        assert await probe.advance(body) == Completed(499)
    finally:
        sys.setrecursionlimit(usual_limit)


class Point(NamedTuple):
    x: int


async def point(x: int) -> Point:
    return Point(x)


async def distance(one: Point, other: Point) -> Decimal:
    return Decimal(one.x - other.x)


async def test_graph_gives_the_next_node_what_the_function_says(probe: Probe) -> None:
    """RUN-GRAPH, RUN-PARSE: also on the pass that takes it from the store."""

    async def body(run: Run) -> str:
        return repr(
            await compute(run, Node("distance", distance, Node("a", point, 3), Node("b", point, 1)))
        )

    for _ in range(2):
        assert await probe.advance(body) == Completed("Decimal('2')")
    assert (await probe.inner.load("w")).items() >= {"a": [3], "b": [1], "distance": "2"}.items()


async def test_graph_beside_a_wait_is_done_before_the_pass_suspends(probe: Probe) -> None:
    """RUN-SUSPEND-SETTLE: its nodes are branches like any other, also those that wait for a
    place.
    """

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("approved", bool))
            group.create_task(
                compute(
                    run, Node("all", total, *(Node(f"{n}", double, n) for n in range(5))), limit=1
                )
            )

    assert await probe.advance(body) == Waiting(("approved",), ())
    assert (await probe.keys())[-1] == "all"


def plain() -> int:
    return 1


async def test_graph_takes_what_a_step_takes(probe: Probe) -> None:
    """RUN-GRAPH: a plain function goes through a thread, and a lambda is refused."""

    async def body(run: Run) -> int:
        return await compute(run, Node("a", plain))

    async def unsound(run: Run) -> object:
        return await compute(run, Node("b", lambda: 1))

    assert await probe.advance(body) == Completed(1)
    with pytest.raises(ExceptionGroup) as refused:
        await probe.advance(unsound)
    assert refused.group_contains(Misconfigured, match="'b' was given a lambda")


async def test_graph_refuses_two_nodes_of_one_name(probe: Probe) -> None:
    """RUN-GRAPH: as any two steps."""

    async def body(run: Run) -> int:
        return await compute(run, Node("all", total, Node("a", double, 1), Node("a", double, 2)))

    with pytest.raises(ExceptionGroup) as refused:
        await probe.advance(body)
    assert refused.group_contains(DuplicateStep)
