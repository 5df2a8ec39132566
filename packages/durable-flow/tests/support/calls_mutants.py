"""The wrong versions of `Workflow.calls`, for `test_flow_mutants.py`."""

from durable_flow.runtime.history import cancellation_point
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

TIMELINE = "durable_flow._timeline.timeline"
HAS_RAISED = "durable_flow.runtime.history._cancellation:has_raised_cancelled"
LAST_SEEN = "durable_flow._timeline.lost_workers:_last_seen"


@breaks("RUN-CALLS-TIMED-OUT", f"{TIMELINE}:signals_as_answers", "a signal counts as a timeout")
def _(_real, history):
    return history


@breaks("RUN-CALLS-CANCELLED", HAS_RAISED, "a cancelled sleep goes on")
def _(*_):
    return False


@breaks("RUN-CALLS-CANCELLED", HAS_RAISED, "a shielded sleep is abandoned")
def _(_real, records, call):
    point = cancellation_point(records)
    return point is not None and point.call == call


@breaks("RUN-CALLS-LAST-SEEN", LAST_SEEN, "a whole lease is counted back")
def _(real, marker, _alive):
    return real(marker, None)
