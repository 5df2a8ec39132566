"""The wrong engines for workflows whose code has changed."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_flow.runtime._engine.order.recorded:OrderLog.is_past",
    "an added call overtakes what it has lost to",
)
def _(real, log, note):
    return True


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_flow.runtime._engine.order.changed_code:AddedCalls._replace_unreached",
    "timers fire while a replay waits for the calls of a loser",
)
def _(real, order, head):
    return False


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_flow.runtime._engine.order.recorded:OrderLog.cancelled_with",
    "a loser with an added step ends too early",
)
def _(real, log, event):
    return []


@breaks(
    "RUN-ORDER-OLD",
    "durable_flow.runtime._engine.order.recorded:OrderLog.require_existence",
    "a new history is taken for an old one",
)
def _(real, log):
    return None
