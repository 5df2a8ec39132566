"""The wrong engines for workflows whose code has changed."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_core._engine.order.recorded:OrderLog.is_past",
    "an added call overtakes what it has lost to",
)
def _(real, log, note):
    return True
