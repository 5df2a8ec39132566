"""Which of the engine's events a fork copies: those that have decided its path. [RUN-FORK-ORDER]

    try:
        await run.step("ship", ship)  # has raised, and raises in a fork before "refund" too
    except ConnectionError:
        await run.step("refund", refund)

A fork copies nothing of a cancellation or of the workflow's failure. A call without a result starts
over, with all its attempts and without a backoff, and so does a timer that has not fired.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import islice, takewhile

from durable_core import keys
from durable_core.history import _engine_events as events
from durable_core.history._engine_mark import boundary_of, next_mark
from durable_core.history._order import is_engine_mark
from durable_core.history._results import RESULT_PREFIXES, has_result
from durable_core.history.reader._event_log import EventLog, LoggedEnding, events_in


def first_event_of(records: Mapping[str, object], call: str) -> str | None:
    """Returns the key of the record with the first ending of a call, if it has one."""
    return next((logged.key for logged in EventLog(records).endings(call)), None)


def keep_deciding_events(
    records: Mapping[str, object], copied: dict[str, object], before: str, cut: str
) -> None:
    """Rewrites the events and the mark among the copies. `cut` is the key at the fork point.

    A record may become empty. It stays, since the numbers of such records have no gaps.
    """
    mark = next((key for key in copied if _is_mark(key, copied[key])), None)
    earlier = set(islice(records, boundary_of(records) or 0))
    if mark is None or cut in earlier:
        for key in [key for key in copied if key == mark or key.startswith(events.EVENTS)]:
            del copied[key]
        return
    _, copied[mark] = next_mark({}, events.ENGINE, len(earlier.intersection(copied)))
    selection = _Selection(records, copied)
    for key, found in _events_before(records, copied, before, cut):
        copied[key] = events.events_record(list(selection.keep(key, found)))


def _is_mark(key: str, value: object) -> bool:
    return key.startswith(keys.ORDER) and is_engine_mark(value)


def _events_before(
    records: Mapping[str, object], copied: Mapping[str, object], before: str, cut: str
) -> list[tuple[str, list[events.Event]]]:
    """From the cut on, the events count only until the first about the call that runs again."""
    ahead_of_cut = set(takewhile(cut.__ne__, records))
    found: list[tuple[str, list[events.Event]]] = []
    is_over = False
    for key in (key for key in copied if key.startswith(events.EVENTS)):
        kept: list[events.Event] = []
        for event in events_in(records[key]):
            is_of_fork_point = (
                isinstance(event, events.Ending) and events.key_of(event.call) == before
            )
            is_over |= is_of_fork_point and key not in ahead_of_cut
            if not is_over:
                kept.append(event)
        found.append((key, kept))
    return found


class _Selection:
    """Goes through the events of the source in their order."""

    def __init__(self, records: Mapping[str, object], copied: Mapping[str, object]) -> None:
        self._log = EventLog(records)
        self._copied = copied
        self._is_cancelled = False

    def keep(self, key: str, found: list[events.Event]) -> Iterator[events.Event]:
        """Yields the events of one record that the fork gets."""
        for event in found:
            if isinstance(event, events.Cancellation):
                self._is_cancelled = True
            elif isinstance(event, events.Void):
                if calls := tuple(filter(self._is_settled, event.calls)):
                    yield replace(event, calls=calls)
            elif self._keeps(key, event):
                yield event

    def _keeps(self, key: str, event: events.Event) -> bool:
        if isinstance(event, events.Ending):
            return self._keeps_ending(key, event)
        if isinstance(event, events.Kept | events.Acted | events.Added | events.Deadline):
            return self._is_settled(event.call) or self._is_ended(event.call)
        return False

    def _is_settled(self, name: str) -> bool:
        """Returns whether a call has its own result among the copies. A child's end is none."""
        call = events.key_of(name)
        return any(prefix + call in self._copied for prefix in RESULT_PREFIXES)

    def _is_ended(self, name: str) -> bool:
        logged = self._log.endings(events.key_of(name))
        own = (one for one in logged if one.ending.call == name and one.key in self._copied)
        return any(map(self._stands, own))

    def _stands(self, logged: LoggedEnding) -> bool:
        is_void = logged.withdrawal is not None or self._log.is_left_to_retry(logged)
        return not is_void and not isinstance(logged.ending, events.WasCancelled)

    def _keeps_ending(self, key: str, ending: events.Ending) -> bool:
        call = events.key_of(ending.call)
        if isinstance(ending, events.WasCancelled):
            return False
        if isinstance(ending, events.WasInterrupted) and self._is_cancelled:
            return False
        if self._is_settled(call):
            return True
        if isinstance(ending, events.Returned) and not call.startswith(events.TIMER):
            return has_result(self._copied, call)
        logged = (one for one in self._log.endings(call) if one.key == key and one.ending == ending)
        return any(map(self._stands, logged))
