"""Detects workflows that kill their process, and ends such crash loops.

[RUN-WORK-SUSPECT] When a workflow's lease has expired twice in a row, `began:` and the token are
    recorded before the workflow function runs. Such a pass counts as a crash if the pass records
    nothing and is never acknowledged, although the store is reachable. After `crashes` in a row the
    workflow fails permanently; lease expiries alone never fail a workflow. A worker runs a crashed
    workflow only after the worker has survived without the workflow: for a third of a lease, and
    four times as long after each further crash, but for at most 64/3 leases. With the default
    `crashes`, an application that always crashes within five leases of starting therefore fails no
    workflow permanently.

Example of RUN-WORK-SUSPECT: a step runs out of memory each time, and its process is killed. The
first two losses are not counted as crashes. With `crashes=3`, the workflow runs three more times
and then fails permanently. With a lease of 30 seconds, the last two of these runs wait until their
worker has been up for 10 and for 40 seconds.

Reason for RUN-WORK-SUSPECT: An expired lease may be a network failure, so a suspect workflow is
marked before it runs, and only those marks count as crashes. Suspects run in groups, to tell which
one kills the process: alone they would take hours, and all together they would die together again.
A group that has run for three leases lets the next begin, but a last chance is never shared,
because a crash may come late. The delay quadruples after each crash, to rule out an application
that dies by itself.

[RUN-WORK-KILLED] A pass that is running when a signal stops the worker is no crash, also if the
    process is then killed: the count of crashes starts over.
[RUN-WORK-LOST] From the first expiry on, the next pass logs and records that a worker was lost.
    That record is for operators, and changes no count of crashes.
"""

import asyncio
import math
from asyncio.tasks import sleep
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import NamedTuple

from durable_core._log import log
from durable_core.contract import Durable, Pass, Turn
from durable_core.engines.suspects import Suspects
from durable_core.errors import Fenced
from durable_core.history._crashes import (
    CrashCount,
    began_key,
    crash_count,
    loss_record,
    requeue_record,
    unnoted_losses,
)

CRASHES = 4
"""After how many crashes in a row a workflow fails permanently, by default."""
_MIN_LAPSES = 2  # lease expiries in a row, from which crashes are counted
_MAX_EXPONENT = 3  # bounds the wait after a crash at 4**3 = 64 thirds of a lease


class Refusal(NamedTuple):
    """Why a workflow may not run. It is requeued, or fails permanently if `again_in` is `None`."""

    reason: str
    again_in: timedelta | None


