"""Wrong engines for shutdown, signals, cancellation and readers."""

import sys
from contextlib import nullcontext

from durable_core import Recorded
from durable_flow.runtime._functions.sentry import sentry_scope
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-WORK-BOUNDARY",
    "durable_flow.runtime.worker._drain:Grace.covers",
    "steps begin until the grace time is over",
)
def _(_real, _grace, _seconds):
    return True


@breaks(
    "RUN-WORK-BOUNDARY",
    "durable_flow.runtime.worker._turn:ActiveTurn._has_running_steps",
    "a branch at the boundary cuts off the others",
)
def _(_real, _turn):
    return False


@breaks(
    "RUN-WORK-THREADS",
    "durable_flow.runtime._functions.threads:is_blocking",
    "a step begins before it has a thread",
)
def _(_real, _function):
    return False


@breaks(
    "RUN-STEP-BUDGET",
    "durable_flow.runtime._claim:Claim.top_up",
    "a step gets what is left of the budget",
)
async def _(_real, _claim, _checkpointer):
    return None


@breaks(
    "RUN-STEP-LONG-TIMEOUT",
    "durable_flow.runtime._claim:Claim._cover_timeout",
    "the budget cuts a step off before its timeout",
)
def _(_real, _claim, _key, _timeout):
    return None


@breaks(
    "RUN-STEP-LONG-TIMEOUT",
    "durable_flow.runtime._claim:Claim._forget_timeout",
    "a later step hangs until the timeout of an earlier one",
)
def _(_real, _claim, _key):
    return None


@breaks(
    "RUN-SIGNAL",
    "durable_flow.runtime._engine.waits.early_answers:EarlyAnswers.carry_over",
    "Again treats signals as messages",
)
async def _(_real, _early, seen, **_):
    return seen


@breaks("RUN-SIGNAL", "durable_core._signalling:deliver_signal", "a signal starts a workflow")
async def _(_real, client, _durable, workflow, message, once):
    return await client.deliver(workflow, message, once=once)


@breaks(
    "RUN-EARLY",
    "durable_flow.runtime._engine.waits.early_answers:log_discarded",
    "Again discards an answer in silence",
)
def _(_real, _workflow, _answers):
    return None


@breaks(
    "RUN-CANCEL-FAILED",
    "durable_flow.runtime._engine.passes.active_pass:ActivePass._failed_calls",
    "a body that fails at a call does not clean up",
)
def _(_real, _pass, _task):
    return ()


@breaks(
    "RUN-CANCEL-FAILED",
    "durable_flow.runtime._operations.family:revive_failed",
    "a failed child stays failed",
)
async def _(_real, _durable, _workflow):
    return False


@breaks(
    "RUN-ANY-QUEUE",
    "durable_flow.runtime.client._manage:is_bound_to_queue",
    "only the caller's queue counts",
)
def _(_real, _store):
    return False


@breaks(
    "RUN-TOLD",
    "durable_flow.runtime.client._result:_exists",
    "a reader waits for a deleted workflow",
)
async def _(_real, _durable, _workflow):
    return True


@breaks(
    "RUN-WORK-RUNNING",
    "durable_flow.runtime.worker._lease:RunningSteps.sample",
    "no running step is shown",
)
def _(_real, _running, _steps, _now):
    return ()


@breaks(
    "RUN-AWAIT-AGAIN",
    "durable_flow.runtime._engine.waits.later_waits:LaterWaits.name_for",
    "a second wait is a duplicate",
)
def _(_real, _waits, key, _returns, _timeout):
    return key


IS_REPEATED = "durable_flow.runtime._engine.waits.later_waits:LaterWaits._is_repeated"


@breaks("RUN-AWAIT-AGAIN", IS_REPEATED, "after a failure a wait returns at once")
def _(_real, _waits, _key, _name):
    return True


@breaks("RUN-AWAIT-REPEATED", IS_REPEATED, "a replay waits where the history went on")
def _(_real, _waits, _key, _name):
    return False


@breaks(
    "RUN-AWAIT-AGAIN",
    "durable_core._signalling:keep_late",
    "a signal between two waits is dropped",
)
async def _(_real, _durable, _workflow, key, _value, records, _signals, _awaited):
    return Recorded(records[key], False)


@breaks(
    "RUN-AWAIT-AGAIN",
    "durable_core.history._signals:count_taken",
    "one signal answers each wait",
)
def _(*_arguments):
    return 0


@breaks("RUN-SIGNAL-LATE", "durable_core.history._signals:life_of", "it outlasts its iteration")
def _(_real, _records):
    return None


@breaks(
    "RUN-SIGNAL-LATE",
    "durable_flow.runtime._engine.waits.early_answers:EarlyAnswers.log_late_signals",
    "Again discards it in silence",
)
def _(_real, _early):
    return None


