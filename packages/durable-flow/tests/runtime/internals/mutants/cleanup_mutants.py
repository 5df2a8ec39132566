"""The wrong engines for cleanup and compensation, after a failure or a cancellation."""

from durable_core.errors import NotParsed, StepFailed
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

FAILURES = "durable_flow.runtime._engine.failures.failures:Failures"
UNRECORDED = "durable_flow.runtime._engine.failures.unrecorded:Unrecorded"
ORDER = "durable_flow.runtime._engine.order.order:Order"
REUSE = "durable_flow.runtime._engine.reuse:Reuse"


@breaks("RUN-CAUGHT", f"{UNRECORDED}.make_due", "a caught exception is not recorded")
def _(real, *arguments, **options):
    return None


@breaks("RUN-CAUGHT", f"{FAILURES}.take_repeated", "each attempt of a loop waits for a position")
def _(real, failures, key):
    return None


@breaks("RUN-CAUGHT", f"{UNRECORDED}._record_overcome", "a replay has a round left")
async def _(real, unrecorded):
    return None


@breaks("RUN-CAUGHT", f"{ORDER}.note_replayed_failure", "a timer is blamed for a group's cancel")
def _(real, order):
    return None


@breaks("RUN-STEP-NAME", f"{ORDER}.wait_until_closed", "a repetition does not wait")
async def _(real, order, key):
    return None


@breaks("RUN-STEP-NAME", f"{REUSE}.freed_before_round", "a late call counts for the next round")
def _(real, reuse, key, freed_then, then):
    return freed_then


@breaks(
    "RUN-CAUGHT-CLEANUP",
    f"{FAILURES}.is_passing_through_cleanup",
    "`finally` is taken for `except`",
)
def _(real, failures, steps):
    return False


@breaks("RUN-CAUGHT-CLEANUP", f"{FAILURES}.is_retried", "cleanup waits after the last attempt too")
def _(real, failures, error):
    return True


@breaks(
    "RUN-CAUGHT-FINAL",
    "durable_flow.runtime._engine.records.revival:revive_steps",
    "a crash revives the step",
)
async def _(real, records, *, is_redelivered):
    await real(records, is_redelivered=False)


@breaks(
    "RUN-CAUGHT-FINAL",
    "durable_flow.runtime._engine.records.revival:note_revivable",
    "reviving does nothing",
)
async def _(real, records, steps):
    return None


@breaks("RUN-CAUGHT-CLASS", "durable_core.history._exception_form:rebuild", "the class is lost")
def _(real, workflow, key, form):
    return StepFailed(workflow, key, "unknown", form["text"])


CANCELLATION = "durable_flow.runtime._engine.cancellation.cancellation:Cancellation"
STRAYS = "durable_flow.runtime._engine.cancellation.strays"


@breaks("RUN-CANCEL-BRANCHES", f"{STRAYS}:Strays.begin", "the other branches go on")
def _(real, strays, branches):
    return None


@breaks(
    "RUN-CANCEL-BRANCHES", f"{STRAYS}:Strays.note_at_gate", "another task hides it from a branch"
)
def _(real, strays, task, is_held):
    return None


@breaks(
    "RUN-CANCEL-BRANCHES",
    "durable_flow.runtime._engine.cancellation.readers:Readers.watch",
    "a callback hides it from a branch",
)
def _(real, readers, task):
    return None


@breaks("RUN-CANCEL-BRANCHES", f"{STRAYS}:_is_in_shield", "a shield does not protect")
def _(real, node):
    return False


@breaks("RUN-CANCEL-BRANCHES", f"{CANCELLATION}._was_told", "a late answer changes the replay")
def _(real, cancellation, key):
    return False


@breaks("RUN-CANCEL-AGAIN", f"{CANCELLATION}.deliver_at_restart", "the loop goes on")
def _(real, cancellation, called):
    return None


@breaks("RUN-CAUGHT", f"{FAILURES}._is_bystander", "a sibling's call makes a failure final")
def _(real, failures, steps):
    return False


@breaks("RUN-CAUGHT-SIGNAL", f"{FAILURES}.note_raised", "a refused signal is forgotten")
def _(real, failures, error, causes):
    return [] if isinstance(error, NotParsed) else real(failures, error, causes)


BLOCKS = "durable_flow.runtime._introspection.cleanup_blocks"


@breaks("RUN-CANCEL-YIELD", f"{BLOCKS}:_blocks_at", "the good end of a `with` is a cleanup")
def _(real, code, offset, may_commit):
    return real(code, offset, False)


@breaks("RUN-CANCEL-FRAMEWORK", f"{BLOCKS}:_run_for_framework", "a framework's blocks protect")
def _(real, frames):
    return [False] * len(frames)


@breaks("RUN-CANCEL-FRAMEWORK", f"{BLOCKS}:is_only_framework", "a framework's shields protect")
def _(real, frames):
    return False


WAYS_ON = "durable_flow.runtime._engine.cancellation.ways_on:WaysOn"
CLEANUPS = "durable_flow.runtime._engine.cancellation.cleanups:Cleanups"
FOLLOWERS = "durable_flow.runtime._engine.failures.followers:Followers"


@breaks("RUN-CANCEL-GIVE-UP", f"{CLEANUPS}.is_given_up", "no step can be given up")
def _(real, cleanups, key):
    return False


@breaks("RUN-CANCEL-GIVE-UP", f"{CANCELLATION}._is_abandoned", "it is too late after `Cancelled`")
def _(real, cancellation, key):
    return False


@breaks("RUN-CANCEL-WAITS", f"{WAYS_ON}.report_pause", "it waits in silence")
async def _(real, ways_on):
    return None


@breaks("RUN-CANCEL-DEADLINE", f"{WAYS_ON}.failed_cleanup_steps", "the deadline drops the step")
def _(real, ways_on):
    return []


@breaks("RUN-CANCEL-DEADLINE", f"{FOLLOWERS}.is_refused", "a compensated step runs again")
def _(real, followers, step):
    return False


@breaks(
    "RUN-CANCEL-EXCEPT",
    "durable_flow.runtime._engine.cancellation.reports:Reports.report_handler",
    "a fallback runs in silence",
)
def _(real, reports, call, cleanup):
    return None


@breaks("RUN-CANCEL-CHILD", "durable_flow.runtime._operations.family:is_ending", "plan B runs")
async def _(real, store, parent):
    return False
