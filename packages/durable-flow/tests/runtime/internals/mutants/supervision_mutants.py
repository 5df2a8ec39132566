"""Wrong workers for the signal to stop, stalls, and the replacement of a process."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-WORK-ONE-STOP", "durable_flow.runtime.worker._os_signals:StopRequests.count", "all count"
)
def _(_real, _requests, _number):
    return True


@breaks(
    "RUN-WORK-INTERRUPTED",
    "durable_flow.runtime.worker._stop_signal:InterruptedAttempts.would_excuse",
    "the attempt counts",
)
def _(_real, *_arguments):
    return False


@breaks(
    "RUN-WORK-KILLED",
    "durable_flow.runtime.worker._crash_loops:CrashLoopDetector.excuse",
    "a kill in a shutdown is a crash",
)
async def _(_real, *_arguments):
    return None


@breaks(
    "RUN-WORK-NEIGHBOURS",
    "durable_flow.runtime.worker._suspects:Suspects._group_size",
    "suspects run one at a time",
)
def _(_real, *_arguments):
    return 1


@breaks(
    "RUN-WORK-SURVIVED",
    "durable_flow.runtime.worker._suspects:Suspects._holds_back",
    "a long step keeps the others waiting",
)
def _(_real, *_arguments):
    return True


@breaks(
    "RUN-WORK-SURVIVED",
    "durable_flow.runtime.worker._suspects:Suspects._is_last_chance",
    "a healthy workflow fails with a late crash beside it",
)
def _(_real, *_arguments):
    return False


@breaks(
    "RUN-WORK-WAITS",
    "durable_flow.runtime.worker._running:ShutdownLog.begin",
    "it waits in silence",
)
def _(_real, *_arguments):
    return None


@breaks(
    "RUN-WORK-STALLED", "durable_flow.runtime.worker._running:notify", "no observer hears of it"
)
def _(real, observer, event):
    if "stalled" not in type(event).__name__.lower():
        real(observer, event)


@breaks(
    "RUN-WORK-RETIRE",
    "durable_flow.runtime.worker._drain:PassShutdown.admits",
    "further steps begin",
)
def _(_real, *_arguments):
    return True


@breaks(
    "RUN-WORK-ABANDON",
    "durable_flow.runtime.worker._turn:ActiveTurn.cancel_step",
    "an overdue step is requeued like the others",
)
def _(_real, *_arguments):
    return False
