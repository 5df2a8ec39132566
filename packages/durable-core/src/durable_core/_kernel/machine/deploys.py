"""`Deploys`: the records that changed code has not reached, and what must not hide them."""

from collections.abc import Callable, Iterator
from itertools import islice

from durable_core import keys
from durable_core._kernel.calls import Call, Patch, is_question, is_step
from durable_core._kernel.errors import SharedLock
from durable_core._kernel.journal import Journal, Trace
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core.errors import Nondeterministic
from durable_core.history._engine_events import EVENTS, key_of

_WORK_PREFIXES = (keys.CHILD, keys.FAILED, keys.START)
_OWN_PATCH = keys.PATCH + "durable:"  # that of `@workflow(limit=)`, which a deploy may remove


class Deploys:
    """Compares the calls of one replay with the history that it began with.

    Attributes:
        reached: The position of the latest ending that was delivered in its own place.
    """

    def __init__(self, journal: Journal, calls: OpenCalls) -> None:
        self.reached: float = -1
        self._journal = journal
        self._calls = calls
        self._passed_at_lock: set[str] = set()
        self._first = 0  # the traces before it are reached
        self._end = len(journal.traces)
        self._patches = [trace for trace in journal.traces if trace.call.startswith(keys.PATCH)]

    def gap(self, before: float) -> Trace | None:
        """Returns the next trace, if it precedes a position and the code has not made its call."""
        while self._first < self._end:
            trace = self._journal.traces[self._first]
            if trace.position > self.reached and self._is_unmade(trace):
                return trace if trace.position < before else None
            self._first += 1
        return None

    def _is_unmade(self, trace: Trace) -> bool:
        made = self._calls.made  # in format 1, a reserved key may be the name of a step
        is_made = trace.call in made or trace.record in made
        return not is_made and not self._journal.is_supplied(trace.record)

    def note_lock_wait(self) -> None:
        """Notes that the replay goes past a gap, while one of its tasks waits for a lock.

        A withdrawn call holds its lock anew, so the calls before a withdrawal may be held up.
        """
        withdrawn_at = max(self._journal.standing.withdrawn_at.values(), default=-1)
        for trace in islice(self._journal.traces, self._first, self._end):
            if trace.position > self.reached:
                break
            if trace.position > withdrawn_at and self._is_unmade(trace):
                self._passed_at_lock.add(trace.call)

    def refuse_if_held_up(self, call: Call) -> None:
        """Refuses a call that was taken for removed, and was only held up.

        async with SLOTS:  # global, and other workflows have more of them than in the first pass
            await run.step(name, quote)
        """
        if call.key in self._passed_at_lock:
            raise SharedLock(self._journal.workflow)

    def unmade(self) -> Iterator[Trace]:
        """Yields the traces of the calls that the code has not made, also of removed calls."""
        return filter(self._is_unmade, islice(self._journal.traces, self._end))

    def work_ahead(self) -> Iterator[Trace]:
        """Yields the traces of the steps and children that lie ahead of the code."""
        for trace in islice(self._journal.traces, self._first, self._end):
            is_work = not keys.is_reserved(trace.record) or trace.record.startswith(_WORK_PREFIXES)
            if is_work and trace.position > self.reached and self._is_unmade(trace):
                yield trace

    def added_call(self, is_halted: Callable[[Call], bool]) -> Call | None:
        """Returns the call that has to end before a gap, so that no branch overtakes its own."""
        journal = self._journal
        added = journal.standing.added
        quick = [call for call in self._calls if is_step(call.work) or is_question(call.work)]
        quick = [call for call in quick if not (call.is_insisted or is_halted(call))]
        new = [one for one in quick if not one.is_interrupted and journal.ending_of(one) is None]
        known = [call for call in quick if call.name in added]
        for call in quick:  # the oldest new patch goes first, so that branches keep their order
            if isinstance(call.work, Patch) and (call.name in added or call in new):
                return call
        never_run = [call for call in new if not journal.was_withdrawn(call)]
        return next(reversed(known or never_run), None)

    def refuse_to_hide(self, call: Call, what: str, wait: Trace | None = None) -> None:
        """Refuses a turn of events that would keep the code from a step that has run, or a wait.

        try:
            await run.step("audit", audit)  # added, and fails or is cancelled
            await run.step("charge", charge)  # recorded
        except (StepFailed, Cancelled):
            ...  # does not refund, because it has not seen the charge
        """
        if not call.is_insisted and (hidden := next(self.work_ahead(), wait)) is not None:
            reason = (
                f"it is new, and {what} would hide {hidden.call!r}, which has run. Put the new "
                "call behind run.patched"
            )
            raise Nondeterministic(self._journal.workflow, call.key, reason)

    def refuse_other_path(self, call: Call) -> None:
        """Refuses a new step or child where the history has taken a path that this code lacks.

            try:
                check(order)  # raises, until a deploy mends it
                await run.step("ship", ship)
            except Exception:
                await run.step("refund", refund)  # has begun
                raise

        The same holds for old code that never asks for a patch which is recorded as true.
        """
        made = self._calls.made
        if call.site.handling is None:
            for name in self._journal.standing.acted:
                if key_of(name) not in made:
                    reason = (
                        f"the workflow has run {name!r} for an exception that it no longer raises"
                    )
                    raise Nondeterministic(self._journal.workflow, call.key, reason)
        for patch in self._patches:
            is_unasked = patch.call not in made and not patch.record.startswith(EVENTS)
            is_users = not patch.call.startswith(_OWN_PATCH)
            if is_users and is_unasked and self._journal.records[patch.record] is True:
                name = patch.call.removeprefix(keys.PATCH)
                self.refuse_to_hide(call, f"code without the patch {name!r}")
