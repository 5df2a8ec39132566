"""The nodes of a graph, and their evaluation as steps."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from typing import TypeGuard, cast, overload

from durable_core import keys
from durable_core.contract import Checkpointer, Pass
from durable_core.errors import Contended, DurableError, shortened
from durable_core.frozen import add_note
from durable_flow.graph._verifying import VerifyingCheckpointer
from durable_flow.runtime import Run
from durable_flow.runtime.execution import ALIVE, BUDGET, resume


class Node[T]:
    """A step in a graph. Nothing runs until `compute` or `run_durably` needs the node's value.

    Args:
        name: The name of the step, unique within the workflow.
        function: The step function, async or plain.
        *arguments: The function's arguments. A node stands for the node's value.
        after: Nodes that have to finish first, and whose values the function does not take.

    Attributes:
        effect: The step function.
        arguments: Its arguments.

    Example:
        flight = Node("flight", book_flight, city)
        hotel = Node("hotel", book_hotel, city)
        total = Node("total", add, flight, hotel)
    """

    __slots__ = ("after", "arguments", "effect", "name")
    name: str
    effect: Callable[..., object]
    arguments: tuple[object, ...]
    after: After

    @overload
    def __init__(self, name: str, function: Async[[], T], /, *, after: After = ()) -> None: ...
    @overload
    def __init__[A](
        self, name: str, function: Async[[A], T], a: Of[A], /, *, after: After = ()
    ) -> None: ...
    @overload
    def __init__[A, B](
        self, name: str, function: Async[[A, B], T], a: Of[A], b: Of[B], /, *, after: After = ()
    ) -> None: ...
    @overload
    def __init__[A, B, C](
        self,
        name: str,
        function: Async[[A, B, C], T],
        a: Of[A],
        b: Of[B],
        c: Of[C],
        /,
        *,
        after: After = (),
    ) -> None: ...
    @overload
    def __init__[A, B, C, D](
        self,
        name: str,
        function: Async[[A, B, C, D], T],
        a: Of[A],
        b: Of[B],
        c: Of[C],
        d: Of[D],
        /,
        *,
        after: After = (),
    ) -> None: ...
    @overload
    def __init__[A](
        self,
        name: str,
        function: Callable[[*tuple[A, ...]], Awaitable[T]],
        /,
        *arguments: Of[A],
        after: After = (),
    ) -> None: ...
    # The overloads for a plain function are separate, since mypy infers no result from a union.
    @overload
    def __init__(self, name: str, function: Callable[[], T], /, *, after: After = ()) -> None: ...
    @overload
    def __init__[A](
        self, name: str, function: Callable[[A], T], a: Of[A], /, *, after: After = ()
    ) -> None: ...
    @overload
    def __init__[A, B](
        self,
        name: str,
        function: Callable[[A, B], T],
        a: Of[A],
        b: Of[B],
        /,
        *,
        after: After = (),
    ) -> None: ...
    @overload
    def __init__[A, B, C](
        self,
        name: str,
        function: Callable[[A, B, C], T],
        a: Of[A],
        b: Of[B],
        c: Of[C],
        /,
        *,
        after: After = (),
    ) -> None: ...
    @overload
    def __init__[A, B, C, D](
        self,
        name: str,
        function: Callable[[A, B, C, D], T],
        a: Of[A],
        b: Of[B],
        c: Of[C],
        d: Of[D],
        /,
        *,
        after: After = (),
    ) -> None: ...
    @overload
    def __init__[A](
        self,
        name: str,
        function: Callable[[*tuple[A, ...]], T],
        /,
        *arguments: Of[A],
        after: After = (),
    ) -> None: ...
    def __init__(
        self, name: str, function: Callable[..., object], /, *arguments: object, after: After = ()
    ) -> None:
        self.name = name
        self.effect = function
        self.arguments = arguments
        self.after = after

    def __repr__(self) -> str:
        return f"<Node {self.name!r}>"

    @property
    def needs(self) -> tuple[Node[object], ...]:
        """The nodes that are done before this node starts."""
        return (*(argument for argument in self.arguments if _is_node(argument)), *self.after)


type Async[**P, T] = Callable[P, Awaitable[T]]
type Of[A] = Node[A] | A
type After = tuple[Node[object], ...]


async def compute[E, T](run: Run[E], output: Node[T], /, *, limit: int = 16) -> T:
    """Runs a node and all dependencies, at most `limit` concurrently, and returns the value.

    [RUN-GRAPH] Each node runs as a step with the node's name; arguments and result are as for any
        step. A node starts when all its dependencies are recorded. A failure cancels the other
        nodes, as in any `TaskGroup`.

    Args:
        run: The workflow's `Run`.
        output: The node whose value is returned.
        limit: The maximum number of nodes that run concurrently.

    Returns:
        The value of `output`.

    Raises:
        ExceptionGroup: The steps' exceptions.
        ValueError: `limit` is less than 1.

    Example:
        total = Node("total", add, Node("flight", flight, city), Node("hotel", hotel, city))
        price = await compute(run, total)
    """
    keys.check_limit(limit)

    async def step(node: Node[object], arguments: list[object]) -> object:
        return await run.step(node.name, node.effect, *arguments)

    return await _evaluate(output, step, limit)


async def run_durably[T, E](
    output: Node[T],
    checkpointer: Checkpointer[E],
    holder: Pass,
    /,
    *,
    limit: int = 16,
    budget: timedelta = BUDGET,
    alive: timedelta = ALIVE,
) -> T:
    """Runs a graph over a bare checkpointer, without a workflow function or a worker.

    Nodes need no parser and no annotation: each result is compared with the value read back from
    the store. Plain arguments are not recorded, so give every pass the same arguments. The caller
    claims the workflow before and releases the claim afterwards.

    [RUN-GRAPH-VERIFIED] A result that does not come back from the codec type for type is refused
        before being recorded, and the error names the node. Every node that needs a result gets a
        separate copy.
    [RUN-GRAPH-CONTENDED] When the store holds another result for a node than this pass wants to
        record, `Contended` is raised, and no node that needs the result starts.

    Args:
        output: The node whose value is returned.
        checkpointer: Where the results are recorded, each under the node's name.
        holder: The result of `checkpointer.claim(workflow, budget, alive)`.
        limit: The maximum number of nodes that run concurrently.
        budget: As given to `claim`.
        alive: As given to `claim`.

    Returns:
        The value of `output`.

    Raises:
        Fenced: Another pass has taken the workflow.
        Contended: Another pass recorded a node first.
        NotEncodable: A result does not survive the codec.
        Exception: The exception of the first failed node, with a note naming the node. The other
            nodes are cancelled.

    Example:
        ```python
        total = Node("total", add, Node("flight", flight, city), Node("hotel", hotel, city))
        price = await run_durably(total, checkpointer, holder)
        ```
    """
    keys.check_limit(limit)
    verifying = VerifyingCheckpointer(checkpointer)
    values: list[T] = []

    async def workflow_function(run: Run[E]) -> None:
        async def step(node: Node[object], arguments: list[object]) -> object:
            verifying.nodes.add(node.name)
            pairs = zip(node.arguments, arguments, strict=True)
            copies = [
                checkpointer.roundtrip(value) if _is_node(given) else value
                for given, value in pairs
            ]
            try:
                return await run.step(node.name, node.effect, *copies, returns=object)
            except Exception as error:
                add_note(error, f"in node {node.name!r} of workflow {holder.workflow!r}")
                raise

        values.append(await _evaluate(output, step, limit))

    records = await checkpointer.load(holder.workflow)
    # With a recorded outcome the function would not run, and that outcome may be of another node.
    records.pop(keys.OUTCOME, None)
    try:
        await resume(
            cast("Checkpointer[E]", verifying),
            holder,
            workflow_function,
            budget=budget,
            alive=alive,
            records=records,
        )
    except BaseExceptionGroup as group:
        failure = _primary_failure(group.exceptions)
    else:
        if not values:
            raise DurableError(
                f"workflow {holder.workflow!r} was cancelled, so its graph does not run"
            )
        return values[0]
    raise failure  # outside `except`, so that the group does not become its context


def _primary_failure(failures: Sequence[BaseException]) -> BaseException:
    """Returns the failure to raise, with the others as notes.

    An error showing that another pass is advancing the workflow comes first.
    """
    primary = min(failures, key=lambda failure: not isinstance(failure, Contended))
    for other in failures:
        if other is not primary:
            add_note(primary, f"another node failed with {shortened(other)}")
    return primary


async def _evaluate[T](
    output: Node[T], step: Callable[[Node[object], list[object]], Awaitable[object]], limit: int
) -> T:
    """Calls `step` for each node with the values of the node's arguments, in dependency order."""
    slots = asyncio.Semaphore(limit)
    tasks: dict[Node[object], asyncio.Task[object]] = {}

    def task_of(node: Node[object]) -> asyncio.Task[object]:
        if node not in tasks:
            tasks[node] = group.create_task(run_node(node))
        return tasks[node]

    async def run_node(node: Node[object]) -> object:
        needed = {one: task_of(one) for one in node.needs}
        values = {one: await task for one, task in needed.items()}
        arguments = [values[one] if _is_node(one) else one for one in node.arguments]
        async with slots:
            return await step(node, arguments)

    async with asyncio.TaskGroup() as group:
        final = task_of(output)
    return cast("T", final.result())  # the result of the function of `output`, a `Node[T]`


def _is_node(argument: object) -> TypeGuard[Node[object]]:
    return isinstance(argument, Node)
