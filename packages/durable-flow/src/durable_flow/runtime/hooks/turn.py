"""The turn hook: how far a worker's turn has come, and its end."""

from collections.abc import Callable
from typing import Protocol

from durable_flow.runtime.hooks.note import Notes

__all__ = ["TurnListener", "Turns"]


class TurnListener(Protocol):
    """Keeps what a library knows of one pass, which lasts several turns if it is cached."""

    async def after_turn(self, *, is_waiting: bool) -> None:
        """Runs under the claim of each worker's turn that does not finish the workflow.

        It may be called again for the same turn, or after a crash not at all. An exception is
        ignored. The listeners of a turn are cancelled once they have taken half of the lease.

        Args:
            is_waiting: Whether the workflow now waits. Otherwise it has failed, or is requeued.
        """


class Turns(Protocol):
    """The turns of one pass, as the workflow function sees them."""

    @property
    def is_closing(self) -> bool:
        """Whether the function's calls have no effect, as in a `finally` that a wait unwinds."""
        ...

    @property
    def is_suspending(self) -> bool:
        """Whether the pass is closing because the workflow waits."""
        ...

    @property
    def has_ended(self) -> bool:
        """Whether the turn is over, so that the caller is a task or a callback that outlives it."""
        ...

    def listener[Listener: TurnListener](self, create: Callable[[Notes], Listener], /) -> Listener:
        """Returns what `create` has made for this pass, and calls it at the first use."""
        ...

    def never_cache(self) -> None:
        """Has the next turn replay the workflow."""