class CrashLoops:
    """Counts the crashes of a workflow, and decides whether the workflow may run again.

    Args:
        store: The store.
        monotonic: The worker's clock.
        is_after_outage: Tells whether leases may have expired because the store was unavailable.
        crashes: After how many crashes in a row a workflow fails permanently.
        settling: Whether the worker serves a test, and so waits for nothing.
    """

    def __init__(
        self,
        store: Durable,
        monotonic: Callable[[], float],
        is_after_outage: Callable[[], bool],
        *,
        crashes: int = CRASHES,
        settling: bool,
    ) -> None:
        self._store = store
        self._lease = store.scheduler.lease
        self._monotonic = monotonic
        self._is_after_outage = is_after_outage
        self._most_crashes = crashes
        self._alive_since = -math.inf if settling else monotonic()
        self._settling = settling
        self._suspects = Suspects(self._lease, monotonic, crashes)
        self._marked: dict[Pass, int] = {}  # the passes that run after a loss, with their `lapses`

    async def check(self, turn: Turn, records: Mapping[str, object]) -> Refusal | None:
        """Returns `None` if the workflow may run now, and otherwise why not."""
        lapses = turn.delivery.lapses
        if lapses < _MIN_LAPSES:
            if lapses:
                await self._note_loss(turn, records)
                self._marked[turn.holder] = lapses
            return None
        crashes = self._count_crashes(lapses, records)
        if crashes >= self._most_crashes:
            reason = (
                f"each of the last {crashes} times that the workflow ran, its process exited or "
                "was blocked for longer than the lease duration, and nothing was recorded: the "
                "workflow kills its process"
            )
            await self._note_loss(turn, records)
            return Refusal(reason, None)
        holder = turn.holder
        expects_no_crash = self._settling or self._is_after_outage()
        if crashes or not expects_no_crash:
            self._suspects.note(holder.workflow, crashes)
            requeue = self._quarantine(crashes) or self._join_group(holder)
            if requeue is not None:
                return requeue
        await self._mark(turn, records, CrashCount(lapses, crashes).as_record())
        self._marked[holder] = lapses
        return None

    async def _note_loss(self, turn: Turn, records: Mapping[str, object]) -> None:
        await self._mark(turn, records, loss_record(records, turn.delivery.lapses))

    async def _mark(self, turn: Turn, records: Mapping[str, object], marker: object) -> None:
        holder, lapses = turn.holder, turn.delivery.lapses
        key = began_key(holder.token)
        await self._store.checkpointer.record(holder, key, marker, took=self._silence_before(turn))
        if unnoted_losses(records, lapses):
            in_a_row = f" ({lapses} in a row)" if lapses > 1 else ""
            message = "%s: an attempt was lost%s: its worker crashed, was killed or stalled"
            # Log from a fresh stack: an error tracker may send the local variables of all callers,
            # which hold the records.
            # Test: `test_a_loss_shows_the_tracker_no_record`.
            asyncio.get_running_loop().call_soon(log.warning, message, holder.workflow, in_a_row)
            await sleep(0)  # let the warning be logged before the workflow can kill this process

    def _silence_before(self, turn: Turn) -> timedelta | None:
        """Returns the time since the lost worker's last heartbeat, if the lease has expired once.

        The workflow became due one lease duration after that heartbeat. After a further expiry it
        may have been postponed, so its due time says nothing.
        """
        if turn.delivery.lapses != 1:
            return None
        return max(turn.holder.at - turn.delivery.due, timedelta(0)) + self._lease

    async def excuse(self, holder: Pass, *, is_outdated: bool = False) -> None:
        """Keeps a pass from counting as a crash, as its process may be killed by a shutdown."""
        if (lapses := self._marked.pop(holder, None)) is None:
            return
        key = f"{began_key(holder.token)}, stopped"
        marker = requeue_record(lapses, is_outdated=is_outdated)
        with suppress(Exception, Fenced):  # the pass itself will notice an outage or a lost claim
            await self._store.checkpointer.record(holder, key, marker)

    def inherit_uptime(self, seconds: float) -> None:
        """Adds the crash-free time of earlier worker processes to this process's uptime."""
        self._alive_since -= seconds

    def release(self, holder: Pass) -> None:
        """Notes that the process has survived a pass, so that the next suspect may run."""
        self._marked.pop(holder, None)
        self._suspects.release(holder)

    def _count_crashes(self, lapses: int, records: Mapping[str, object]) -> int:
        last = crash_count(records)
        if last is None:
            return 0
        has_crashed = lapses > last.lapses and not self._is_after_outage()
        return last.crashes + 1 if has_crashed else last.crashes

    def _quarantine(self, crashes: int) -> Refusal | None:
        """Requeues a crashed workflow until this process has been up for long enough.

        Until then, another crash could be the application's fault and not the workflow's.
        """
        if not crashes:
            return None
        factor: int = 4 ** min(crashes - 1, _MAX_EXPONENT)
        period = self._lease / 3 * factor
        left = self._alive_since + period.total_seconds() - self._monotonic()
        if left > 0:
            reason = (
                "its last process crashed while running it: it waits until this process has been "
                "stable without it"
            )
            return Refusal(reason, timedelta(seconds=left))
        return None

    def _join_group(self, holder: Pass) -> Refusal | None:
        """Counts a suspect workflow as running, or requeues it if other suspects must end first.

        If too many suspects ran together, another crash would not show which one causes it.
        """
        if self._suspects.try_to_begin(holder):
            return None
        reason = "its lease has expired repeatedly, as have those of workflows that run first"
        return Refusal(reason, self._suspects.backoff(holder.workflow))
