"""The worker's side of schedules: their function, their backoff, and their retried runs."""

from collections.abc import Callable
from datetime import timedelta
from functools import cache, partial
from typing import cast

from durable_core import Cancelled, Retry, keys
from durable_core.contract import Durable, Wait
from durable_core.errors import DurableError
from durable_flow.context._step_contexts import without_step_contexts
from durable_flow.runtime import Again, Run
from durable_flow.runtime._interface.turns import (
    Feature,
    Pause,
    Registration,
    TurnNotes,
    TurnView,
    WorkerSettings,
)
from durable_flow.runtime.events import log
from durable_flow.runtime.hooks.note import Notes
from durable_flow.schedule._memo import note_cancellation
from durable_flow.schedule._overlap import Retry as RetriedRun
from durable_flow.schedule._records import SCHEDULES_TURN, admission_key, schedule_name_of
from durable_flow.schedule._retries import ask_for_turn
from durable_flow.schedule._round import Round

_ASK_AGAIN = timedelta(minutes=1)
_LONGEST_IN_OUTAGE = timedelta(seconds=15)


class Turns[E]:
    """The workflow function of all schedules.

    `find(id)` returns the worker's function for an id, or `None`.
    """

    def __init__(self, durable: Durable[E], find: Callable[[str], object]) -> None:
        self._durable = durable
        self._find = find

    async def __call__(self, run: Run[E]) -> Again[object]:
        """Runs one iteration of a schedule."""
        name = run.workflow.removeprefix(keys.SCHEDULE)
        function = self._find(f"{name}/")
        if function is None:
            _say_unknown(run.workflow, name.partition("/")[0])
        with without_step_contexts():
            try:
                state = await Round(self._durable, run, function).next_state()
            except Cancelled:
                await run.step("memo", note_cancellation, self._durable, run.workflow, retry=None)
                raise
        return Again(state.to_store())


@cache  # the cache makes it log only once
def _say_unknown(schedule: str, name: str) -> None:
    """Logs now, and not at the first run, that this worker cannot run a schedule's target."""
    log.warning(
        "%s: this worker has no function called %r, and leaves what the schedule starts to others",
        schedule,
        name,
    )


class ScheduledRun(Feature):
    """Holds back a retried run until the `overlap` of its schedule lets it begin."""

    def __init__(self, store: Durable, records: Notes, schedule: str) -> None:
        self._store = store
        self._records = records
        self._schedule = keys.SCHEDULE + schedule

    async def hold_back(self) -> Pause | None:
        """Returns a pause if the workflow is a retried run whose turn has not come."""
        records = self._records
        if keys.CANCEL in records:  # a cancelled run only cleans up, and need not wait
            return None
        key = admission_key(records)
        if key is None or key in records:
            return None
        ask = partial(ask_for_turn, self._store, self._schedule, RetriedRun(records.workflow, key))
        if not await records.claim.insist(None, ask):
            # Record that the run is admitted, or a later change of `overlap` could stop it halfway.
            await records.note(key, None)
            return None
        due = records.claim.now() + _ASK_AGAIN
        return Pause(due, (Wait("time", SCHEDULES_TURN, due),), "sleeping")


def _backoff_in_outage(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str
) -> timedelta | None:
    """Returns the delay of a schedule whose store may be unavailable, and otherwise `None`.

    One shard may refuse writes for hours while the store accepts other requests. A schedule runs no
    code of the application, so it has nothing else to give up on. [RUN-SCHEDULE-OUTAGE]
    """
    if not workflow.startswith(keys.SCHEDULE) or not _may_be_outage(error):
        return None
    # An application's own retry policy may have only `again_in`, and no `delay`.
    given = cast("object", settings.retry)
    policy = given if isinstance(given, Retry) else Retry()
    return min(policy.delay(failures), _LONGEST_IN_OUTAGE)


def _may_be_outage(error: BaseException | None) -> bool:
    """Returns whether an error may come from an unavailable store, by the rule of RUN-STORE.

    `None` counts too: a pass whose record was refused has no error.
    """
    return not isinstance(error, (DurableError, ValueError, TypeError))


def _function_for[E](store: Durable[E], _workflow: str, find: Callable[[str], object]) -> Turns[E]:
    return Turns(store, find)


def _pick(turn: TurnView, notes: TurnNotes) -> ScheduledRun | None:
    schedule = schedule_name_of(turn.workflow)
    return None if schedule is None else ScheduledRun(turn.store, notes, schedule)


REGISTRATION = Registration(
    route_by_prefix=(keys.SCHEDULE, _function_for), pick_by_name=_pick, backoff=_backoff_in_outage
)
