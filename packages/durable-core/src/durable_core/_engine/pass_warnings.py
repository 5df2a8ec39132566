"""Warnings about what a workflow function has done in a pass. A process logs each only once."""

from durable_core._log import is_first, log
from durable_core.errors import Swallowed
from durable_core.keys import is_reserved


def log_hidden(workflow: str, keys: tuple[str, ...]) -> None:
    """Logs, once for each function, that the function ended after hiding a suspension.

    Clauses: [RUN-RESUME-SWALLOWED]
    """
    names = tuple(key for key in keys if not is_reserved(key))  # the others are the engine's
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