SIDE_WAITS = "durable_flow.runtime._engine.waits.side_waits:SideWaits"


@breaks("RUN-SIGNAL-UNSEEN", f"{SIDE_WAITS}.unseen", "a task that is done has taken its signal")
def _(_real, _waits):
    return []


@breaks("RUN-SIGNAL-UNSEEN", f"{SIDE_WAITS}.unseen", "what a task has returned counts twice")
def _(_real, waits):
    return list(waits._looks)


@breaks("RUN-SIGNAL-UNSEEN", f"{SIDE_WAITS}.log_doubtful", "a listener takes it in silence")
def _(_real, _waits, _timed_out):
    return None


@breaks(
    "RUN-STEP-HUNG", "durable_flow.runtime._introspection.stacks:thread_of", "no thread is found"
)
def _(*_):
    return [], None


@breaks(
    "RUN-STEP-HUNG",
    "durable_flow.runtime._introspection.stacks:keep_bare",
    "the workflow's variables show",
)
def _(*_):
    pass


@breaks(
    "RUN-WORK-SENTRY",
    "durable_flow.runtime._functions.sentry:scope_of_turn",
    "a turn has a copy of the worker's scope",
)
def _(_real, _workflow):
    return (sentry_scope() or nullcontext)()


@breaks(
    "RUN-WORK-LOST",
    "durable_flow.runtime.worker._crash_loops:CrashLoopDetector._note_loss",
    "the first loss leaves no trace",
)
async def _(*_):
    pass


@breaks(
    "RUN-WORK-LOST",
    "durable_flow.runtime.worker._finalization:Finalizer._prepare_requeue",
    "a shutdown after a loss is another loss",
)
async def _(*_):
    pass


@breaks(
    "RUN-STEP-HUNG-SAFE",
    "durable_flow.runtime._introspection.stacks:_bare_entry",
    "an entry has no instruction",
)
def _(real, line, inner):
    entry = real(line, inner)
    return type(entry)(inner, entry.tb_frame, -1, entry.tb_lineno)


@breaks(
    "RUN-STEP-HUNG-SAFE",
    "durable_flow.runtime._introspection.stacks:thread_of",
    "an error of the search is raised",
)
def _(real, *arguments):
    sys._current_frames()
    return real(*arguments)


@breaks(
    "RUN-STEP-INTERNAL",
    "durable_flow.runtime._functions.step_contexts:is_internal_step",
    "each step has a context",
)
def _(_real, _function):
    return False


@breaks(
    "RUN-CHILD-UNRECORDED",
    "durable_flow.runtime._engine.children.unrecorded:record_ended_children",
    "the call records the start",
)
async def _(_real, _records):
    return None


@breaks(
    "RUN-CHILD-UNRECORDED",
    "durable_flow.runtime._engine.children.unrecorded:_is_child_of",
    "any end under the id counts",
)
async def _(_real, *_):
    return True


@breaks(
    "RUN-ORDER-FIRST",
    "durable_flow.runtime._engine.order.interleaving:Interleaving.notice_runnable",
    "a rival counts only from its call",
)
def _(_real, _interleaving, _caller):
    return None


@breaks(
    "RUN-SEND-AFRESH",
    "durable_flow.runtime.worker._next_run:_drop_covered_signals",
    "the next run gets all signals",
)
def _(_real, _records, _first_late):
    return []


@breaks(
    "RUN-SEND-AFRESH",
    "durable_flow.runtime.history._calls:entries_since_cancel",
    "a cancel covers later signals",
)
def _(_real, _records):
    return set()


@breaks(
    "RUN-SEND-AFRESH",
    "durable_flow.runtime.history._context:is_deadline_lifted",
    "the next run has the old deadline",
)
def _(_real, _records, _signals):
    return False


@breaks(
    "RUN-SEND-AFRESH",
    "durable_flow.runtime.client._signal:_values_since_cancel",
    "a signal repeats a dropped one",
)
def _(real, records, key):
    return real(records, key)[0], []


@breaks(
    "RUN-SEND-OPTIONS", "durable_flow.runtime.worker._next_run:_beginning_of", "the old delay stays"
)
@breaks(
    "RUN-SEND-QUEUE", "durable_flow.runtime.client._message:_check_queue", "the message is accepted"
)
@breaks(
    "RUN-SEND-QUEUE-LATE",
    "durable_flow.runtime.worker._other_queue:refuse_other_queue",
    "the run begins in the old queue",
)
@breaks(
    "RUN-SEND-OPTIONS",
    "durable_flow.runtime.worker._next_run:apply_options",
    "tags and priority are ignored",
)
async def _(_real, *_):
    return None
