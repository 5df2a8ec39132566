"""Frees the slots of an `ActivePass` that has ended."""

from durable_core import history
from durable_core._engine.passes import ActivePass
from durable_core._seam import AtGates
from durable_core.execution._holds import free_unneeded


async def free_ended(active: ActivePass, *, has_failed: bool = False) -> None:
    """Frees the slots that a workflow does not need during a pause, or until a retry."""
    if active.replay.skipping.is_trial:  # which has only pretended to get so far
        return
    records = active.records
    now = records.claim.now()
    is_due = any(wait.due is not None and wait.due <= now for wait in active.calls.state.suspended)
    gates = AtGates(active.replay.holds, active.replay.reached, active.steps.limits.waits_in)
    is_repeated = is_due or history.is_cancellation_pending(records)
    await free_unneeded(records, gates, has_failed=has_failed, is_repeated=is_repeated)
