"""Wrong holds."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

HOLDS = "durable_flow.limit._holds:Holds"
SLOTS = "durable_flow.runtime._hold_slots:HoldSlots"
GATES = "durable_flow.runtime._engine.hooks.gate:GatesOfPass"


@breaks("RUN-HOLD", f"{SLOTS}.has_slot", "the history says whether a workflow has the slot")
async def _(_real, *_arguments):
    return True


@breaks("RUN-HOLD-LEAVE", f"{HOLDS}.settle", "only the workflow's end frees a slot")
async def _(_real, *_arguments, **_options):
    return None


@breaks("RUN-HOLD-LEAVE", f"{GATES}.may_be_retried", "a failing branch lets its sibling in")
def _(_real, *_arguments):
    return False


@breaks("RUN-HOLD-LEAVE", f"{GATES}.will_go_on", "the workflow's own exception lets a sibling in")
async def _(_real, *_arguments):
    return True


@breaks("RUN-HOLD-CANCEL", f"{HOLDS}.before_wait", "a hold in a cleanup keeps a cancellation out")
def _(_real, _holds, _call, wait):
    return wait


@breaks("RUN-HOLD-CANCEL", f"{HOLDS}._has_sibling_inside", "it lands on any hold in a cleanup")
def _(_real, _holds, _block):
    return True


@breaks("RUN-HOLD-NESTED", "durable_flow.limit._holds:_blocks_around", "no block is around a call")
def _(_real, _claim):
    return []


@breaks(
    "RUN-HOLD-WHOLE",
    "durable_flow.limit._holds:Block.hold_until_end",
    "the limit is an added step for a workflow that began without it",
)
async def _(_real, block):
    await block.__aenter__()


@breaks("RUN-HOLD-ENDS", "durable_flow.runtime.history._holds:open_holds", "an end finds no hold")
def _(_real, *_arguments):
    return []


@breaks(
    "RUN-HOLD-ABANDONED",
    "durable_flow.runtime._operations.ended_holders:_has_ended",
    "a waiter takes a holder that has finished for a living one",
)
def _(_real, *_arguments):
    return False


@breaks(
    "RUN-HOLD-ABANDONED",
    "durable_flow.runtime._operations.held_children:has_failed",
    "a waiter takes a living holder for a failed one",
)
async def _(_real, *_arguments):
    return True


@breaks(
    "RUN-HOLD-UNREACHED",
    "durable_flow.runtime.execution._holds:_free_unreached",
    "a block that a deploy has removed keeps its slot",
)
async def _(_real, *_arguments, **_options):
    return None


@breaks("RUN-HOLD-CHANGED", f"{HOLDS}._predecessor_of", "a limit that has moved is taken anew")
def _(_real, *_arguments):
    return None


@breaks("RUN-HOLD-CHANGED", f"{HOLDS}._has_any_slot", "a holder waits for an added outer limit")
async def _(_real, *_arguments):
    return False


@breaks(
    "RUN-STEP-ABSENT",
    "durable_flow.limit._slots:InOrder._pass_over_absent",
    "a waiter does not notice that a slot stands idle",
)
async def _(_real, *_arguments):
    return False


GRANT = "durable_flow.limit._late:_Grant"


@breaks("RUN-STEP-RATE-LATE", f"{GRANT}.use", "an attempt begins however old its slot is")
async def _(_real, _grant):
    return True


@breaks("RUN-STEP-RATE-LATE", f"{GRANT}._take_over", "steps without a thread have all slots")
async def _(_real, _grant):
    return False


@breaks("RUN-STEP-RATE-CONNECTION", f"{GRANT}.resume", "a function goes on with its old slot")
async def _(_real, _grant):
    return True


@breaks("RUN-JOB-LIMITS", "durable_flow.limit._of_job:_limit_of_step", "only the last rate counts")
def _(_real, _outer, last):
    return last


CHILDREN = "durable_flow.runtime._operations.held_children"


@breaks("RUN-HOLD-CHILDREN", f"{CHILDREN}:bequeath", "a deletion forgets the children")
async def _(_real, *_arguments):
    return None


@breaks(
    "RUN-HOLD-CHILDREN", f"{CHILDREN}:is_still_held_after_failure", "a waiter does not see them"
)
async def _(_real, *_arguments):
    return False


@breaks("RUN-HOLD-CHILDREN", f"{CHILDREN}:waits_for", "a child that wants the slot keeps it taken")
async def _(_real, *_arguments):
    return False
