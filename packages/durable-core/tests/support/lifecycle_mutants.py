"""Wrong engines for shutdown, signals, cancellation and readers."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-WORK-BOUNDARY", "durable_core._drain:Grace.covers", "steps begin until the grace time is over")
def _(_real, _grace, _seconds):
    return True


@breaks("RUN-WORK-BOUNDARY", "durable_core._turn:ActiveTurn._has_running_steps", "a branch at the boundary cuts off the others")
def _(_real, _turn):
    return False


@breaks("RUN-WORK-THREADS", "durable_core._thread:is_blocking", "a step begins before it has a thread")
def _(_real, _function):
    return False


@breaks("RUN-STEP-BUDGET", "durable_core._claim:Claim.top_up", "a step gets what is left of the budget")
async def _(_real, _claim, _checkpointer):
    return None
