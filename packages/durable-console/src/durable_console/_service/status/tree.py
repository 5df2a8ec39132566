"""A workflow with all its descendants, and the state of each."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from durable_console._service.reading import other_queues
from durable_core import Store
from durable_core.contract import Listed
from durable_flow.runtime import history, status
from durable_flow.runtime._interface.histories import Inspection

_CONCURRENT_READS = 50


@dataclass(slots=True)
class Node:
    """One workflow of a tree.

    Attributes:
        call: The name of the parent's call that started it.
        listed: Its status, or `None` if it was deleted.
        state: Its state, or "cancelled" or "deleted".
        omitted: How many of its children are beyond the limit, and not in `children`.
    """

    workflow: str
    call: str = ""
    depth: int = 0
    listed: Listed | None = None
    state: str = "deleted"
    children: list[Node] = field(default_factory=list["Node"])
    omitted: int = 0

    @property
    def child_ids(self) -> dict[str, str]:
        """The ids of its children, by the names of their calls."""
        return {child.call: child.workflow for child in self.children}


@dataclass(frozen=True, slots=True)
class Tree:
    """The nodes of a tree, each before its children."""

    nodes: Sequence[Node]

    @property
    def listed(self) -> list[Listed]:
        """The status of each workflow that exists."""
        return [node.listed for node in self.nodes if node.listed is not None]

    @property
    def omitted(self) -> int:
        """How many known children are beyond the limit."""
        return sum(node.omitted for node in self.nodes)

    @property
    def states(self) -> Sequence[tuple[str, int]]:
        """How many descendants are in each state, the most frequent first."""
        return Counter(node.state for node in self.nodes[1:]).most_common()


async def read_tree(store: Store, workflow: str, limit: int) -> Tree:
    """Reads a workflow and at most `limit` descendants, level by level."""
    root = Node(workflow)
    seen = {workflow}
    unread = [root]
    while unread:
        batch, unread = unread[:_CONCURRENT_READS], unread[_CONCURRENT_READS:]
        # Not a task group, whose `ExceptionGroup` would hide the `NotParsed` of a wrong codec.
        children_of_each = await asyncio.gather(*(_read(store, node) for node in batch))  # noqa: TID251
        for node, children in zip(batch, children_of_each, strict=True):
            new = [child for child in children if child.workflow not in seen]
            node.children = new[: limit + 1 - len(seen)]
            node.omitted = len(new) - len(node.children)
            seen.update(child.workflow for child in node.children)
            unread += node.children
    tree = Tree(list(_depth_first(root)))
    placed = {one.workflow: one for one in await other_queues.place_by_name(store, tree.listed)}
    for node in tree.nodes:
        if node.state == "waiting":
            node.listed = placed[node.workflow]
            node.state = node.listed.state
    return tree


async def _read(store: Store, node: Node) -> list[Node]:
    """Fills in the state of a node, and returns its children."""
    node.listed = await status(store, node.workflow)
    if node.listed is None:
        return []
    records = await store.checkpointer.load(node.workflow)
    is_cancelled = Inspection(records).cancellation.has_ended_workflow
    node.state = "cancelled" if is_cancelled else node.listed.state
    children = history.children(records)
    return [Node(str(child), call, node.depth + 1) for call, child in children.items()]


def _depth_first(root: Node) -> Iterator[Node]:
    stack = [root]
    while stack:
        node = stack.pop()
        yield node
        stack += reversed(node.children)
