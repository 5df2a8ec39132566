"""The wrong versions of `Saga`, for `test_flow_mutants.py`."""

from contextlib import nullcontext
from dataclasses import replace

from durable_flow._history.finishes import BLOCKED
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ADDED = "durable_flow.runtime._engine.added"
CANCELLATION = "durable_flow.runtime._engine.cancellation.cancellation:Cancellation"
CHECKED_UNDO = "durable_flow.saga:checked_undo"
DECIDING = "durable_flow.runtime._engine.waits.deciding:DecidingWait"
DECIDING_SIGNALS = "durable_flow.runtime._operations.deciding_signals"
ENDINGS = "durable_flow.runtime.history._sagas"
ENTRIES = "durable_flow._saga.entries:Entries"
FINISHING = "durable_flow._saga.finishing:Finishing"
LOG_UNDO = "durable_flow._saga.undo_policy:_log_error"
PASS = "durable_flow.runtime.execution._saga_pass:SagaPass"
SAGAS = "durable_flow._saga.sagas:Sagas"
SHIELDS = "durable_flow.runtime._engine.cancellation.shields:Shields"
SIGNAL = "durable_flow.runtime.client._signal"
UNDOING = "durable_flow._saga.undoing:Undoing"


@breaks("RUN-SAGA-UNDO", f"{UNDOING}._plan", "the undos run as they were declared")
def _(real, undoing, decision):
    return dict(reversed(real(undoing, decision).items()))


@breaks("RUN-SAGA-UNDO", CHECKED_UNDO, "each undo is optional")
def _(real, records, step, given, backoff):
    return real(records, step, replace(given, is_optional=True), backoff)


@breaks("RUN-SAGA-UNDO", LOG_UNDO, "a stuck undo logs no error")
def _(*_):
    pass


@breaks("RUN-SAGA-STOP", f"{UNDOING}._wait_for_tasks", "an undo overtakes a running step")
async def _(*_):
    pass


@breaks("RUN-SAGA-STOP", "durable_flow._saga.children:ChildStopper.run", "the children go on")
async def _(*_):
    pass


@breaks("RUN-SAGA-FINAL", "durable_flow._saga.decisions:decisions_in", "a replay decides anew")
def _(*_):
    return []


@breaks("RUN-SAGA-FINAL", f"{UNDOING}._kind_and_key", "the failure is not recorded")
def _(*_):
    return "", ""


@breaks("RUN-SAGA-FINAL", f"{SAGAS}.has_completed", "a completed block is undone")
def _(*_):
    return False


@breaks("RUN-SAGA-OPEN", "durable_flow.saga:_bug_behind", "any exception undoes the block")
async def _(*_):
    return None


@breaks("RUN-SAGA-OPEN", f"{SAGAS}.after_failure", "nothing names the owed undos")
async def _(*_):
    pass


@breaks("RUN-SAGA-OPTIONAL", CHECKED_UNDO, "no undo is optional")
def _(real, records, step, given, backoff):
    return real(records, step, replace(given, is_optional=False), backoff)


@breaks("RUN-SAGA-OPTIONAL", LOG_UNDO, "an undo is left out silently")
def _(*_):
    pass


@breaks("RUN-SAGA-BEGIN", f"{FINISHING}._begin", "nothing precedes the first attempt")
async def _(*_):
    pass


@breaks("RUN-SAGA-BEGIN", f"{FINISHING}._check_pivot", "it begins after a caught cancel")
def _(*_):
    pass


@breaks("RUN-SAGA-BEGIN", f"{PASS}.leave_handlers", "except protects it")
def _(*_):
    pass


@breaks("RUN-SAGA-FINISH", f"{PASS}.protect", "a cancel ends its retries")
def _(*_):
    pass


@breaks("RUN-SAGA-FINISH", f"{UNDOING}._objection", "a deploy can hide it")
def _(*_):
    return ""


@breaks("RUN-SAGA-PAST", f"{FINISHING}._pass_pivot", "a success changes nothing")
def _(*_):
    pass


@breaks("RUN-SAGA-PAST", f"{FINISHING}._note_answer", "a wrong value is no success")
def _(*_):
    pass


@breaks("RUN-SAGA-PAST", f"{SAGAS}.shields", "a cancel skips the rest")
def _(*_):
    return False


@breaks("RUN-SAGA-PAST", f"{FINISHING}._warn_if_cut_short", "the rest is skipped in silence")
def _(*_):
    pass


@breaks("RUN-SAGA-GROUP", "durable_flow._saga.groups:is_only_wrapped", "any group undoes")
def _(*_):
    return True


