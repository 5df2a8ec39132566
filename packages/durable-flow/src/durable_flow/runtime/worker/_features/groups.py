"""Lets a group of `run.children` hand on its idle slots when a turn ends. [RUN-CHILDREN-STUCK]"""

from durable_flow.runtime.worker._endings.decisions import Decision, Fail, Finish, Pause
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.view import TurnView


class Group(Feature):
    """One turn of a group."""

    def __init__(self, turn: TurnView) -> None:
        self._turn = turn

    async def prepare(self, decision: Decision) -> Decision:
        """Comes before the report of the end, after which a group above may end too."""
        if isinstance(decision, (Finish, Pause)):
            await self._turn.hand_on_idle_slots()
        return decision

    async def release(self, decision: Decision) -> None:
        """Comes after the report of a failure. Until then, a crash runs failed children again."""
        if isinstance(decision, Fail) and decision.is_permanent:
            await self._turn.hand_on_idle_slots()
