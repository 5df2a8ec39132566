"""The worker's side of schedules: their function, their backoff, and their retried runs."""

from collections.abc import Callable
from datetime import timedelta
from functools import cache, partial
from typing import Protocol, cast

from durable_core import Retry, keys
from durable_core.contract import Durable, Wait
from durable_core.engines.failures import log, reason_of
from durable_core.errors import DurableError
from durable_flow.runtime.history._schedules import SCHEDULES_TURN, admission_key, schedule_name_of
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.worker._endings.decisions import Pause
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.registration import Registration
from durable_flow.runtime.worker._features.view import TurnNotes, TurnView
from durable_flow.runtime.worker._settings import WorkerSettings, WorkflowFunction

_ASK_AGAIN = timedelta(minutes=1)
_LONGEST_IN_OUTAGE = timedelta(seconds=15)


class _Schedules(Protocol):
    """The workflow function of all schedules."""

    async def holds_back(self, schedule: str, workflow: str, key: str, /) -> bool:
        """Returns whether a run has to wait until its schedule sends a record with that key."""
        ...


class ScheduledRun(Feature):
    """Holds back a retried run until the `overlap` of its schedule lets it begin."""

    def __init__(self, store: Durable, records: Notes, schedule: str) -> None:
        self._store = store
        self._records = records
        self._schedule = keys.SCHEDULE + schedule

    async def hold_back(self) -> Pause | None:
        """Returns a pause if the workflow is a retried run whose turn has not come."""
        records = self._records
        if keys.CANCEL in records:  # a cleanup does not wait
            return None
        key = admission_key(records)
        if key is None or key in records or (make := function_of_schedules()) is None:
            return None
        # as the entry point promises
        schedules = cast("_Schedules", make(self._store, _find_nothing))
        ask = partial(schedules.holds_back, self._schedule, records.workflow, key)
        if not await records.claim.insist(None, ask):
            await records.note(key, None)  # or a later policy could stop the run halfway
            return None
        due = records.claim.now() + _ASK_AGAIN
        return Pause(due, (Wait("time", SCHEDULES_TURN, due),), "sleeping")


def backoff_in_outage(
    settings: WorkerSettings, failures: int, error: BaseException | None, workflow: str
) -> timedelta | None:
    """Returns the delay of a schedule whose store may be unavailable, and otherwise `None`.

    One shard may refuse writes for hours while the store accepts other requests. A schedule runs no
    code of the application, so it has nothing else to give up on. [RUN-SCHEDULE-OUTAGE]
    """
    if not workflow.startswith(keys.SCHEDULE) or not _may_be_outage(error):
        return None
    given = cast("object", settings.retry)  # an application's own policy needs only `again_in`
    policy = given if isinstance(given, Retry) else Retry()
    return min(policy.delay(failures), _LONGEST_IN_OUTAGE)


def _may_be_outage(error: BaseException | None) -> bool:
    """Tells errors apart as RUN-STORE does. A pass whose record was refused has no error."""
    return not isinstance(error, (DurableError, ValueError, TypeError))


def function_for[E](
    store: Durable[E], _workflow: str, find: Callable[[str], object]
) -> WorkflowFunction[E] | None:
    """Returns the workflow function of all schedules, if it is installed."""
    make = function_of_schedules()
    if make is None:
        return None
    return cast("WorkflowFunction[E]", make(store, find))  # as the entry point promises


def _find_nothing(_workflow: str) -> None:
    return None


@cache
def function_of_schedules() -> Callable[..., object] | None:
    """Returns the factory of the function that runs schedules, or logs once the missing part."""
    from importlib.metadata import entry_points  # most workers never meet a schedule

    why = "need the package durable-flow: install it here from the repository, not from PyPI"
    for point in entry_points(group="durable.bodies", name="schedule"):
        try:
            factory: Callable[..., object] = point.load()
        except Exception as error:  # the worker's other workflows are not affected
            why = (
                f"are left to other workers, because {point.value} cannot be imported: "
                f"{reason_of(error)}"
            )
        else:
            return factory
    log.warning("schedules %s", why)
    return None


def _pick(turn: TurnView, notes: TurnNotes) -> ScheduledRun | None:
    schedule = schedule_name_of(turn.workflow)
    return None if schedule is None else ScheduledRun(turn.store, notes, schedule)


REGISTRATION = Registration(
    route_by_prefix=(keys.SCHEDULE, function_for), pick_by_name=_pick, backoff=backoff_in_outage
)
