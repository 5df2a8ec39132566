"""Notices a schedule that sleeps past its plan's next time, as after a clock that was ahead.

The schedule is not moved back: the clock may be wrong now, and runs would then be repeated.
"""

from datetime import datetime, timedelta
from functools import lru_cache

from durable_core.engines.records import command_line
from durable_core.keys import SCHEDULE
from durable_flow.runtime.events import log
from durable_flow.schedule._plan import Plan, times

_TOLERANCE = timedelta(minutes=1)  # for the small steps in which a clock is synchronized


def is_oversleeping(plan: Plan, due: datetime, now: datetime) -> bool:
    """Returns whether a valid plan has a time between now and the run that is `due` next."""
    return next(times(plan, now + _TOLERANCE), due) < due


@lru_cache(maxsize=10_000)  # the cache makes it log only once
def warn_of_oversleeping(name: str, due: datetime) -> None:
    """Warns that a schedule sleeps past its next time, and says how to fix that."""
    log.warning(
        "%s sleeps until %s, past the next time of its plan, because the store's clock was ahead "
        "or is behind. Check the clock. If it is right, pause and resume the schedule: "
        "`%s`, then `%s`",
        SCHEDULE + name,
        due.isoformat(),
        command_line("schedule pause", name),
        command_line("schedule resume", name),
    )
