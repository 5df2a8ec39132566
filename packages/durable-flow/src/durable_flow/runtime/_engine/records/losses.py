"""Reports that a store has lost writes which it had already acknowledged.

[RUN-LOST-WRITES] A pass that a `Footed` store fences for lost records ends without a failed
    attempt, and the workflow is replayed. Each such loss is logged once, as an error that names the
    workflow, and the observer gets one `WritesLost`.
"""

# pyright: reportPrivateUsage=false

from functools import partial
from typing import TYPE_CHECKING

from durable_core.contract import Pass
from durable_core.engines.stores import log_loss
from durable_flow.runtime._operations.footings import footing_of

if TYPE_CHECKING:
    from durable_flow.runtime.events import Observer


def observe_losses(checkpointer: object, holder: Pass, observer: Observer) -> None:
    """Arranges to notify the observer if the store finds that it has lost records of the pass."""
    if (footing := footing_of(checkpointer, holder)) is not None:
        footing._report = partial(report_loss, observer)


def report_loss(observer: Observer | None, holder: Pass) -> None:
    """Logs that the store has lost writes of a pass, and notifies the observer."""
    # Imported late, so that importing `Run` does not load the events.
    from durable_flow.runtime.events import WritesLost, notify

    log_loss(holder)
    notify(observer, WritesLost(holder.workflow, holder.token))
