"""Warns of the results that a workflow function has ended without reading."""

from durable_core import history
from durable_core._log import is_first, log
from durable_core.history._cancellation import UNDOING
from durable_core.history._entities import role_of
from durable_core.history._revivals import has_failed_before


def log_unasked(workflow: str, names: tuple[str, ...], records: history.History) -> None:
    """Logs, once for each function, the saved results that the function ended without reading.

    Clauses: [RUN-WORK-LOG]
    """
    if not names:
        return
    why = "a step that was renamed has run again; one that was removed does no harm"
    if any(name.startswith(UNDOING) for name in names):
        why = "its saga was undone: check whether the work has gone on, or an undo is left out"
    elif has_failed_before(records):
        why = (
            "it was retried after a failure: check whether that step has compensated, as a refund "
            "does, for work that has now gone on"
        )
    elif role_of(records) == "request":
        why = "a step that was renamed, or has become a call of then(), has run again"
    if is_first("unasked", workflow.partition("/")[0], why, *names):
        log.warning(
            "%s: ended, and did not ask for what is saved as %s: %s",
            workflow,
            ", ".join(map(repr, names)),
            why,
        )
