"""The audit log: one line for each write through the web console, with who made it."""

import logging

from starlette.datastructures import FormData
from starlette.requests import Request

from durable_console._service.text.formatting import one_line, shortened

log: logging.Logger = logging.getLogger("durable_console.audit")
if log.level == logging.NOTSET:  # the root logger's default level would drop every line
    log.setLevel(logging.INFO)

# The fields that say what a form is for. The others may hold a workflow's values.
_TARGETS = (
    *("workflow", "key", "step", "new", "queue", "name", "action", "count", "force", "dismiss"),
    *("body", "prefix", "contains", "tag", "state", "since", "until", "before"),
)


def actor_of(request: Request) -> str:
    """Returns the user that a mounting application has set, if any, and the client's address."""
    address = request.client.host if request.client else "an unknown address"
    user: object = request.scope.get("user")
    if user is None or not getattr(user, "is_authenticated", True):
        return address
    return f"{getattr(user, 'display_name', user)} ({address})"


def record(request: Request, action: str, form: FormData, outcome: str) -> None:
    """Logs a write, and how it ended."""
    actor = actor_of(request)
    target = " ".join(
        f"{name}={shortened(str(form[name]), 1_000)!r}" for name in _TARGETS if form.get(name)
    )
    log.info(
        "%s: %s %s: %s",
        one_line(actor),
        action,
        target,
        outcome,
        extra={"durable_actor": actor, "durable_action": action},
    )
