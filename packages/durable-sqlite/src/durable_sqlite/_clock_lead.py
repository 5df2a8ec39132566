"""Reports a store's clock that is far ahead of the machine's.

The store's clock is never moved back, because that would repeat steps if the machine's clock was
set back by mistake. A correction of the machine's clock looks the same as such a mistake.
"""

import logging
from typing import Literal

from durable_core.backend.microseconds import micros_at
from durable_sqlite import _roster, _sql, _transaction
from durable_sqlite._transaction import Clock, Tx

log = logging.getLogger("durable_sqlite")

_HOUR = 3_600_000_000


class LeadWarning:
    """Warns once each time that the clock gets over an hour ahead."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._has_warned = False

    def check(self) -> None:
        """Warns if the store's clock has just got over an hour ahead of the machine's."""
        lead = self._clock.read() - _transaction.clock()
        if lead > _HOUR and not self._has_warned:
            log.warning("%s", _explain("the store's clock", lead))
        self._has_warned = lead > _HOUR


def check_clock(tx: Tx) -> tuple[Literal["warning", "bad"], str] | None:
    """Returns a finding for `durable doctor` if this or another process's clock is ahead."""
    tx.tick()
    machine = _transaction.clock()
    if tx.now - machine > _HOUR:
        return "bad", _explain("the store's clock", tx.now - machine)
    for profile in _roster.profiles(tx):
        lead = micros_at(profile.at) - machine
        if profile.is_active and lead > _HOUR:
            return "bad", _explain(f"the store's clock in the worker {profile.worker}", lead)
    lead = tx.execute(_sql.LAST_NUMBER_AT).fetchall()[0][0] - machine
    if lead > _HOUR:
        return "warning", (
            f"the file was written at a time {_format(lead)} ahead of this machine's clock: check "
            "the machine's clock. A process that starts in the last day before that time continues "
            "from it, and runs schedules and delayed jobs early"
        )
    return None


def _explain(clock: str, lead: int) -> str:
    if lead > _transaction.LONGEST_RESUMED_LEAD:
        remedy = "restart every process that has the file open"
    else:
        remedy = (
            f"stop every process that has the file open for {_format(lead)}, or let them run: the "
            "lead shrinks by 6 minutes an hour"
        )
    return (
        f"{clock} is {_format(lead)} ahead of this machine's, which has been set back. Schedules, "
        "and jobs and timers that are due at a datetime, run that much early. Check the machine's "
        f"clock. If it is right, {remedy}"
    )


def _format(lead: int) -> str:
    hours = lead / _HOUR
    return f"{hours:.1f} hours" if hours < 48 else f"{hours / 24:.1f} days"
