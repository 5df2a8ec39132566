"""The first release's graphs, which have sources for their inputs.

A run turns them into the nodes of `durable_flow.graph`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import Generic, TypeAlias, TypeVarTuple, cast

from durable_core import keys
from durable_core.contract import Checkpointer, E, Pass, T, T_co
from durable_core.errors import shortened
from durable_flow import graph as current

Inputs = TypeVarTuple("Inputs")


class Source(Generic[T_co]):
    """An input of a graph. It is handed on as it is, and not recorded."""

    def __init__(self, name: str, /) -> None:
        keys.check_name(name, "the name of a source")
        self.name = name


class Node(Generic[T_co]):
    """A name, an async function, and the handles whose values it is called with.

    `after` are nodes, or their names.
    """

    def __init__(
        self,
        name: str,
        function: Callable[..., Awaitable[T_co]],
        /,
        *depends: Handle[object],
        after: Sequence[After] = (),
    ) -> None:
        keys.check_name(name, "the name of a node")
        if (keys.is_reserved(name) and not keys.is_former_name(name)) or name == keys.INPUT:
            raise ValueError(f"the name of node {name!r} is reserved")
        self.name = name
        self.function = function
        self.depends = depends
        self.after = tuple(other if isinstance(other, str) else other.name for other in after)
        self.leads = (*depends, *(other for other in after if not isinstance(other, str)))


Handle: TypeAlias = Node[T_co] | Source[T_co]
After: TypeAlias = Node[object] | str


class Graph(Generic[T, *Inputs]):
    """What leads to an output. A run takes an input for each source.

    Raises: `ValueError` for two handles of one name, a source that is not listed, an unknown name
    in `after`, a cycle.
    """

    def __init__(self, output: Handle[T], /, *sources: Source[object]) -> None:
        self.output, self.sources = output, sources
        self.nodes = _in_order(_nodes_before(output, sources))

    def given(self, inputs: Sequence[object]) -> dict[str, object]:
        """Returns the inputs by the names of their sources."""
        if len(inputs) != len(self.sources):
            raise TypeError(
                f"the graph takes {len(self.sources)} inputs, and was given {len(inputs)}"
            )
        return {source.name: value for source, value in zip(self.sources, inputs, strict=True)}


async def run_durably(
    graph: Graph[T, *Inputs],
    checkpointer: Checkpointer[E],
    holder: Pass,
    /,
    *inputs: *Inputs,
    limit: int = 16,
) -> T:
    """Calls `durable_flow.graph.run_durably`.

    Raises: as that, and `ValueError` when the workflow holds a key that is no node.
    """
    values = graph.given(inputs)
    recorded = [
        key
        for key in await checkpointer.load(holder.workflow)
        if key != keys.INPUT and not keys.is_reserved(key)
    ]
    if unknown := [key for key in recorded if key not in graph.nodes]:
        raise ValueError(
            f"workflow {holder.workflow!r} holds {shortened(unknown)}, which are no nodes of this "
            "graph"
        )
    nodes: dict[str, current.Node[object]] = {}
    for name, node in graph.nodes.items():
        arguments = [values[handle.name] for handle in node.depends]
        values[name] = nodes[name] = current.Node(
            name, node.function, *arguments, after=tuple(nodes[one] for one in node.after)
        )
    if isinstance(graph.output, Source):
        return cast("T", values[graph.output.name])
    return cast(
        "T", await current.run_durably(nodes[graph.output.name], checkpointer, holder, limit=limit)
    )


def _nodes_before(
    output: Handle[object], sources: Sequence[Source[object]]
) -> dict[str, Node[object]]:
    """Returns the nodes that lead to the output, and the output itself, by their names."""
    known: dict[str, Handle[object]] = {}
    pending = [*sources, output]
    while pending:
        handle = pending.pop()
        if known.get(handle.name, handle) is not handle or sources.count(handle) > 1:
            raise ValueError(f"two handles of the graph have the name {handle.name!r}")
        if isinstance(handle, Source) and handle not in sources:
            raise ValueError(
                f"source {handle.name!r} is not listed: write Graph(output, {handle.name})"
            )
        if isinstance(handle, Node) and handle.name not in known:
            pending += handle.leads
        known[handle.name] = handle
    return {name: handle for name, handle in known.items() if isinstance(handle, Node)}


def _in_order(nodes: dict[str, Node[object]]) -> dict[str, Node[object]]:
    """Returns the nodes, each after those that it needs."""
    sorter = TopologicalSorter[str]()
    for name, node in nodes.items():
        if unknown := [other for other in node.after if other not in nodes]:
            raise ValueError(
                f"node {name!r} comes after {unknown[0]!r}, which is no node of this graph"
            )
        sorter.add(name, *(handle.name for handle in node.depends), *node.after)
    try:
        return {name: nodes[name] for name in sorter.static_order() if name in nodes}
    except CycleError as cycle:
        raise ValueError(
            f"the graph has a cycle: {' -> '.join(map(repr, cycle.args[1]))}"
        ) from None
