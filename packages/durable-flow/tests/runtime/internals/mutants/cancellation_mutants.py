"""The wrong engines that lose a cleanup or a cancellation, or do not say so."""

from durable_flow.runtime._introspection.references import is_part_of_context
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

PACKAGE = "durable_flow.runtime._engine.cancellation"
CANCELLATION = f"{PACKAGE}.cancellation:Cancellation"
CLEANUPS = f"{PACKAGE}.cleanups:Cleanups"
UNREACHED = f"{PACKAGE}.unreached:UnreachedHandlers"
REPORTS = f"{PACKAGE}.reports:Reports"


@breaks("RUN-CANCEL-CLEANUP", f"{CLEANUPS}.judge", "it lands on a cleanup step")
def _(real, cleanups, key):
    return None


@breaks("RUN-CANCEL-CLEANUP", f"{CANCELLATION}._is_for_cleanup", "a retry is abandoned")
def _(real, cancellation, wait):
    return False


@breaks(
    "RUN-CANCEL-CLEANUP",
    f"{CANCELLATION}._may_have_missed_cleanup",
    "a task that is older than the cancellation is not protected",
)
def _(real, cancellation):
    return False


@breaks("RUN-CANCEL-CLEANUP", f"{CLEANUPS}.has_failed", "a failed cleanup ends as cancelled")
def _(real, cleanups, error):
    return False


@breaks(
    "RUN-CANCEL-CLEANUP",
    f"{CANCELLATION}._is_cleanup_waiting",
    "a task group cancels a cleanup that waits for its retry",
)
def _(real, cancellation):
    return False


@breaks(
    "RUN-CANCEL-BACKGROUND",
    f"{PACKAGE}.background:tasks_awaited_by",
    "the call that has waited longest gets it",
)
def _(real, main_task):
    return set()


@breaks("RUN-CANCEL-RACE", f"{CANCELLATION}._runs_before", "a race in `except` goes on")
def _(real, cancellation, key, overlooked):
    return key in cancellation.cleanups.protected


@breaks("RUN-CANCEL-LANDED", f"{REPORTS}.report_landing", "a lost cleanup is silent")
def _(real, reports, call, line):
    return None


@breaks("RUN-CANCEL-LANDED", f"{CANCELLATION}.note_task_cancelled", "a cancelled step is silent")
def _(real, cancellation, key):
    return None


@breaks("RUN-CANCEL-LANDED", f"{REPORTS}.record", "only the log has it, and on each pass")
async def _(real, reports):
    return None


@breaks("RUN-CANCEL-SEEN", f"{PACKAGE}.readers:Readers.is_seen", "asyncio's flag decides")
def _(real, readers, task):
    return not task._log_traceback


@breaks(
    "RUN-CANCEL-SEEN",
    "durable_flow.runtime._introspection.receivers:has_reached_awaiter",
    "a workflow that has caught it gets it again",
)
def _(real, error, first_frame):
    return False


@breaks("RUN-CANCEL-WENT-ON", f"{PACKAGE}.strays:Strays.gone_on_from", "it goes on in silence")
def _(real, strays, task):
    return None


@breaks("RUN-CANCEL-WENT-ON", f"{CANCELLATION}._may_follow_swallowed", "a cleanup is refused")
def _(real, cancellation, call):
    return False


@breaks("RUN-CANCEL-REFUSED", f"{UNREACHED}.skipped_by", "it ends without its cleanup")
def _(real, handlers, error, *, is_delivered):
    return None


@breaks("RUN-CANCEL-REFUSED", f"{UNREACHED}.note_at_gate", "another branch does not count")
def _(real, handlers, frames):
    return None


@breaks(
    "RUN-CANCEL-DISMISS", "durable_flow.runtime.worker._finalization:Finalizer._dismiss", "it stays"
)
async def _(real, finalizer, failure, records):
    return failure


@breaks("RUN-CANCEL-SHIELD-BEGUN", f"{PACKAGE}.shield_marks:_shielded_place", "it has no marker")
def _(real, place):
    return None


@breaks("RUN-CANCEL-BRANCHES", f"{PACKAGE}.cancellation:bare_futures", "it misses an own future")
def _(real, task):
    return set()


SHIELDS = f"{PACKAGE}.shields:Shields"


@breaks("RUN-CANCEL-RELAY", f"{PACKAGE}.relay:Relay.begin", "a child waits for its parent's step")
def _(real, relay, durable):
    return None


@breaks("RUN-CANCEL-SHIELD", f"{SHIELDS}._is_awaited", "it does not wait for the end of a shield")
def _(real, shields, call, foreground, cancelled):
    return False


@breaks("RUN-CANCEL-SHIELD-OUTSIDE", f"{CANCELLATION}._pass_over", "it lands inside the shield")
def _(real, cancellation, chosen, branches):
    return False


@breaks("RUN-CANCEL-SHIELD-BESIDE", f"{SHIELDS}._is_other_work", "a heartbeat stands still")
def _(real, shields, call):
    return False


TIMEOUTS = f"{PACKAGE}.shield_timeouts:ShieldTimeouts"


@breaks("RUN-CANCEL-SHIELD-TIMEOUT", f"{SHIELDS}.timeouts_before_choice", "no timeout counts")
def _(real, shields):
    return []


