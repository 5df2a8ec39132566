"""What the log and the observer learn about a turn.

[RUN-WORK-LOG] Without any logging configured, the first failure of a kind prints the workflow, the
    attempt, the step, the error, its line and the next attempt, and the traceback without the
    frames of this library. A name without a workflow function, an unavailable store and a worker
    that stops are logged as well. Values of steps never are.
"""

from durable_core._engine.failure_report import log_failure
from durable_core.contract import Delivery, E
from durable_core.events import GaveUp, PutBack, Retried, log, notify
from durable_core.worker._decisions import Decision, Fail, HandBack
from durable_core.worker._sealing import observable
from durable_core.worker._settings import WorkerSettings, may_log_messages


def report_decision(settings: WorkerSettings[E], delivery: Delivery, decision: Decision) -> None:
    """Reports a decision that the store has accepted, if it is a failure or a requeue."""
    if isinstance(decision, Fail):
        _report_failure(settings, delivery, decision)
    elif isinstance(decision, HandBack):
        _report_requeue(settings, delivery.workflow, decision)


def _report_failure(settings: WorkerSettings[E], delivery: Delivery, failure: Fail) -> None:
    again_in = failure.again_in
    messages = may_log_messages(settings)
    log_failure(delivery, failure.reason, failure.error, again_in, messages=messages)
    reason = observable(settings.sealer, failure.reason, failure.error)
    if again_in is None:
        notify(settings.observer, GaveUp(delivery.workflow, reason, delivery.attempt))
    else:
        notify(settings.observer, Retried(delivery.workflow, reason, delivery.attempt, again_in))


def _report_requeue(settings: WorkerSettings[E], workflow: str, requeue: HandBack) -> None:
    seconds = requeue.again_in.total_seconds()
    log.info("%s: requeued, to run again in %.1f s: %s", workflow, seconds, requeue.reason)
    notify(settings.observer, PutBack(workflow, requeue.reason, requeue.again_in))
