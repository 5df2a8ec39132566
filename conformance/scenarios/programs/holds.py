"""The operator of a trial who deals with held workflows. RUN-HISTORY

Only a deploy that has changed the steps may hold a workflow, and one remedy has to mend it.
"""

from datetime import datetime

from conformance.scenarios.programs.fleet import Fleet
from conformance.scenarios.programs.world import World
from durable_core.contract import Listed
from durable_core.errors import HistoryLeft
from durable_flow.runtime import revive
from durable_flow.runtime.history._held import held_at


class Holds:
    """The holds of one trial.

    Attributes:
        mended: When each workflow was last held before its remedy. The listing keeps that reason
            until another pass ends.
    """

    def __init__(self, world: World, fleet: Fleet, *, forces: bool) -> None:
        self._world = world
        self._store = world.store
        self._fleet = fleet
        self._forces = forces
        self._exposed: set[str] = set()  # the workflows that the old code has begun
        self._forks: set[str] = set()
        self.mended: dict[str, datetime | None] = {}

    def note_deploy(self, listed: list[Listed]) -> None:
        if self._world.program.has_changes:
            self._exposed = {one.workflow for one in listed}

    def note_fork(self, original: str, fork: str) -> None:
        """A fork runs the code of its original. It may have records of both versions."""
        if original in self._world.rolled_back:
            self._world.rolled_back.add(fork)
        elif original in self._exposed:
            self._exposed.add(fork)
            self._forks.add(fork)

    def is_held(self, one: Listed) -> bool:
        return held_at(one) is not None and one.failed_at != self.mended.get(one.workflow)

    def fault_of(self, one: Listed) -> str | None:
        """Returns what is wrong, if a workflow is held without cause."""
        if not self.is_held(one):
            return None
        if one.workflow not in self._exposed or held_at(one).error is not HistoryLeft:
            return f"unchanged code is held: {one.reason}"
        if one.workflow in self.mended:
            remedy = "a rollback" if one.workflow in self._world.rolled_back else "a force"
            return f"{remedy} does not mend a hold: {one.reason}"
        return None

    async def mend(self) -> None:
        """A rollback is for one workflow, since others may have recorded steps of the new code."""
        await self._fleet.stop()
        for one in await self._store.workflows(limit=1000):
            if not self.is_held(one) or self.fault_of(one):
                continue
            self.mended[one.workflow] = one.failed_at
            if self._forces or one.workflow in self._forks:
                self._world.is_forced = True
                is_forced = await revive(self._store, one.workflow, force=True)
                self._world.expect(is_forced, "a force is ignored", one.reason)
            else:
                self._world.rolled_back.add(one.workflow)
                await self._store.scheduler.make_due(one.workflow)
        self._fleet.start()
