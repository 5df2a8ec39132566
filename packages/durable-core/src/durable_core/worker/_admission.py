"""The checks between the load of a workflow's records and its pass, in their order."""

from collections.abc import Sequence

from durable_core._engine.records.records import Records
from durable_core.contract import Delivery
from durable_core.worker._decisions import Decision
from durable_core.worker._features import Feature
from durable_core.worker._next_run import restore_cancellation
from durable_core.worker._throttling import postpone_wakeup
from durable_core.worker._timing import apply_start_options


async def admit(
    records: Records, delivery: Delivery, features: Sequence[Feature], refusal: Decision | None
) -> Decision | None:
    """Returns `None` if the workflow function is to run now, and otherwise the decision.

    `refusal` is that of an earlier check, if any.
    """
    for feature in features:
        if (decision := await feature.replace_pass(may_run=refusal is None)) is not None:
            return decision
    await restore_cancellation(records)
    for feature in features:
        refusal = refusal or await feature.admit()
    refusal = refusal or await apply_start_options(records)
    for feature in features:
        refusal = refusal or await feature.hold_back()
    return refusal or await postpone_wakeup(records, delivery)
