"""The wrong engines for size limits, `each` with many items, and cached workflows."""

from durable_core.errors import StepFailed
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-SIZE", "durable_core.codec:Coding._measure", "characters count as bytes")
def _(real, *arguments):
    return None


@breaks(
    "RUN-SIZE-STEP",
    "durable_core._engine.records:Records.record_too_large",
    "a refused result leaves no record",
)
async def _(real, records, key, refused):
    return StepFailed(refused.workflow, key, "TooLarge", refused.reason)


@breaks("RUN-EACH-LAZY", "durable_core._engine.each:Window.__init__", "every item has a task")
def _(real, window, step, names, items, at_once):
    real(window, step, names, items, len(items))