@breaks("RUN-CANCEL-SHIELD-TIMEOUT", f"{SHIELDS}.timed_out", "an ended function waits forever")
def _(real, shields, calls, is_over):
    return set()


@breaks("RUN-CANCEL-SHIELD-TIMEOUT", f"{TIMEOUTS}._may_end", "a timeout cuts a transfer in half")
def _(real, timeouts, timer, call):
    return True


@breaks("RUN-CANCEL-RELAY", f"{PACKAGE}.relay:Relay._stop_given_up", "nothing stops the step")
async def _(real, relay, steps):
    return None


SIDE_WAITS = "durable_flow.runtime._engine.waits.side_waits:SideWaits"


@breaks("RUN-SIGNAL-LISTENER", f"{SIDE_WAITS}._has_gone_on", "a loop takes it in silence")
def _(real, waits, news, listened):
    return news.calls < len(waits._replay.called)


@breaks("RUN-SIGNAL-LISTENER", f"{SIDE_WAITS}._has_gone_on", "a later step does not count")
def _(real, waits, news, listened):
    return False


SHARING = "durable_flow.runtime._introspection.sharing"


@breaks("RUN-SUSPEND-REPORTS", f"{SHARING}:_may_lend", "a kept exception shares its variables")
def _(real, holder):
    return real(holder) or not is_part_of_context(holder)


@breaks("RUN-SUSPEND-REPORTS", f"{SHARING}:_may_lend", "nothing shares what it refers to")
def _(real, holder):
    return False


@breaks("RUN-CANCEL-LOADED", f"{CANCELLATION}._notice_between_polls", "a loop of reads goes on")
def _(real, cancellation):
    return None


@breaks("RUN-CANCEL-LOADED", f"{CANCELLATION}._is_reprieved", "a read cuts its cleanup short")
def _(real, cancellation, key):
    return False


@breaks("RUN-CANCEL-INBOX", f"{CANCELLATION}.readable", "a read takes the next run's message")
def _(real, cancellation, call, entries, *, may_wait):
    return entries


FOLLOWERS = "durable_flow.runtime._engine.failures.followers:Followers"
REVIVAL = "durable_flow.runtime._engine.records.revival"


@breaks("RUN-COLLECTED-CANCEL", f"{FOLLOWERS}.of_call", "nothing is refunded")
def _(real, followers, key):
    return "another step"


@breaks("RUN-COLLECTED-CANCEL", f"{FOLLOWERS}.of_call", "it refunds twice")
@breaks("RUN-RETRY-FOLLOWED", f"{FOLLOWERS}.of_call", "a refunded order ships")
def _(real, *_):
    return None


@breaks(
    "RUN-RETRY-HANDLER", "durable_flow.runtime._engine.replay:Replay.before_effect", "a fix ships"
)
async def _(real, *_):
    return None


@breaks(
    "RUN-RETRY-GATHERED", "durable_flow.runtime._engine.branches:Branch.take_bug", "a fix ships"
)
def _(real, place):
    return False


@breaks("RUN-RETRY-FORCE", f"{REVIVAL}:is_forced", "force withdraws nothing")
def _(real, records):
    return False


@breaks(
    "RUN-CAUGHT-RETURN",
    "durable_flow.runtime._engine.failures.failures:Failures._record_for_parent",
    "a crash ships after the parent's refund",
)
async def _(real, failures):
    return None


HABITS = "durable_flow.runtime._engine.lane.habits:Habits"
SKIPPED = f"{PACKAGE}.skipped:SkippedCleanups"


@breaks("RUN-HABIT-SKIPPED", f"{SKIPPED}.report", "a cleanup is skipped in silence")
def _(real, skipped, error):
    return None


@breaks(
    "RUN-HABIT-SKIPPED",
    "durable_flow.runtime._introspection.habits:SkippedHandlers.note_delivery",
    "the handler of a timeout is blamed",
)
def _(real, skipped, main_task, tasks):
    return None


COMPLETIONS = "durable_flow.runtime._engine.lane.completions:Completions"


@breaks("RUN-AS-COMPLETED", f"{COMPLETIONS}.add_report", "ended tasks come in the order of a set")
def _(real, completions, callback, ready):
    return False


@breaks("RUN-AS-COMPLETED-REFUSED", f"{COMPLETIONS}.check_start", "coroutines start at random")
def _(real, completions, coroutine):
    return None


@breaks("RUN-HABIT-TESTED", f"{HABITS}.warn", "only the log has it")
def _(real, habits, place, message):
    habits.when_found = None
    real(habits, place, message)


PASS = "durable_flow.runtime._engine.passes.active_pass:ActivePass"
SIBLINGS = "durable_flow.runtime._engine.passes.siblings"


@breaks("RUN-COLLECTED", f"{PASS}._is_failure_waiting", "a sleeping branch is dropped")
@breaks("RUN-SIBLING-CLEANUP", f"{SIBLINGS}:_is_final", "a sibling's cleanup is lost")
def _(real, *_, **__):
    return False


@breaks("RUN-SIBLING-CLEANUP", f"{SIBLINGS}:_is_final", "a cleanup runs before a retry")
def _(real, *_, **__):
    return True


@breaks("RUN-SIBLING-CLEANUP", f"{SIBLINGS}:_unshielded", "a shield is cancelled")
def _(real, tasks):
    return list(tasks)
