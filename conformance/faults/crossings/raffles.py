"""Children: a raffle collects the tickets that its rounds draw.

The rounds start one after the other. Of starts in parallel, a failover may still lose one.
"""

from typing import Final

from conformance.faults.crossings.draws import draw
from durable_flow.runtime import Run

RAFFLE: Final = "raffle"
ROUND: Final = "round"
_ROUNDS: Final = 3


async def raffle(run: Run[object]) -> dict[str, str]:
    """Returns the result of each child, by its id."""
    children = [f"{ROUND}/{run.workflow}/{number}" for number in range(_ROUNDS)]
    return {child: await run.child(child, child, returns=str) for child in children}


async def one_round(run: Run[object]) -> str:
    """Returns its ticket."""
    return await run.step("draw", draw)
