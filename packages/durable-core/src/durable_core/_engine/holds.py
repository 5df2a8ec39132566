"""The check that a pass makes before a call without a record begins, for `run.hold`."""

from typing import Protocol

from durable_core._engine.suspension import Call
from durable_core.contract import Wait, offers
from durable_core.history._holds import Held


class Guard(Protocol):
    """The holds of a pass. They keep new calls waiting until the enclosing blocks have slots."""

    async def admit(self, call: Call, /) -> Wait | None:
        """Returns what a new call or attempt has to wait for, or `None` if the call may begin."""
        ...

    def before_wait(self, call: Call, wait: Wait, /) -> Wait:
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


class Enclosing(Protocol):
    """Describes the blocks of `run.hold`, for the children inside. [RUN-HOLD-CHILDREN]"""

    def holds_around(self) -> list[Held]:
        """Returns the holds of the blocks around the caller."""
        ...

    def has_left(self, held: Held, /) -> bool:
        """Returns whether the workflow has left the block of a hold without an exception."""
        ...


def as_enclosing(holds: object) -> Enclosing | None:
    """Returns the holds of a pass, if it has any and they know their blocks."""
    return holds if offers(holds, Enclosing) else None
