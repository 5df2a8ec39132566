"""Warnings about what a workflow function has done in a pass. A process logs each only once."""

from durable_core.engines.failures import is_first, log
from durable_core.errors import Swallowed
from durable_core.keys import is_reserved
from durable_flow.runtime import history
from durable_flow.runtime.history._cancellation import UNDOING
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._refusals import FIRST_REFUSAL
from durable_flow.runtime.history._revivals import has_failed_before


def log_unasked(workflow: str, names: tuple[str, ...], records: history.History) -> None:
    """Logs, once for each function, the saved results that the function ended without reading.

    Clauses: [RUN-WORK-LOG]
    """
    if not names:
        return
    why = "a deploy has removed that step, or an earlier release has run it under a new name"
    if any(name.startswith(UNDOING) for name in names):
        why = "its saga was undone: check whether the work has gone on, or an undo is left out"
    elif FIRST_REFUSAL in records or has_failed_before(records):
        why = (
            "it was retried after a failure: check whether that step has compensated, as a refund "
            "does, for work that has now gone on"
        )
    elif (of_kind := kind_of(records).why_calls_are_left) is not None:
        why = of_kind
    if is_first("unasked", workflow.partition("/")[0], why, *names):
        log.warning(
            "%s: ended, and did not ask for what is saved as %s: %s",
            workflow,
            ", ".join(map(repr, names)),
            why,
        )


def log_hidden(workflow: str, keys: tuple[str, ...]) -> None:
    """Logs, once for each function, that the function ended after hiding a suspension.

    Clauses: [RUN-RESUME-SWALLOWED]
    """
    # Leave out the engine's own calls, which mean nothing to the user.
    names = tuple(key for key in keys if not is_reserved(key))
    if names and is_first("swallowed", workflow.partition("/")[0]):
        log.warning(
            "%s. Its result or error is ignored, and the workflow waits",
            str(Swallowed(workflow, names)),
        )


def log_outside_cancellation(workflow: str, key: str) -> None:
    """Logs, once for each function and call, that something outside the run has cancelled a call.

    Clauses: [RUN-ORDER-TIMER]
    """
    if is_first("outside", workflow.partition("/")[0], key):
        log.warning(
            "%s: %r was cancelled by something outside the run, such as a thread or a shared "
            "event, which every later pass has to repeat: do that in a step",
            workflow,
            key,
        )
