"""The members of the turn hook that only flow uses."""

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from durable_flow.runtime.history import History
from durable_flow.runtime.hooks._relay import FindObstacle, Relay
from durable_flow.runtime.hooks.turn import Turns


class FlowTurns(Turns, Protocol):
    """What `durable_flow.runtime._turns_of.turns_of` returns."""

    @property
    def handover(self) -> object:
        """What a feature gave to `TurnView.hand_to_pass`, or `None`, as without a worker."""
        ...

    @property
    def earlier(self) -> History:
        """The records that earlier turns have left. Their values are not copies."""
        ...

    @property
    def calls(self) -> Collection[str]:
        """The names of the calls that the function has made so far, whatever became of them.

        A replayed call counts. Whether a call that has raised has a record is up to the engine.
        """
        ...

    def chosen_context(self, workflow: str, /) -> Mapping[str, object] | None:
        """Returns the context for another workflow, if the function is in a `carrying` block."""
        ...

    async def waiters(self) -> list[str]:
        """Returns the workflows that have begun to wait for this one's end, as the store has it."""
        ...

    def name_in_log(self, hidden: str, name: str, /) -> None:
        """Makes the log show `name` for the call named `hidden`, which the caller makes next."""

    def relay(self, find_obstacle: FindObstacle, module: str, /) -> Relay:
        """Lets the calling task run the workflow function in a thread.

        Args:
            find_obstacle: Decides whether the cache may keep that thread.
            module: The module that passes calls and results between the thread and the task. Its
                `finally` and `with` blocks do not keep the workflow out of the cache.
        """
        ...

    def on_stray_signal(self, warn: Callable[[str, str], None], /) -> None:
        """Calls `warn` if the workflow pauses for messages, but has a signal that no wait reads.

        `warn` gets the workflow's id and the signal's key.
        """

    def note_handled(self) -> None:
        """Declares that the calling task handles what it has just read before its next `await`."""

    def leave_to_next_iteration(self, read: str, /) -> bool:
        """If the function has returned `Again`, leaves a read's messages to the next iteration.

        Returns whether it has done so.
        """
        ...
