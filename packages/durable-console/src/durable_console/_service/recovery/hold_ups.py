"""What keeps a cancelled workflow from ending: a cleanup step, to retry or to give up."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from durable_core import keys
from durable_core._flow.history import HoldUp, given_up, last_hold_up
from durable_core.contract import Written


def hold_up_in(history: Mapping[str, Written]) -> HoldUp | None:
    """Returns what holds up the cancellation of a workflow, if anything."""
    if keys.CANCEL not in history:
        return None
    return open_hold_up({key: written.value for key, written in history.items()})


def open_hold_up(records: Mapping[str, object]) -> HoldUp | None:
    """Returns what holds up a cancellation now: without steps that have ended or are given up."""
    last = last_hold_up(records)
    if not last.steps or keys.OUTCOME in records:
        return None
    requested = given_up(records)[last.requests :]
    steps = tuple(step for step in last.steps if step not in records and step not in requested)
    return replace(last, steps=steps) if steps else None
