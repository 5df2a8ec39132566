"""Refuses a history that only a later release can read."""

from durable_core.engines.records import History
from durable_core.errors import Misconfigured
from durable_flow.runtime.history.reader._reader import Reader


def refuse_later_release(workflow: str, records: History, action: str) -> None:
    """Raises `Misconfigured` if a later release has written a history. `action` is a verb."""
    if Reader(records).is_of_later_release:
        raise Misconfigured(
            f"workflow {workflow!r} was written by a later release of durable: upgrade this "
            f"installation to {action} it"
        )
