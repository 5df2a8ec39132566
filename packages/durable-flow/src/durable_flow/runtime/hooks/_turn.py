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
        """What a feature has left with `TurnView.hand_to_pass`, or `None`, as without a worker."""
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
        """Has the log say `name` for the call `hidden`, which the caller makes next."""

    def relay(self, find_obstacle: FindObstacle, module: str, /) -> Relay:
        """Lets the calling task run the workflow function in a thread.

        Args:
            find_obstacle: Decides whether the cache may keep that thread.
            module: Where the calls and their outcomes are passed on. Its blocks do not count.
        """
        ...

    def on_stray_signal(self, warn: Callable[[str, str], None], /) -> None:
        """Has `warn` called if the workflow pauses for messages, with a signal and no wait for one.

        It gets the workflow and the signal's key.
        """

    def note_handled(self) -> None:
        """Notes that no `await` comes before the calling task has handled what it has just read."""

    def leave_to_next_iteration(self, read: str, /) -> bool:
        """If the function has returned `Again`, keeps a read's messages and returns true."""
        ...
