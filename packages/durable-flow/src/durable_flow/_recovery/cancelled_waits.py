"""Tells which of the listed waits for a signal a cancellation ends.

A store lists the waits of the last pass, which may be from before the request. A cleanup may ask a
question of its own, and a saga that is past its point of no return still needs its answers.
"""

from collections.abc import Mapping

from durable_core import keys
from durable_core.contract import Listed, Written
from durable_flow._saga.records import pivot_in
from durable_flow.entities._records.seen import is_cancel_ignored
from durable_flow.runtime._interface.histories import Inspection


def is_ended_by_cancel(one: Listed, history: Mapping[str, Written], wait: str) -> bool:
    """Returns whether the workflow's cancellation ends a wait, so that an answer is useless."""
    records = {key: written.value for key, written in history.items()}
    if keys.CANCEL not in records or is_cancel_ignored(records):
        return False
    # A worker has listed these waits after it saw the cancellation, so they remain open.
    if one.state in ("waiting", "sleeping"):
        return False
    reader = Inspection(records)
    if reader.hold_up is not None and wait in reader.hold_up.steps:
        return False
    if (landing := reader.cancellation.key) is None:
        pivot = pivot_in(records)
        return pivot is None or pivot.side == "before"
    landed = history[landing].at
    is_still_in_that_pass = one.state == "running" and one.moved is not None and one.moved <= landed
    return is_still_in_that_pass or wait == reader.cancellation.call
