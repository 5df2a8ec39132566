"""A run and its descendants, on its own page or on that of its tree."""

from dataclasses import dataclass

from durable_console._service.status.remarks import Remarks
from durable_console._service.status.tree import Node, Tree
from durable_console._service.text.formatting import grouped

_DEEPEST = 8  # deeper levels are not indented any further


@dataclass(frozen=True, slots=True)
class Family:
    """A tree, and the remarks on its members."""

    tree: Tree
    remarks: Remarks

    @property
    def root(self) -> str:
        """The id of the run at the top of the tree."""
        return self.tree.nodes[0].workflow

    @property
    def descendants(self) -> int:
        """How many descendants are shown."""
        return len(self.tree.nodes) - 1

    @property
    def totals(self) -> str:
        """How many descendants are in each state, as in "3 finished, 1 failed"."""
        return ", ".join(f"{grouped(number)} {state}" for state, number in self.tree.states)

    @property
    def branches(self) -> list[tuple[Node, int]]:
        """Each member, and how far it is indented."""
        return [(node, min(node.depth, _DEEPEST)) for node in self.tree.nodes]
