"""The protocols that the `limit=` of a step implements."""

from collections.abc import Awaitable, Callable
from typing import Protocol

from durable_core._engine.claim import Claim
from durable_core._engine.suspension import Call
from durable_core.contract import Recorded, Wait


class Entrance(Protocol):
    """Where the steps of one pass get their slots under one limit."""

    async def run(
        self, call: Call, attempt: Callable[[], Awaitable[Recorded]], /
    ) -> Recorded | Wait:
        """Makes the attempt if there is a slot for it.

        Otherwise it returns how long the step has to wait.
        """
        ...

    def stop_waiting(self, call: Call, /) -> None:
        """Notes that a step which waited will not ask again."""


class Limiting(Protocol):
    """Decides when a step function may run. Limits that are equal share their entrance."""

    def entrance(self, claim: Claim, checkpointer: object, /) -> Entrance:
        """Returns a new entrance for a pass."""
        ...
