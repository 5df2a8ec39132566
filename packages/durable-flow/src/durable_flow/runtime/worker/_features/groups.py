"""Lets a group of `run.children` pass its idle slots to another group. [RUN-CHILDREN-STUCK]

A group is a workflow that runs a share of the items, with a share of their concurrency.
"""

from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Finish, Pause
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.view import TurnView


class Group(Feature):
    """Hands on a group's idle slots when one of its turns ends."""

    def __init__(self, turn: TurnView) -> None:
        self._turn = turn

    async def prepare(self, decision: Decision) -> Decision:
        """Hands on the slots before the parent is notified, as the parent may end right after."""
        if isinstance(decision, (Finish, Pause)):
            await self._turn.hand_on_idle_slots()
        return decision

    async def release(self, decision: Decision) -> None:
        """Hands on a failed group's slots, but only after its parent has been notified.

        Until then, a crash would make the group run its failed children again.
        """
        if isinstance(decision, Fail) and decision.is_permanent:
            await self._turn.hand_on_idle_slots()
