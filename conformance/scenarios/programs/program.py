"""A workflow as a tree of calls, and what happens to it from outside."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Literal


@dataclass(frozen=True)
class Node:
    """A call of the run, or a group of nodes.

    Attributes:
        kind: The name of a function in `calls`, `asks`, `timers` or `groups`.
        size: From 1 to 6: how long it takes.
        change: Whether a deploy adds a step before it, or removes one.
    """

    kind: str
    name: str
    size: float = 1
    parts: tuple[Node, ...] = ()
    change: Literal["", "added", "removed"] = ""

    def walk(self) -> Iterator[Node]:
        yield self
        for part in self.parts:
            yield from part.walk()

    def unchanged(self) -> Node:
        return replace(self, parts=tuple(part.unchanged() for part in self.parts), change="")

    def smaller(self) -> Iterator[Node]:
        """Yields the trees that lack one thing."""
        yield from self.parts
        for index, part in enumerate(self.parts):
            before, after = self.parts[:index], self.parts[index + 1 :]
            if before or after:
                yield replace(self, parts=before + after)
            for other in part.smaller():
                yield replace(self, parts=(*before, other, *after))
        if self.change:
            yield replace(self, change="")


@dataclass(frozen=True)
class Event:
    """Something that a client or an operator does.

    Attributes:
        kind: The name of a method of `trial.Trial`.
        after: The seconds since the last event. Without them, it comes when all is at rest.
    """

    kind: str
    name: str = ""
    after: float | None = None


@dataclass(frozen=True)
class Program:
    """Its `repr` is the code of a fixed example.

    Attributes:
        is_racy: The speed of steps and stores may decide its path. Otherwise it has one outcome.
        is_brief: Its sleeps take milliseconds and not months, so it can run by a real clock.
        runs: How often the function runs: all runs but the last return `Again`.
        deadline: In the unit of a node's size.
        seed: For the choices of a trial.
    """

    root: Node
    events: tuple[Event, ...] = ()
    is_racy: bool = False
    is_brief: bool = False
    runs: int = 1
    deadline: float | None = None
    seed: int = 0

    @property
    def unit(self) -> float:
        """The seconds that a sleep of size 1 takes."""
        return 0.003 if self.is_brief else 1e7

    @property
    def has_changes(self) -> bool:
        """Whether a deploy adds or removes a step."""
        return any(node.change for node in self.root.walk())

    @property
    def loses_steps(self) -> bool:
        """Whether a deploy removes a step."""
        return any(node.change == "removed" for node in self.root.walk())

    def node(self, name: str) -> Node:
        return next(node for node in self.root.walk() if node.name == name)

    def groups_around(self, inner: Node) -> list[str]:
        """Returns the kinds of the nodes that contain one, within its workflow."""
        around = (node for node in self.root.walk() if node != inner and inner in node.walk())
        kinds = [node.kind for node in around]
        return list(takewhile(lambda kind: kind not in ("child", "children"), reversed(kinds)))

    def unchanged(self) -> Program:
        """Returns the program whose deploys change nothing."""
        return replace(self, root=self.root.unchanged())

    def smaller(self) -> Iterator[Program]:
        """Yields the programs that lack one thing."""
        if self.runs > 1:
            yield replace(self, runs=1)
        if self.deadline is not None:
            yield replace(self, deadline=None)
        for root in self.root.smaller():
            yield replace(self, root=root)
        for index in range(len(self.events)):
            yield replace(self, events=self.events[:index] + self.events[index + 1 :])
