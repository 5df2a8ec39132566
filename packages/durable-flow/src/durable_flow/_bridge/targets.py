"""What the methods of a blocking client take first: an id, a workflow, a job or an entity."""

from collections.abc import Awaitable, Callable
from typing import Concatenate, Never, Protocol, cast

from durable_core.errors import Misconfigured, shortened
from durable_flow.workflows import Key, Workflow

type AnyWorkflow = Workflow[Never, object]


class AnyJob(Protocol):
    """A job, whatever its parameters."""

    @property
    def workflow(self) -> AnyWorkflow:
        """The job as a workflow."""
        ...


class HasWorkflow[Input, Result](Protocol):
    """A job, with the types of its input and its result."""

    @property
    def workflow(self) -> Workflow[Input, Result]:
        """The job as a workflow."""
        ...


type Keyed = AnyWorkflow | AnyJob


class Sends[**P](Protocol):
    """An `Entity`. It is a protocol here, because the package of entities imports this one."""

    async def send(self, store: Never, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Sends a message."""

    async def state(self, store: Never, key: Key, /) -> object:
        """Returns a state."""


type Receiver[A] = Sends[Concatenate[Key, A, ...]]
"""An entity that takes an `A`. For a protocol of `A` itself, pyright would widen a `Literal`."""


def is_entity(receiver: object) -> bool:
    """Returns whether this is a `Receiver`."""
    return hasattr(receiver, "workflow_name") and hasattr(type(receiver), "state")


def workflow_of[A, T](given: Workflow[A, T] | HasWorkflow[A, T] | str, call: str) -> Workflow[A, T]:
    """Returns a workflow, or that of a job. `call` names the method. Raises: `Misconfigured`."""
    if isinstance(given, str) or not hasattr(given, "workflow_name") or is_entity(given):
        raise Misconfigured(f"{call}() takes a @workflow or a @job, not {given!r}")
    return given if isinstance(given, Workflow) else given.workflow


def id_from(call: str, workflow: Keyed | Sends[...] | str, key: tuple[Key, ...]) -> str:
    """Returns the id that a call's arguments name: an id, or a workflow or job and its key."""
    if not key and not callable(workflow):
        return cast("str", workflow)  # the function that gets the id checks its type
    if len(key) != 1 or not hasattr(workflow, "workflow_name"):
        given = ", ".join(shortened(one) for one in (workflow, *key))
        raise TypeError(
            f"{call}() takes an id, or a @workflow or job and its key, and was given {given}"
        )
    return cast("AnyWorkflow", workflow).id(*key)  # a job has an `id` method too


def typed_form[T](
    function: Callable[..., Awaitable[T]], workflow: object, args: tuple[object, ...]
) -> Callable[..., Awaitable[T]]:
    """Returns a function of a store and options: `function`, or the workflow's matching method."""
    target = function
    if hasattr(workflow, "workflow_name"):
        target = getattr(workflow, function.__name__)
    elif callable(workflow):
        name = getattr(workflow, "__name__", "function")
        raise Misconfigured(
            f"{function.__name__}() was given the function {name}: decorate it with @workflow, or "
            f"give an id such as '{name}/42'"
        )
    else:
        args = (workflow, *args)

    def call(store: object, **options: object) -> Awaitable[T]:
        return target(store, *args, **options)

    return call
