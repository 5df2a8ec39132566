"""The wrong engines for interrupted starts of children, and for errors that nobody has caught."""

from contextlib import nullcontext

from durable_core import keys
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-CHILD-ORPHAN",
    "durable_flow.runtime.worker._features.parent:ParentLink.refuse",
    "a cancelled child waits for its input",
)
async def _(real, link):
    link._records = {keys.INPUT: None, **link._records}
    return await real(link)


@breaks(
    "RUN-CHILD-ORPHAN",
    "durable_flow.runtime._operations.family:is_disowned",
    "a late input starts an orphan",
)
async def _(real, durable, child):
    return False


DROPPED = "durable_flow.runtime._engine.children.dropped:DroppedChildren"


@breaks("RUN-CHILD-CANCELLABLE", f"{DROPPED}.add", "the child goes on")
def _(real, dropped, key, child):
    return None


@breaks("RUN-CHILD-CANCELLABLE", f"{DROPPED}.begin", "the child goes on beside a step")
def _(real, dropped):
    return None


@breaks("RUN-CHILD-CANCELLABLE", f"{DROPPED}._is_recorded", "a retried step cancels the child")
def _(real, dropped, step):
    return True


@breaks("RUN-CHILD-CANCELLABLE", f"{DROPPED}._may_cause_retry", "a retried error cancels the child")
def _(real, dropped, error):
    return False


ABANDONED = "durable_flow.runtime._engine.held.abandoned:AbandonedChildren"
HELD = "durable_flow.runtime._engine.held.waiting:HeldCalls"


@breaks("RUN-CHILD-ABANDONED", f"{ABANDONED}.watch", "the step begins beside the child")
def _(real, abandoned, child, ticket):
    return None


@breaks("RUN-CHILD-ABANDONED", f"{ABANDONED}.forget", "a child that is awaited holds")
def _(real, abandoned, child):
    return None


@breaks("RUN-CHILD-ABANDONED", f"{ABANDONED}.note_stopped", "a stopped child holds")
def _(real, abandoned, names):
    return None


@breaks("RUN-CHILD-ABANDONED", f"{HELD}.was_let_through", "a stored workflow is held")
def _(real, held, key, function):
    return False


LATE = "durable_flow.runtime._engine.held.late:LateCalls"


@breaks("RUN-STEP-LATE", f"{LATE}.note_call", "the step begins")
def _(real, late, key, function, line):
    return None


@breaks("RUN-STEP-LATE", f"{LATE}._is_in_cleanup", "a cleanup is held")
def _(real, late):
    return False


@breaks(
    "RUN-STEP-LATE-FAILURE",
    "durable_flow.runtime._engine.steps.late:LateSteps.note_failure",
    "the workflow fails without a warning",
)
def _(real, late, key):
    return None


CANCELLATION = "durable_flow.runtime._engine.cancellation"
RACES = f"{CANCELLATION}.races:HandlersOfRaces"
HANDLER = "durable_flow.runtime._introspection.handlers"


@breaks("RUN-CANCEL-RACE-SKIPPED", f"{RACES}.watch", "the workflow ends as cancelled")
def _(real, races, branches):
    return None


@breaks("RUN-CANCEL-RACE-SKIPPED", f"{RACES}.note_call", "a handler that has run counts as skipped")
def _(real, races):
    return None


@breaks("RUN-CANCEL-PASSED-BY", f"{HANDLER}:may_begin_work", "the workflow ends as cancelled")
def _(real, frame, names):
    return False


@breaks("RUN-CANCEL-PASSED-BY", f"{HANDLER}:may_begin_work", "any handler keeps it failed")
def _(real, frame, names):
    return True


@breaks(
    "RUN-CANCEL-SIBLING-WAITS",
    f"{CANCELLATION}.unfinished:_handles_cancellation",
    "the slower cleanup is dropped",
)
def _(real, task):
    return False


@breaks(
    "RUN-CANCEL-AGAIN-DEADLINE",
    f"{CANCELLATION}.cancellation:is_cancelled_by_deadline",
    "the loop spins",
)
def _(real, records):
    return False


@breaks(
    "RUN-STEP-NEIGHBOURS",
    "durable_flow.runtime._engine.steps.neighbours:Neighbours.note_cancelled",
    "the other step starts over in silence",
)
def _(real, neighbours, key):
    return None


FAILURES = "durable_flow.runtime._engine.failures.failures:Failures"


@breaks("RUN-CAUGHT-UNREAD", f"{FAILURES}._unread_in_view", "a background failure is final")
def _(real, failures):
    return []


@breaks(
    "RUN-CAUGHT-UNREAD",
    "durable_flow.runtime._engine.failures.unread:waits_around",
    "any wait is a sign",
)
def _(real, future):
    return []


@breaks(
    "RUN-CAUGHT-UNREAD",
    "durable_flow.runtime._engine.failures.unread:errors_in_task_groups",
    "a task group counts as having caught what it holds",
)
def _(real, task):
    return []


@breaks("RUN-CAUGHT", f"{FAILURES}._has_woken_its_creator", "a woken creator waits for the retry")
def _(real, failures, step):
    return False


CHILDREN = "durable_flow.runtime._engine.children.children:Children"
LOST = "durable_flow.runtime.history._children"


@breaks("RUN-CHILD-LOST", f"{CHILDREN}.start_lost", "a request starts nothing")
async def _(real, children, waiting):
    return None


@breaks("RUN-CHILD-LOST", f"{CHILDREN}.start_lost", "a dropped call starts its child")
async def _(real, children, waiting):
    await real(children, list(children._lost))


@breaks("RUN-CHILD-LOST", f"{LOST}:is_start_requested", "every replay starts an unknown child")
def _(real, records, call):
    return True


@breaks("RUN-CHILD-LOST", f"{LOST}:repeated_start_key", "a request is never used up")
def _(real, records, call):
    return "life:lost:unread"


@breaks(
    "RUN-CHILD-LOST",
    "durable_flow.runtime._operations.family:repeat_report",
    "no report is repeated",
)
async def _(real, store, parent, child):
    return True


@breaks(
    "RUN-CHILD-LINK",
    "durable_flow.runtime._engine.children.children:_with_link",
    "the input comes alone",
)
def _(real, durable, start, link):
    return start


@breaks(
    "RUN-CHILD-LINK",
    "durable_flow.runtime.worker._features.parent:restore_link",
    "the link stays lost",
)
async def _(real, turn, records):
    return False


@breaks("RUN-CROSSING", "durable_core.backend.crossings:on_behalf_of", "no write names its pass")
@breaks("RUN-CROSSING-NOTICE", "durable_core.backend.crossings:on_behalf_of", "a lost end is sent")
def _(real, *arguments, **options):
    return nullcontext()


RUN_OVER = "durable_flow.runtime._operations.waiters:_is_run_over"


@breaks("RUN-CROSSING-NOTICE", RUN_OVER, "a refused notice is always sent again")
async def _(real, durable, holder):
    return True


@breaks("RUN-CROSSING-NOTICE", RUN_OVER, "the waiters get the next run's result")
async def _(real, durable, holder):
    return False
