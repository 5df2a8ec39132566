"""Tells the engine that a step is a job's, and lets that step snooze.

[RUN-JOB-SNOOZE] A job that raises `Snooze` runs again after its delay, as the same attempt. Only
    its first snooze adds a record. In a store with a catalog, no other wakeup shortens the delay.
[RUN-JOB-SNOOZE-BOUND] A snooze that comes `give_up_after` or more after the run's first one acts as
    `GiveUp`. After a revival the time counts anew.
"""

from datetime import timedelta
from functools import partial

from durable_core import GiveUp, Retry
from durable_core.contract import Catalog, Wait, offers
from durable_core.engines.failures import leaves
from durable_core.engines.stores import copying
from durable_flow.jobs._records.reruns import cancelled_checkpoints
from durable_flow.jobs._records.snoozes import (
    end_request_key,
    last_snooze_due,
    next_period_key,
    snooze_until,
    snoozing_since,
)
from durable_flow.jobs._running.catching_up import CatchUp, KeyIsBehind
from durable_flow.jobs._running.joining_calls import JoiningCalls
from durable_flow.jobs._snooze import giving_up, is_too_late, requested_snooze
from durable_flow.runtime import status
from durable_flow.runtime._interface.steps import FlowPolicy
from durable_flow.runtime.history import checkpoint_key
from durable_flow.runtime.history.reasons import JOB_STEP
from durable_flow.runtime.history.signals import signals_in
from durable_flow.runtime.hooks.note import Notes


class JobPolicy(FlowPolicy):
    """The policy of a job's only step.

    Attributes:
        joining: For a job with a `waiting_key`, decides which calls share this run.
    """

    label = "the job"
    is_called_by_user = False

    def __init__(self, retry: Retry, catch_up: CatchUp) -> None:
        self.joining: JoiningCalls | None = None
        self._retry = retry
        self._catch_up = catch_up
        self._has_run = False  # whether this pass has made an attempt
        self._delay: timedelta | None = None  # the snooze that the last attempt has asked for

    async def before_attempt(self, notes: Notes, /) -> bool:
        if self.joining is not None:
            await self.joining.end(notes)
        self._has_run = True
        self._delay = None
        await _restore_checkpoint(notes)
        await self._catch_up.begin_attempt(notes)
        return self._catch_up.awaited is None

    def snoozes(self, notes: Notes, raised: BaseException, /) -> bool:
        if self._catch_up.awaited is not None:  # the function may have wrapped `KeyIsBehind`
            return all(isinstance(one, KeyIsBehind | Exception) for one in leaves(raised))
        if (snooze := requested_snooze(raised, self._retry)) is not None:
            now = notes.claim.now()
            if not is_too_late(snooze, now - (snoozing_since(notes) or now)):
                self._delay = snooze.delay
        return self._delay is not None

    async def snooze_wait(self, notes: Notes, /) -> Wait | None:
        if not self._has_run:
            if (rest := await _interrupted_snooze(notes)) is not None:
                return rest
            await self._catch_up.resume(notes)
        if self._delay is None:
            return await self._catch_up.snooze(notes)
        if snoozing_since(notes) is None:
            await notes.note(next_period_key(notes), notes.claim.now().isoformat())
        # Count the delay from after all writes, or on a slow store it would be over already, and
        # the job would never leave its worker.
        return snooze_until(notes.claim.now() + self._delay)

    async def failure_for(self, notes: Notes, raised: BaseException, /) -> BaseException:
        if (snooze := requested_snooze(raised, self._retry)) is not None:
            raised = giving_up(snooze, raised)
        if isinstance(raised, GiveUp) and snoozing_since(notes) is not None:
            await notes.note(next_period_key(notes), None)
        return raised


async def _restore_checkpoint(notes: Notes) -> None:
    """Lets a job that runs again go on from where it was cancelled. [RUN-JOB-RERUN]"""
    if notes.life is None or (first := checkpoint_key(JOB_STEP, 1)) in notes:
        return
    if checkpoints := cancelled_checkpoints(signals_in(notes)):
        with copying():
            await notes.note(first, checkpoints[-1])


async def _interrupted_snooze(notes: Notes) -> Wait | None:
    """Returns the rest of a snooze from which a message or a repeated call has woken the job."""
    store = notes.claim.store
    if snoozing_since(notes) is None or not offers(store, Catalog):
        return None
    listed = await notes.claim.insist(None, partial(status, store, notes.workflow))
    due = None if listed is None else last_snooze_due(listed)
    if due is None or due <= notes.claim.now() or end_request_key(due) in notes:
        return None
    return snooze_until(due)
