"""What keeps a cancelled workflow from ending: a cleanup step, to retry or to give up."""

from __future__ import annotations

from collections.abc import Mapping

from durable_core import keys
from durable_core.contract import Written

# The package comes before its modules, or two threads that import them can deadlock.
from durable_flow.runtime import history as history
from durable_flow.runtime.history._cancellation import HoldUp
from durable_flow.runtime.history.reader._inspection import Inspection


def hold_up_in(history: Mapping[str, Written]) -> HoldUp | None:
    """Returns what holds up the cancellation of a workflow, if anything."""
    if keys.CANCEL not in history:
        return None
    return Inspection({key: written.value for key, written in history.items()}).hold_up
