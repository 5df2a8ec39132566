"""Holds back a retried run of a schedule until the schedule's `overlap` lets the run begin."""

from collections.abc import Callable
from datetime import timedelta
from functools import cache, partial
from typing import Protocol, cast

from durable_core import keys
from durable_core._engine.records.records import Records
from durable_core._failure_report import reason_of
from durable_core._log import log
from durable_core.contract import Durable, E, Wait
from durable_core.history._schedules import SCHEDULES_TURN, admission_key, schedule_name_of
from durable_core.worker._decisions import Pause

_ASK_AGAIN = timedelta(minutes=1)


class _Schedules(Protocol):
    """The workflow function of all schedules."""

    async def holds_back(self, schedule: str, workflow: str, key: str, /) -> bool:
        """Returns whether a run has to wait until its schedule sends a record with that key."""
        ...


async def wait_for_schedule(store: Durable[E], records: Records[E]) -> Pause | None:
    """Returns a pause if the workflow is a retried run whose turn has not come."""
    workflow = records.workflow
    name = schedule_name_of(workflow)
    if name is None or keys.CANCEL in records:  # a cleanup does not wait
        return None
    key = admission_key(records)
    if key is None or key in records or (make := function_of_schedules()) is None:
        return None
    schedules = cast("_Schedules", make(store, _find_nothing))  # as the entry point promises
    ask = partial(schedules.holds_back, keys.SCHEDULE + name, workflow, key)
    if not await records.claim.insist(None, ask):
        await records.note(key, None)  # or a later policy could stop the run halfway
        return None
    due = records.claim.now() + _ASK_AGAIN
    return Pause(due, (Wait("time", SCHEDULES_TURN, due),), "sleeping")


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
