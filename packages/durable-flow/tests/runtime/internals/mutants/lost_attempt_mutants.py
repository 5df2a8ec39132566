"""Wrong engines for attempts that are lost or cut off."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ATTEMPT = "durable_flow.runtime._engine.steps.attempt:StepAttempt"
REVIVAL = "durable_flow.runtime._engine.records.revival"
REVIVALS = "durable_flow.runtime._operations.revivals"


@breaks("RUN-STEP-LOST", f"{ATTEMPT}._note_attempt", "an attempt has no marker")
async def _(_real, _attempt):
    return None


@breaks("RUN-STEP-LOST-REVIVE", f"{REVIVAL}:reserve_for_revive", "a crash renews the attempts")
async def _(_real, *_arguments):
    return set()


@breaks("RUN-STEP-LOST-REVIVE", f"{REVIVAL}:reserve_for_revive", "a sibling needs its own revival")
async def _(real, records, failed, _interrupted):
    return await real(records, failed, set()) & failed


@breaks(
    "RUN-STEP-LOST-REVIVE",
    "durable_flow.runtime.history._revivals:tried_since_revival",
    "a second cancel renews the attempts",
)
def _(_real, _records):
    return set()


@breaks("RUN-STEP-LOST-REVIVE", f"{REVIVALS}:note_revival", "revive counts as a second cancel")
async def _(_real, *_arguments):
    return None


@breaks("RUN-WORK-CUT-OFF", f"{ATTEMPT}._keep_interruption", "nothing is noted")
def _(_real, *_arguments):
    return None
