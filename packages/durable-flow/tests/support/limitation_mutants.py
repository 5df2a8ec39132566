"""Known limitations that are silent, or blame a right program, for `test_flow_mutants.py`."""

from unittest import mock

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ENGINE = "durable_flow.runtime._engine"
FLOW = "durable_flow.workflows"
LEFT_WAIT = f"{ENGINE}.added.missed:MissedCalls._find_left_wait"
RUNS = f"{FLOW}._numbered:NumberedRuns"


@breaks(
    "RUN-WORK-LOG-CLEANUP",
    "durable_flow.runtime.worker._retries:Retries._report_refusal",
    "a retry is advised after a refund",
)
def _(real, retries, refusal, reason):
    return reason


@breaks(
    "RUN-RECEIVE-STOPPED",
    f"{ENGINE}.waits.side_waits:SideWaits.note_messages",
    "messages are lost in silence",
)
@breaks("RUN-RECEIVE-STOPPED", f"{ENGINE}.waits.waits:Waits.note_handled", "an inbox is blamed")
@breaks("RUN-SIGNAL-STRAY", f"{FLOW}._stray_signals:StraySignals.watch", "a chat waits in silence")
@breaks(
    "RUN-DETAILS-CODEC",
    "durable_core._details:_Undecoded.read",
    "there seem to be no details",
)
@breaks(
    "RUN-COMPILED-HELPER",
    f"{FLOW}._compiled:refuse_compiled_helpers",
    "only workflow functions are checked",
)
def _(*_):
    pass


@breaks("RUN-SIGNAL-STRAY", f"{FLOW}._stray_signals:_named_by", "a wait in a helper is overlooked")
@breaks("RUN-ADDED-CLEANUP", LEFT_WAIT, "a cleanup ends in silence")
def _(real, missed):
    return []


@breaks("RUN-ADDED-CLEANUP", LEFT_WAIT, "a cleanup that has run is refused")
def _(real, missed):
    missed._called = ()
    return real(missed)


@breaks(
    "RUN-HOLD-ADDED",
    "durable_flow.runtime.execution._holds:_free_unreached",
    "a deadlock is silent",
)
@breaks(
    "RUN-JOB-WAITING-KEY-REPEATED",
    "durable_flow.runtime.worker._features.job_link:JobLink.admit",
    "a counted run repeats in silence",
)
@breaks("RUN-START-NEXT-KEY", f"{FLOW}._numbered:warn_if_numbered", "a run seems not to exist")
@breaks("RUN-START-NEXT-NEW", f"{RUNS}._is_starter", "a number runs again in silence")
async def _(real, *arguments, **options):
    with mock.patch("durable_core._log.log.warning"):
        return await real(*arguments, **options)


@breaks("RUN-START-NEXT-NEW", f"{RUNS}._is_starter", "both callers get is_new")
async def _(*_):
    return True


@breaks("RUN-START-NEXT-NEW", f"{RUNS}._is_taken_over", "both callers get is_new after Again")
async def _(*_):
    return False


@breaks("RUN-STEP-REUSED", f"{ENGINE}.reuse:Reuse.is_retry", "an old signal answers in silence")
def _(*_):
    return True


@breaks("RUN-STEP-REUSED", f"{ENGINE}.reuse:Reuse.is_retry", "a retry loop is blamed")
def _(*_):
    return False
