"""The checks between the load of a workflow's records and its pass, in their order."""

from collections.abc import Sequence

from durable_core.contract import Delivery, Durable
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime.worker._endings.decisions import Decision
from durable_flow.runtime.worker._failures.throttling import postpone_wakeup
from durable_flow.runtime.worker._features import Feature
from durable_flow.runtime.worker._turn.cancelled_parent import await_cancelled_parent
from durable_flow.runtime.worker._turn.other_queue import refuse_other_queue
from durable_flow.runtime.worker._turn.timing import apply_start_options


async def decide_without_pass(features: Sequence[Feature], *, may_run: bool) -> Decision | None:
    """Returns the decision of a feature whose workflow needs no pass, if any."""
    for feature in features:
        if (decision := await feature.replace_pass(may_run=may_run)) is not None:
            return decision
    return None


async def admit(
    records: Records, delivery: Delivery, features: Sequence[Feature], durable: Durable
) -> Decision | None:
    """Returns `None` if the workflow function is to run now, and otherwise the decision."""
    refusal = None
    for feature in features:
        refusal = refusal or await feature.admit()
    refusal = refusal or await refuse_other_queue(records)
    refusal = refusal or await apply_start_options(records)
    refusal = refusal or await await_cancelled_parent(records, durable)
    for feature in features:
        refusal = refusal or await feature.hold_back()
    return refusal or await postpone_wakeup(records, delivery)