@breaks("RUN-SAGA-GROUP", "durable_flow._saga.groups:is_only_wrapped", "no group undoes")
def _(*_):
    return False


@breaks("RUN-SAGA-GROUP", "durable_flow._saga.groups:warn_of_group", "nothing says why")
def _(*_):
    pass


@breaks(
    "RUN-CROSSING",
    "durable_flow.runtime._engine.records.records:Records.crossings_of_step",
    "an undo writes as a client",
)
def _(*_):
    return nullcontext()


@breaks("RUN-SAGA-BEGIN", f"{PASS}.request_poll", "it begins between two polls")
def _(*_):
    pass


@breaks("RUN-SAGA-WAITS", f"{SHIELDS}.saga_protects", "a cancel ends a wait")
def _(real, shields, call):
    return call.key not in shields.waits and real(shields, call)


@breaks("RUN-SAGA-WAITS", f"{CANCELLATION}.open_waits_of_sagas", "nothing names the wait")
def _(*_):
    return []


@breaks("RUN-SAGA-SIGNAL", f"{SAGAS}.note_awaited", "a wait leaves no marker")
@breaks("RUN-SAGA-SIGNAL", f"{DECIDING}._spare_if_first", "a later cancel overtakes the signal")
def _(*_):
    pass


@breaks("RUN-SAGA-SIGNAL", f"{UNDOING}._objection_of_signal", "a bug above the wait refunds")
def _(*_):
    return ""


@breaks("RUN-SAGA-SIGNAL", f"{DECIDING}._is_in_time", "a signal counts after the deadline")
async def _(*_):
    return True


@breaks("RUN-SAGA-SIGNAL", f"{DECIDING}.decide", "an answer counts after a cancel")
async def _(*_):
    pass


@breaks("RUN-SAGA-SIGNAL", f"{DECIDING}._has_to_await_parent", "a child outruns its parent")
async def _(*_):
    return False


@breaks("RUN-SAGA-RESULT", f"{ENDINGS}:_has_unrun_undo", "a given-up undo has run")
def _(*_):
    return False


@breaks("RUN-SAGA-RESULT", f"{ENDINGS}:_past_no_return", "a shipped order counts as undone")
def _(*_):
    return set()


@breaks("RUN-SAGA-WAITS", f"{SHIELDS}._is_in_reach_of_group", "a task group ends a wait")
def _(*_):
    return False


@breaks("RUN-SAGA-CAUGHT", f"{SAGAS}._refuse_open_block", "the workflow keeps the money")
def _(*_):
    pass


@breaks("RUN-SAGA-CAUGHT", f"{SAGAS}._undo_abandoned", "a cancel runs no undo")
async def _(*_):
    pass


@breaks("RUN-SAGA-ENTERED", f"{SAGAS}.before_effect", "a step precedes the marker")
async def _(*_):
    pass


@breaks("RUN-SAGA-ENTERED", f"{ENTRIES}.note", "a completed block stays open")
def _(real, entries, block, *, is_open):
    if is_open:
        real(entries, block, is_open=True)


@breaks("RUN-SAGA-SLEEP", f"{PASS}.is_cancelled_in_sleep", "the charge stays")
async def _(*_):
    return False


@breaks("RUN-SAGA-LIMIT", f"{FINISHING}._begins_in_slot", "it has begun while it waits")
def _(*_):
    return False


@breaks("RUN-SAGA-LIMIT", f"{PASS}.poll", "it begins between two polls")
async def _(*_):
    pass


@breaks("RUN-SAGA-LIMIT", f"{PASS}.record_announced", "its slot leaves no record")
async def _(*_):
    pass


@breaks("RUN-SAGA-ANSWER", f"{SIGNAL}:_check_before_write", "a refused answer is stored")
async def _(*_):
    return True


@breaks("RUN-SAGA-ANSWER", f"{SIGNAL}:_check_after_write", "a cancel overtakes it unnoticed")
@breaks("RUN-SAGA-ANSWER", f"{SIGNAL}:_outlasts_cancellation", "a shielded wait takes no answer")
async def _(*_):
    pass


@breaks("RUN-SAGA-ANSWER", f"{DECIDING_SIGNALS}:is_undone_at", "an undone block takes it")
def _(*_):
    return False


@breaks("RUN-SAGA-BLOCKED", f"{ADDED}.left_handlers:marked_calls", "a replay has to be blocked")
def _(real, records):
    return [*real(records), *[BLOCKED] * (f"life:in-handler:{BLOCKED}" in records)]


@breaks("RUN-SAGA-BLOCKED", f"{ADDED}.begun:BegunCalls.has", "the added check lies ahead")
async def _(*_):
    return False
