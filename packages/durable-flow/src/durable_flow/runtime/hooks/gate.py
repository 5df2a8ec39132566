"""The gate hook: holds a call back until it may begin.

A `Limiting` is the `limit=` of single steps. A `Guard` is asked about every new call of a pass.
Neither is asked about a call that has its record, so neither has to be deterministic.
"""

from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import AbstractContextManager
from typing import Protocol

from durable_core.contract import Recorded, Wait
from durable_flow.runtime._claim import Claim

__all__ = ["Entrance", "GatedCall", "Gates", "Guard", "Limiting"]


class GatedCall(Protocol):
    """A call at a gate. A gate that returns a `Wait` is asked again when that wait ends.

    The object is hashable, and stays the same for as long as the call is open in this pass.

    Attributes:
        poll: The seconds after which a wait ends early, if the pass is still running by then.
    """

    poll: float | None

    @property
    def key(self) -> str:
        """The name of the call."""
        ...

    @property
    def is_waiting(self) -> bool:
        """Whether the call is in a wait. That includes a woken call which has yet to run."""
        ...

    @property
    def is_woken(self) -> bool:
        """Whether the call's wait has ended, and the call has yet to run."""
        ...

    def go_on(self) -> None:
        """Ends the call's wait early. Does nothing if there is none."""

    def follow(self, wait: Wait, /) -> None:
        """Declares that `go_on` will end this wait, so that a change in the store need not."""

    async def complete[T](self, request: Coroutine[object, object, T], /) -> T:
        """Awaits a request to the store to its end, even if the call is cancelled meanwhile.

        The cancellation is raised afterwards. A store may still carry out a cancelled request, and
        so grant a slot after the gate has freed it.
        """
        ...

    def checking(
        self, before_function: Callable[[], Awaitable[None]], take_extra_time: Callable[[], float]
    ) -> AbstractContextManager[None]:
        """Returns a block for an attempt, which may begin long after the gate has let it through.

        Args:
            before_function: Is awaited in the function's context, just before the function begins.
                An exception leaves the attempt unrecorded, and is raised in `Entrance.run`.
            take_extra_time: Is called when the step's `timeout` expires. Returns the seconds for
                which the gate has held the function up since the last call, which the step gets on
                top.
        """
        ...


class Entrance(Protocol):
    """Where the steps of one pass get their slots under one limit."""

    async def run(
        self, call: GatedCall, attempt: Callable[[], Awaitable[Recorded]], /
    ) -> Recorded | Wait:
        """Makes the attempt if a slot is free.

        Otherwise the result is how long the step has to wait.
        """
        ...

    def stop_waiting(self, call: GatedCall, /) -> None:
        """Notes that a step which waited will not ask again."""


class Limiting(Protocol):
    """Decides when a step function may run. Equal limits share an entrance."""

    def entrance(self, claim: Claim, checkpointer: object, /) -> Entrance:
        """Returns a new entrance for a pass."""
        ...


class Guard(Protocol):
    """Keeps the new calls of a pass waiting, as `run.hold` does until its block has slots."""

    async def admit(self, call: GatedCall, /) -> Wait | None:
        """Returns what a new call or attempt has to wait for, or `None` if the call may begin.

        It sees the context variables of the code that has made the call.
        """
        ...

    def before_wait(self, call: GatedCall, wait: Wait, /) -> Wait:
        """Returns what a step waits for, in place of `wait`."""
        ...

    def has_reached(self, key: str, /) -> bool:
        """Returns whether the pass has come to the block with this key."""
        ...

    @property
    def is_unsettled(self) -> bool:
        """Whether `settle` has something to do, and is not doing it."""
        ...

    async def settle(self, *, is_repeated: bool = False) -> None:
        """Frees the slots of the blocks that have ended.

        With `is_repeated` the next pass may take another path than the exceptions of this pass.
        """


class Gates(Protocol):
    """The guard of one pass, and what a guard has to know before it takes or frees a slot."""

    @property
    def guard(self) -> Guard | None:
        """The guard that is installed."""
        ...

    def install(self, guard: Guard, /) -> None:
        """Gives the pass its guard.

        Raises: `Misconfigured` if it has another one. The first `run.hold` installs its own.
        """

    @property
    def is_over(self) -> bool:
        """Whether the pass has ended. A block that it leaves now is still open in the next pass."""
        ...

    def is_in_step(self, call: GatedCall | None = None, /) -> bool:
        """Returns whether a step function has made `call` or, without one, is the caller."""
        ...

    @property
    def running_steps(self) -> Collection[str]:
        """The steps whose functions are running."""
        ...

    @property
    def failed_steps(self) -> Collection[str]:
        """The steps that have raised their own exception, and whose failure is not settled yet."""
        ...

    def may_be_retried(self, step: str, /) -> bool:
        """Returns whether the worker may yet withdraw a step's exception, and run it again."""
        ...

    async def catch_up(self, call: GatedCall, /) -> None:
        """Waits until the workflow has seen all that is recorded, which may cancel a new call."""

    async def will_go_on(self) -> bool:
        """Waits until no task of the workflow can run, and returns false if it has failed."""
        ...

    def expose(self, call: GatedCall, /) -> Wait | None:
        """Keeps a step that waits in a cleanup from delaying a cancellation. For `before_wait`.

        The step raises `Cancelled`, unless its task has already got that.

        Returns: What the step has to wait for instead, if anything.
        """
        ...
