"""`CallingStep`: all that code inside a step function knows of the engine."""

from typing import TYPE_CHECKING, Protocol, cast

from durable_core.engines.steps import refuse_in_small_engine
from durable_core.errors import Misconfigured
from durable_flow.runtime._functions.scope import running, scope

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

    from durable_core.contract import Recorded
    from durable_core.errors import StepFailed, TooLarge
    from durable_flow.runtime._functions.streams import Stream
    from durable_flow.runtime._steps.checkpoints import StepCheckpoints
    from durable_flow.runtime.hooks._policies import FlowPolicy
    from durable_flow.runtime.hooks.note import Notes


class CallingStep(Protocol):
    """A step of a pass, with the attempt that is running, if any.

    A task that the step function has left behind finds its step too. Keep no reference to it.
    """

    @property
    def key(self) -> str:
        """The name of the step."""
        ...

    @property
    def notes(self) -> Notes:
        """The records of its workflow. Their claim has the store."""
        ...

    @property
    def policy(self) -> FlowPolicy:
        """How it differs from an ordinary step."""
        ...

    @property
    def loop(self) -> AbstractEventLoop:
        """The event loop of the store, and of an async step function."""
        ...

    @property
    def stream(self) -> Stream:
        """What the pass has yet to publish."""
        ...

    @property
    def is_to_stop(self) -> bool:
        """Whether the attempt was cancelled, or has timed out."""
        ...

    @property
    def checkpoints(self) -> StepCheckpoints | None:
        """What `open_checkpoints` has returned in this attempt."""
        ...

    def open_checkpoints(self) -> StepCheckpoints | None:
        """Returns the writer that the attempt's end closes, or `None` if no attempt runs."""
        ...

    def keep_bound(self, error: BaseException) -> None:
        """Has the worker log an error that the function has caught with what it has bound."""

    def would_be_excused(self, error: BaseException) -> bool:
        """Returns whether a worker that stops would leave an attempt that raises this uncounted."""
        ...

    def note_commit(self, sent: float, recorded: Recorded) -> None:
        """Notes the step's record, which a transaction that began at `sent` has committed."""

    async def record_too_large(self, refused: TooLarge) -> StepFailed:
        """Records a refused result as the failure of the step, and returns that."""
        ...


class _Run(Protocol):
    @property
    def workflow(self) -> str: ...

    def _step_named(self, key: str) -> CallingStep: ...


def calling_step(call: str) -> CallingStep | None:
    """Returns the step whose function is the caller, or `None` outside a workflow.

    Raises: `Misconfigured` in a workflow function, with the name of the `call`.
    """
    held = running.get()
    run = None if held is None else cast("_Run | None", held())  # as the pass has set it
    if run is None:
        refuse_in_small_engine(call)
        return None
    key = scope.get()
    if not isinstance(key, str):
        raise Misconfigured(
            f"workflow {run.workflow!r} calls {call}() directly, but it is only for step functions"
        )
    return run._step_named(key)  # pyright: ignore[reportPrivateUsage]
