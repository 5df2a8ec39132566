"""Decides which of the workflows that may have killed a process run together.

[RUN-WORK-NEIGHBOURS] A workflow whose lease has expired twice in a row is a suspect. A worker runs
    only suspects with the same number of crashes together, a quarter at a time, so another crash
    tells the suspects apart. Once the worker knows a suspect with more crashes, the other suspects
    run all together.
[RUN-WORK-SURVIVED] A suspect that has run for three leases no longer keeps others waiting. But a
    suspect that another crash would fail permanently runs without other suspects, however long
    either of them takes. There, only a suspect without a counted crash is waited for no longer
    than 64 thirds of a lease.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta

from durable_core._backoff import SOON
from durable_core.contract import Pass

# Suspects run in this many groups. With more, a crash would repeat fewer healthy workflows, but
# they would wait for longer.
_GROUPS = 4
_SURVIVED = 3  # lease durations after which a running suspect stops blocking others
_PATIENCE = 64 / 3  # lease durations for which a suspect is remembered
_BACKOFF = 0.1  # a blocked suspect is requeued for this fraction of its wait so far


@dataclass(slots=True)
class _Suspect:
    crashes: int
    first_seen: float
    last_seen: float
    has_survived: bool = False


class Suspects:
    """Tracks the workflows that may have crashed a process, and which of them run here now."""

    def __init__(self, lease: timedelta, monotonic: Callable[[], float], crashes: int) -> None:
        self._lease = lease
        self._monotonic = monotonic
        self._most_crashes = crashes
        self._patience = lease.total_seconds() * _PATIENCE
        self._known: dict[str, _Suspect] = {}  # by workflow
        self._running: dict[Pass, _Suspect] = {}

    def note(self, workflow: str, crashes: int) -> None:
        """Notes that a suspect is due, and forgets suspects that have long not been due."""
        now = self._monotonic()
        self._known = {name: one for name, one in self._known.items() if self._is_recent(one, now)}
        known = self._known.get(workflow)
        first_seen = now if known is None or known.has_survived else known.first_seen
        self._known[workflow] = _Suspect(crashes, first_seen, now)

    def try_to_begin(self, holder: Pass) -> bool:
        """Counts a suspect as running if it may run, and returns whether. Call `note` first."""
        suspect = self._known[holder.workflow]
        running = [one for one in self._running.values() if self._holds_back(one, suspect)]
        if any(one.crashes != suspect.crashes for one in running):
            return False
        if len(running) >= self._group_size(suspect.crashes):
            return False
        self._running[holder] = suspect
        return True

    def backoff(self, workflow: str) -> timedelta:
        """Returns for how long to requeue a suspect that may not run yet."""
        suspect = self._known[workflow]
        waited = timedelta(seconds=suspect.last_seen - suspect.first_seen)
        return max(SOON, min(waited * _BACKOFF, self._lease / 3))

    def release(self, holder: Pass) -> None:
        """Notes that the process has survived a pass."""
        if self._running and (suspect := self._running.pop(holder, None)) is not None:
            suspect.has_survived = True

    def _holds_back(self, running: _Suspect, due: _Suspect) -> bool:
        now = due.last_seen
        if self._is_last_chance(max(running.crashes, due.crashes)):
            return running.crashes > 0 or self._is_recent(running, now)
        return now - running.last_seen < self._lease.total_seconds() * _SURVIVED

    def _is_last_chance(self, crashes: int) -> bool:
        return crashes + 1 >= self._most_crashes

    def _is_recent(self, suspect: _Suspect, now: float) -> bool:
        return now - suspect.last_seen < self._patience

    def _group_size(self, crashes: int) -> float:
        if self._is_last_chance(crashes):
            return 1
        known = self._known.values()
        if any(one.crashes > crashes and not one.has_survived for one in known):
            return math.inf
        # Suspects that have survived count too, or the groups would get smaller and smaller.
        return math.ceil(sum(one.crashes == crashes for one in known) / _GROUPS)
