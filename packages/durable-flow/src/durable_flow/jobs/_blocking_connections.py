"""The warning for `adelay` on a blocking connection, which it has to hand to a thread.

A cancellation does not stop that thread. To wait for it would ignore the caller's timeout behind a
lock, and not every driver can cancel a statement without stopping the event loop.
"""

from durable_core.backend.drivers import name_of_type, package_of
from durable_flow.runtime.events import log

_warned: set[type] = set()


def warn_of_blocking_connection(job: str, connection: object) -> None:
    """Logs the warning, once for each class of connection."""
    # Django needs no warning: it makes all queries of a request in one thread, so its rollback
    # waits for the call.
    if type(connection) in _warned or package_of(connection) == "django":
        return
    _warned.add(type(connection))
    log.warning(
        "job %s: adelay() uses your blocking %s in a thread, which a timeout or a cancellation "
        "does not stop, so it can keep a lock or write into a later transaction: pass an async "
        "session or connection, or call delay() in a `def` handler",
        job,
        name_of_type(connection),
    )
