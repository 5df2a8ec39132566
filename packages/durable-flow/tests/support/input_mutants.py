"""Wrong checks of an input: for what its type drops, and for a key that has another one."""

from contextvars import Context

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

NARROWING = "durable_flow._values.narrowing"
DIFFERENCES = "durable_flow._values.differences"
OTHER_INPUT = "durable_flow.workflows._other_input"


@breaks("RUN-TYPED-WHOLE", f"{NARROWING}:_inner_pairs", "only the whole value is checked")
def _(*_):
    return []


@breaks("RUN-TYPED-WHOLE", f"{NARROWING}:_loss_of_member", "enums may share a value")
def _(*_):
    return None


@breaks("RUN-TYPED-WHOLE-RESULT", f"{NARROWING}:with_refusal", "no reader is told")
def _(_real, stored, *_):
    return stored


@breaks("RUN-TYPED-WHOLE-REPLAY", f"{NARROWING}:refuse_or_defer", "a replay is refused")
def _(_real, refusal):
    raise refusal


@breaks("RUN-TYPED-OTHER-INPUT", f"{DIFFERENCES}:find_difference", "every input is a repeat")
def _(*_):
    return None


@breaks("RUN-TYPED-OTHER-INPUT", f"{DIFFERENCES}:_compared_fields", "uncompared fields count")
def _(_real, kind):
    return list(kind.__annotations__)


@breaks("RUN-TYPED-OTHER-INPUT", f"{OTHER_INPUT}:_may_have_continued", "a loop is refused")
async def _(*_):
    return ()


@breaks("RUN-TYPED-OTHER-INPUT-RUNNING", f"{OTHER_INPUT}:differences_of", "a step is refused")
def _(real, *arguments):
    return Context().run(real, *arguments)
