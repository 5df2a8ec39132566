"""Wrong workers for steps that use the CPU, or that outlast their timeout."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-WORK-PACED",
    "durable_flow.runtime._functions.pacing:Pacer.admit",
    "every step begins immediately",
)
async def _(_real, _pacer, _step):
    return False


@breaks(
    "RUN-WORK-OVERDUE",
    "durable_flow.runtime.worker._lease:overdue_waits",
    "a step past its timeout looks like any other",
)
def _(_real, _steps, _turn):
    return ()
