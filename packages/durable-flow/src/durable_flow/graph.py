"""Async functions that depend on each other, as steps of a run: those that do not wait for each other run at once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Generic, ParamSpec, TypeAlias, TypeGuard, TypeVar, cast, overload

from durable_core import Run, keys

__all__ = ["Node", "compute"]

E = TypeVar("E")
P = ParamSpec("P")
T = TypeVar("T")
A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
D = TypeVar("D")
T_co = TypeVar("T_co", covariant=True)


class Node(Generic[T_co]):
    """A step: its name, an async function, and what the function is called with.

    An argument that is a node stands for its value. `after` are nodes that are done before it, and whose values it does not take.
    """

    __slots__ = ("after", "arguments", "effect", "name")
    name: str
    effect: Async[..., T_co]
    arguments: tuple[object, ...]
    after: After

    @overload
    def __init__(self, name: str, effect: Async[[], T_co], /, *, after: After = ()) -> None: ...
    @overload
    def __init__(self, name: str, effect: Async[[A], T_co], a: Of[A], /, *, after: After = ()) -> None: ...
    @overload
    def __init__(self, name: str, effect: Async[[A, B], T_co], a: Of[A], b: Of[B], /, *, after: After = ()) -> None: ...
    @overload
    def __init__(
        self, name: str, effect: Async[[A, B, C], T_co], a: Of[A], b: Of[B], c: Of[C], /, *, after: After = ()
    ) -> None: ...
    @overload
    def __init__(
        self, name: str, effect: Async[[A, B, C, D], T_co], a: Of[A], b: Of[B], c: Of[C], d: Of[D], /, *, after: After = ()
    ) -> None: ...
    @overload
    def __init__(
        self, name: str, effect: Callable[[*tuple[A, ...]], Awaitable[T_co]], /, *arguments: Of[A], after: After = ()
    ) -> None: ...
    def __init__(self, name: str, effect: Async[..., T_co], /, *arguments: object, after: After = ()) -> None:
        self.name, self.effect, self.arguments, self.after = name, effect, arguments, after

    def __repr__(self) -> str:
        return f"<Node {self.name!r}>"

    @property
    def needs(self) -> tuple[Node[object], ...]:
        """The nodes that are done before it starts."""
        return (*(argument for argument in self.arguments if _is_node(argument)), *self.after)


Async: TypeAlias = Callable[P, Awaitable[T]]
Of: TypeAlias = Node[A] | A
After: TypeAlias = tuple[Node[object], ...]


async def compute(run: Run[E], output: Node[T], /, *, limit: int = 16) -> T:
    """Runs a node and all that it needs, at most `limit` at once, and returns its value.

    [RUN-GRAPH] Each node runs as a step with the node's name; arguments and result are as for any step. It starts when all nodes
        that it needs are recorded. A failure cancels the other nodes, as in any `TaskGroup`.

    Raises: an `ExceptionGroup` of what the steps raise.
    """
    keys.check_limit(limit)
    places = asyncio.Semaphore(limit)
    tasks: dict[Node[object], asyncio.Task[object]] = {}

    def begun(node: Node[object]) -> asyncio.Task[object]:
        if node not in tasks:
            tasks[node] = group.create_task(done(node))
        return tasks[node]

    async def done(node: Node[object]) -> object:
        needed = {one: begun(one) for one in node.needs}
        values = {one: await task for one, task in needed.items()}
        arguments = [values[one] if _is_node(one) else one for one in node.arguments]
        async with places:
            return await run.step(node.name, node.effect, *arguments)

    async with asyncio.TaskGroup() as group:
        ended = begun(output)
    return cast("T", ended.result())  # which its function returns


def _is_node(argument: object) -> TypeGuard[Node[object]]:
    return isinstance(argument, Node)
