"""Finds the passes of a workflow that lost their worker. A later pass notes them in the history."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta

from durable_core import keys
from durable_core._flow import unnoted_losses
from durable_core.contract import Listed, Written

ROW = "lost worker"
REASON = "its worker crashed, was killed or stalled"

_CLOCK_TOLERANCE = timedelta(milliseconds=1)


def losses(one: Listed, history: Mapping[str, Written], now: datetime) -> list[datetime]:
    """Returns when each loss was noticed, the oldest first."""
    found: list[datetime] = []
    markers: dict[str, object] = {}
    for key, written in history.items():
        if key.startswith(keys.BEGAN):
            match written.value:
                case {"lost": int(lapses)} | {"lapses": int(lapses)}:
                    found += [written.at] * unnoted_losses(markers, lapses)
                case _:
                    pass
            markers[key] = written.value
    if one.state in ("finished", "failed"):
        return found
    # The store's count also has the losses that no pass has noted yet.
    noticed = min(one.due or now, now)
    if one.state == "running":
        noticed = one.moved or now
        if any(at >= noticed - _CLOCK_TOLERANCE for at in found):
            return found
    return found + [noticed] * unnoted_losses(markers, one.lapses)
