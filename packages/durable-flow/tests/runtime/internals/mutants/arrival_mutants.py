"""Wrong engines for the clauses about what counts from its arrival."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ARRIVAL = "durable_flow.runtime._engine.cancellation.arrival"
CANCELLATION = "durable_flow.runtime._engine.cancellation.cancellation:Cancellation"
CANCELLED_PARENT = "durable_flow.runtime.worker._cancelled_parent"
CHILDREN = "durable_flow.runtime._engine.children.children"
FINALIZATION = "durable_flow.runtime.worker._finalization"
LATE_SHIELDS = "durable_flow.runtime._engine.cancellation.late_shields"
SIGNAL = "durable_flow.runtime.client._signal"


@breaks("RUN-CANCEL-ARRIVAL", f"{ARRIVAL}:has_come_before", "a late worker keeps the charge")
@breaks("RUN-CANCEL-ARRIVAL", f"{CANCELLATION}._was_sleeping_at_choice", "one branch is refunded")
def _(real, *_):
    return False


@breaks("RUN-CANCEL-ARRIVAL", f"{CANCELLATION}._may_interrupt_sleep", "a cleanup is cut short")
def _(real, *_):
    return True


@breaks("RUN-CANCEL-LATE-SHIELD", f"{LATE_SHIELDS}:LateShields.look_soon", "the child is cancelled")
def _(*_):
    pass


@breaks("RUN-CANCEL-LATE-SHIELD", f"{LATE_SHIELDS}:is_in_shield", "each child is spared")
def _(*_):
    return True


@breaks("RUN-CANCEL-ARRIVAL", f"{CANCELLATION}.hold_sleep", "a sleep beside a step returns")
@breaks("RUN-CANCEL-ARRIVAL-CHILD", f"{CANCELLED_PARENT}:_awaited_ancestor", "the child runs first")
@breaks("RUN-CANCEL-ARRIVAL-CHILD", f"{CANCELLED_PARENT}:_has_spared", "each waits for the other")
@breaks("RUN-CANCEL-UNREACHED-CHILD", f"{FINALIZATION}:cancel_children", "the child ships")
@breaks("RUN-CANCEL-UNREACHED-CHILD", f"{CHILDREN}:mark_child", "a shielded child is cancelled")
@breaks("RUN-SIGNAL-DEFAULT", f"{SIGNAL}:_needs_answer", "a lone wait takes its default")
@breaks("RUN-SIGNAL-DEFAULT", f"{SIGNAL}:_judge_against_default", "the loser is told it is first")
async def _(real, *_, **__):
    return None
