"""The attempts of a call in one series. Those under a policy have records, and others events."""

from collections.abc import Iterator
from typing import NamedTuple

from durable_core import keys
from durable_core.history._engine_events import Raised
from durable_core.history._records import History
from durable_core.history._retries import (
    Attempt,
    attempt_count,
    attempt_key,
    is_lost,
    read_attempt,
)
from durable_core.history.reader._event_log import EventLog, LoggedEnding, Withdrawal


class Try(NamedTuple):
    """One position among the attempts of a call.

    Attributes:
        position: That in the keys of its records, or 0 if it has ended with an event.
        begun: The key of the record that an attempt with `count_lost` has begun.
        ended: The key of the attempt's failure, or of the reopening that has taken its position.
        failure: That failure.
        is_lost: Whether the failure is the loss of a worker.
    """

    position: int
    begun: str | None
    ended: str | None
    failure: Attempt | None
    is_lost: bool


def try_at(records: History, call: str, position: int) -> Try:
    """Returns what the records of one position say."""
    marker = f"{keys.ATTEMPT}{position}:{call}"
    begun = marker if marker in records else None
    ended = attempt_key(call, position)
    if ended not in records:
        return Try(position, begun, None, None, False)
    record = records[ended]
    return Try(position, begun, ended, read_attempt(record), is_lost(record))


def ended_tries(records: History, log: EventLog, call: str) -> list[Try]:
    """Returns each failed attempt and each reopening, oldest first."""
    positions = range(1, attempt_count(records, call) + 1)
    recorded = [try_at(records, call, position) for position in positions]
    if not (logged := log.of_call(call)):
        return recorded
    merged: list[Try | LoggedEnding | Withdrawal] = [*recorded, *logged]
    if recorded:
        merged.sort(key=lambda one: log.position(_key_of(one)))
    return list(_numbered(merged))


def _key_of(one: Try | LoggedEnding | Withdrawal) -> str:
    return (one.ended or "") if isinstance(one, Try) else one.key


def _numbered(merged: list[Try | LoggedEnding | Withdrawal]) -> Iterator[Try]:
    """A step with a policy has a record of the reopening too, which then counts once."""
    number = 0  # of the last failure in this round
    is_reopened_by_event = False
    for one in merged:
        match one:
            case Try(failure=None) if is_reopened_by_event and one.begun is None:
                pass
            case Try(failure=failure):
                number = 0 if failure is None else failure.number
                yield one
            case Withdrawal(is_by_worker=False):
                number = 0
                yield Try(0, None, one.key, None, False)
            case LoggedEnding(ending=Raised(error=error), withdrawal=withdrawal):
                number += 1
                due = None if withdrawal is None else withdrawal.void.due
                yield Try(0, None, one.key, Attempt(error.kind, error.message, number, due), False)
            case _:
                pass
        is_reopened_by_event = isinstance(one, Withdrawal) and not one.is_by_worker
