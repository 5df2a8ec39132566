"""The five hooks through which a library builds on a workflow's pass.

They are protocols, and know nothing of how a pass replays its calls.
`durable_flow.runtime.run.current.hooks_of` returns those of a run.

| Hook | Lets a library |
| --- | --- |
| `note` | read the records, and add markers of its own |
| `attempt` | take part in each attempt of a step |
| `gate` | hold a call back until it may begin |
| `wait` | make a call that waits for something in the store |
| `turn` | learn how a worker's turn goes, and act at its end |
"""

from typing import Protocol

lazy from durable_flow.runtime.hooks.attempt import Attempts
lazy from durable_flow.runtime.hooks.gate import Gates
lazy from durable_flow.runtime.hooks.note import Notes
lazy from durable_flow.runtime.hooks.turn import Turns
lazy from durable_flow.runtime.hooks.wait import Waits

__all__ = ["Hooks"]


class Hooks(Protocol):
    """The hooks of one pass."""

    @property
    def notes(self) -> Notes:
        """The note hook."""
        ...

    @property
    def attempts(self) -> Attempts:
        """The attempt hook."""
        ...

    @property
    def gates(self) -> Gates:
        """The gate hook."""
        ...

    @property
    def waits(self) -> Waits:
        """The wait hook."""
        ...

    @property
    def turns(self) -> Turns:
        """The turn hook."""
        ...
