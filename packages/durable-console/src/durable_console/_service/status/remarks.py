"""What a list says of its workflows beyond their status: obstacles, holds and cancellations."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field

from durable_console._service.reading.cancellations import find_cancelling, find_outliving
from durable_console._service.status.obstacles import Conditions, Obstacle, may_be_kept
from durable_core import Store
from durable_core.contract import Listed
from durable_flow.runtime._interface.histories import HeldAt, held_at


@dataclass(frozen=True, slots=True)
class Remarks:
    """The obstacles of some workflows by id, and the ids of those that are being cancelled.

    `outliving` are those of the latter whose step has not stopped. `held` says by id what holds
    a workflow.
    """

    obstacles: Mapping[str, Obstacle] = field(default_factory=dict[str, Obstacle])
    cancelling: Set[str] = frozenset()
    outliving: Set[str] = frozenset()
    held: Mapping[str, HeldAt] = field(default_factory=dict[str, HeldAt])

    def state_of(self, workflow: str, state: str) -> str:
        """Returns the state to show: "cancelling" from the request until the workflow ends."""
        if workflow in self.cancelling:
            return "cancelling"
        return "held" if workflow in self.held else state

    @property
    def distinct_obstacles(self) -> list[Obstacle]:
        """Each obstacle once, the faults first."""
        return sorted(dict.fromkeys(self.obstacles.values()), key=lambda one: not one.is_fault)


async def read_remarks(store: Store, workflows: Sequence[Listed]) -> Remarks:
    """Returns the remarks on some workflows. It reads only what their states call for."""
    obstacles: dict[str, Obstacle] = {}
    if kept := [one for one in workflows if may_be_kept(one)]:
        conditions = await Conditions.read(store)
        obstacles = {one.workflow: found for one in kept if (found := conditions.find(one))}
    unended = [one.workflow for one in workflows if one.state not in ("finished", "failed")]
    cancelling = await find_cancelling(store, unended)
    cancelled = [one for one in workflows if one.workflow in cancelling]
    outliving = {one.workflow for one in await find_outliving(store, cancelled)}
    held = {one.workflow: at for one in workflows if (at := held_at(one))}
    return Remarks(obstacles, cancelling, outliving, held)
