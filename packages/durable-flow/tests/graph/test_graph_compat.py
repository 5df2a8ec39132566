"""The first release's graphs, with sources."""

import warnings

import pytest

from durable_conformance.memory import MemoryCheckpointer
from durable_core.execution import ALIVE, BUDGET

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
    from durable_core.graph import Graph, Node, Source, run_durably


async def add(*numbers):
    return sum(numbers)


number = Source[int]("number")


async def test_a_graph_takes_an_input_for_each_source():
    checkpointer = MemoryCheckpointer()
    holder = await checkpointer.claim("w", BUDGET, ALIVE)
    first = Node("first", add, number, number)
    graph = Graph(Node("all", add, first, Node("second", add, number, after=("first",))), number)
    assert await run_durably(graph, checkpointer, holder, 2) == 6
    assert list((await checkpointer.load("w")).items()) == [("first", 4), ("second", 2), ("all", 6)]
    with pytest.raises(TypeError, match="takes 1 inputs, and was given 0"):
        await run_durably(graph, checkpointer, holder)
    with pytest.raises(ValueError, match="no nodes of this graph"):
        await run_durably(Graph(first, number), checkpointer, holder, 2)


@pytest.mark.parametrize(
    ("output", "said"),
    [
        (Node("a", add, number), "'number' is not listed"),
        (Node("a", add, Node("a", add)), "two handles of the graph have the name 'a'"),
        (Node("a", add, after=("b",)), "comes after 'b', which is no node"),
        (Node("a", add, Node("b", add, after=("a",))), "has a cycle"),
    ],
)
def test_what_is_no_graph_is_refused(output, said):
    with pytest.raises(ValueError, match=said):
        Graph(output)


async def test_a_migrated_graph_keeps_names_that_are_reserved_since():
    checkpointer = MemoryCheckpointer()
    await checkpointer.supply("w", "read:a", 10)
    await checkpointer.supply("w", "life:format", 1)
    holder = await checkpointer.claim("w", BUDGET, ALIVE)
    graph = Graph(Node("read:b", add, Node("read:a", add, number), number), number)
    assert await run_durably(graph, checkpointer, holder, 2) == 12
