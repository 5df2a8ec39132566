"""`Translation`: what one pass knows of the part of its history that the kernel has not written."""

from bisect import insort

from durable_core import keys
from durable_core._kernel.journal import Backoff, Journal, Trace
from durable_core._kernel.machine.machine import Machine
from durable_core._translation.earlier import Earlier
from durable_core._translation.guide import Guide, PlainGuide
from durable_core._translation.reading import Reading
from durable_core._translation.uses import End
from durable_core.history import _engine_events as events
from durable_core.history._cancellation import cancel_reason
from durable_core.history._times import background_due, background_retries


class Translation:
    """Puts into a new journal what does not depend on the code, and has a guide for the rest.

    Raises: `NotParsed` if a record of the earlier engine is damaged.
    """

    def __init__(self, journal: Journal) -> None:
        earlier = Earlier(journal.records)
        self._boundary = earlier.boundary
        self._reading = None if earlier.is_plain else Reading(earlier)
        if not earlier.is_marked:
            journal.earlier_failures = journal.records.failed_passes
        if self._reading is not None:
            journal.boundary = earlier.boundary
            _add_cancellation(journal, self._reading)
            _add_failures(journal, self._reading)
            _add_background_retries(journal, earlier)

    def guide(self, machine: Machine) -> Guide | PlainGuide:
        """Returns the `Past` of a replay."""
        if self._reading is None:
            return PlainGuide(machine, self._boundary)
        return Guide(machine, self._reading)


def _add_cancellation(journal: Journal, reading: Reading) -> None:
    """The trace of the first call that has raised tells a replay that it is not there yet."""
    raised = [
        (use.position, call)
        for call in reading.cancellations.raised
        for use in reading.uses.of(call)
        if use.end is End.CANCELLED
    ]
    if not raised:
        return
    position, call = min(raised)
    step = reading.order.step / 4
    earlier = reading.earlier
    reason = cancel_reason(earlier) if keys.CANCEL in earlier else ""
    journal.cancellation = position - step, events.Cancellation(reason, call)
    insort(journal.traces, Trace(position - 2 * step, call, keys.CANCELLED))


def _add_failures(journal: Journal, reading: Reading) -> None:
    """A retry withdraws what the earlier engine would run again, unless a step has followed."""
    failures = reading.failures
    standing = journal.standing
    has_decided = journal.stop is not None or bool(standing.withdrawn_at)
    for call, position in failures.retried_children.items():
        standing.withdrawn_at.setdefault(call, position)
    if has_decided or not failures.stopped:
        return
    uses = {call: reading.uses.of(call) for call in failures.stopped}
    names = tuple(
        events.repeat_name(call, number)
        for call, found in uses.items()
        for number in range(1, max(len(found), 1) + 1)
    )
    failed = [reading.earlier.progress[call] for call, found in uses.items() if found]
    action = failures.first_action_since(min(failed, default=failures.stopped_at))
    refusal = "" if action is None else f"it has run {action!r} since it saw its failure"
    journal.stop = failures.stopped_at, events.Stop(names, refusal)


def _add_background_retries(journal: Journal, earlier: Earlier) -> None:
    """A step that has failed in a background task keeps its attempts and its backoff."""
    for record in earlier.starting_with(keys.BACKGROUND):
        number, _, step = record.removeprefix(keys.BACKGROUND).partition(":")
        is_last = background_retries(earlier, step) == int(number)
        if is_last and step not in earlier and step not in journal.standing.withdrawn_at:
            due = background_due(earlier, step, int(number))
            backoff = Backoff(int(number), due, None, earlier.positions[record])
            journal.standing.backoffs[step] = backoff
