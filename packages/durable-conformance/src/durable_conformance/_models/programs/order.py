"""Checks the order of deliveries, which is wrong only beyond the tolerance of SCH-NEXT-OLDEST."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from itertools import permutations

from durable_conformance._models.programs.freedoms import Freedoms
from durable_conformance._models.programs.table import LEASE, SOON, ZERO
from durable_conformance._support.expect import Broken, answers, holds
from durable_core.contract import Durable
from durable_core.keys import INPUT

_CROWD = 600  # filler workflows: more than twice the tolerance of SCH-NEXT-OLDEST


class Overtaken(Broken):
    """A workflow was delivered before one that was far ahead of it in the queue."""

    def __init__(self, early: str, late: str) -> None:
        promised = "begin takes first what is due longest, with its priority (DUR-ARRIVE-AHEAD)"
        super().__init__(promised, f"{late!r} before {early!r}")
        self.early = early
        self.late = late


def ranks_of(freedoms: Freedoms, queue: str) -> dict[str, datetime]:
    """Returns each due workflow's due time less its priority, unless that is unspecified."""
    model = freedoms.model
    return {
        state.workflow: state.wakeup.due - state.ledger.ahead
        for state in map(model.state, model.due(queue))
        if state.wakeup and not state.wakeup.receipt and state.workflow not in freedoms.unranked
    }


def check_order(ranks: Mapping[str, datetime], taken: Sequence[str]) -> None:
    """Raises `Overtaken` if a workflow was left although it was far ahead of a taken one."""
    for early, late in _far_apart(ranks):
        if late in taken and early not in taken:
            raise Overtaken(early, late)


async def confirm(
    suspicion: Overtaken, store: Durable[object], ranks: Mapping[str, datetime]
) -> None:
    """Raises `suspicion` if the wrong order persists with many workflows between the two."""
    if (suspicion.early, suspicion.late) not in _far_apart(ranks):
        return  # the store has delivered other workflows in this repeat
    for number in range(_CROWD):
        ahead = await store.scheduler.now() - ranks[suspicion.early] - SOON / 8
        await answers(store.arrive(f"crowd/{number}", INPUT, None, ahead=ahead), "arrive")
    first_half: list[str] = []
    while len(first_half) < _CROWD / 2:
        turns = await answers(store.begin(ZERO, LEASE, limit=10), "begin")
        holds(bool(turns), "begin takes a workflow that is due", turns)
        first_half += [turn.holder.workflow for turn in turns]
    if suspicion.early not in first_half or suspicion.late in first_half:
        raise suspicion


def _far_apart(ranks: Mapping[str, datetime]) -> list[tuple[str, str]]:
    pairs = permutations(ranks, 2)
    return [(early, late) for early, late in pairs if ranks[early] + SOON / 4 < ranks[late]]
