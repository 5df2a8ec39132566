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

    A task that outlives the step function that created it also finds this object. Do not keep a
    reference to it.
    """

    @property
    def key(self) -> str:
        """The name of the step."""
        ...

    @property
    def notes(self) -> Notes:
        """The records of the step's workflow. The store is at `notes.claim.store`."""
        ...

    @property
    def policy(self) -> FlowPolicy:
        """How the step differs from an ordinary one, such as for a job or an undo."""
        ...

    @property
    def loop(self) -> AbstractEventLoop:
        """The event loop of the store, and of an async step function."""
        ...

    @property
    def stream(self) -> Stream:
        """The entries from `tell` that the pass has yet to publish."""
        ...

    @property
    def is_to_stop(self) -> bool:
        """Whether the attempt was cancelled, or has timed out."""
        ...

    @property
    def checkpoints(self) -> StepCheckpoints | None:
        """The checkpoint writer, if `open_checkpoints` was called in this attempt."""
        ...

    def open_checkpoints(self) -> StepCheckpoints | None:
        """Returns the attempt's checkpoint writer, or `None` if no attempt is running.

        The writer is closed when the attempt ends.
        """
        ...

    def keep_bound(self, error: BaseException) -> None:
        """Saves the step's context variables for the log of an error that the function caught."""

    def would_be_excused(self, error: BaseException) -> bool:
        """Returns whether an attempt with this error would not count, due to a shutdown."""
        ...

    def note_commit(self, sent: float, recorded: Recorded) -> None:
        """Notes the step's record, which a transaction that began at `sent` has committed."""

    async def record_too_large(self, refused: TooLarge) -> StepFailed:
        """Records a result that is too large as the step's failure, and returns that failure."""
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
    # The cast holds because a pass only ever puts its `Run` into `running`.
    run = None if held is None else cast("_Run | None", held())
    if run is None:
        refuse_in_small_engine(call)
        return None
    key = scope.get()
    if not isinstance(key, str):
        raise Misconfigured(
            f"workflow {run.workflow!r} calls {call}() directly, but it is only for step functions"
        )
    return run._step_named(key)  # pyright: ignore[reportPrivateUsage]
