"""Rule 6: a failure can be withdrawn until another step or child follows.

    try:
        await run.step("ship", ship)  # fails
    except Exception:
        await run.step("refund", refund)
        raise

Before the refund has begun, a retry may run "ship" again, and a cancellation may raise `Cancelled`
there. Afterwards either would contradict the refund, so a retry is refused.

**The worker withdraws a step's own exception that nothing catches:** it leaves the function, or it
lies unread in a task when the workflow goes on. The function is then replayed, and the step backs
off inside its call.

    try:
        await run.step("use", use)  # raises twice, and then succeeds
    finally:
        await run.step("release", release)

**A cleanup runs once, because it is skipped until that is known.** The call of "release" raises the
passing exception, without a record. If something then catches that, the driver records `kept`, and
a replay makes the call. But the `except` of an `asynccontextmanager` around such a cleanup only
gets the last attempt's exception.

Under `resume` cleanups run at once, and only an unread exception is withdrawn in this way.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import NamedTuple

from durable_core._failure_report import leaves
from durable_core._kernel.calls import Call, Child, Timer
from durable_core._kernel.errors import stems_from
from durable_core._kernel.journal import Journal
from durable_core._kernel.loop.branch import Branch
from durable_core._kernel.loop.sites import PLAIN, Cleanup
from durable_core._kernel.loop.unwinding import is_caught_at_yield, waits_in_cleanup
from durable_core._kernel.machine.open_calls import OpenCalls
from durable_core._kernel.machine.timers import timers_around
from durable_core.errors import SAME_EVERY_PASS, DurableError, Nondeterministic
from durable_core.history._engine_events import Raised, Returned

_PERMANENT = (*SAME_EVERY_PASS, Nondeterministic)  # each replay would raise these again
_MOST_SKIPS = 1000  # a cleanup may repeat its step until it succeeds


class Failure(NamedTuple):
    """A call that has raised an error, or without one a step that was interrupted after that."""

    call: Call
    error: BaseException | None


class Answer(NamedTuple):
    """A step or a child that has followed an exception, and the calls that had failed by then."""

    error: BaseException
    action: Call
    failed: Sequence[Call] = ()


class Failures:
    """The failures of one replay.

    Attributes:
        unanswered: Those that no step or child has followed, by the names of their calls.
        outwaited: Those since which a wait has begun. Only an operator withdraws them.
        has_stopped_child: A cancellable child was interrupted since the first of `unanswered`.
        has_skipped: A call was skipped, so that this replay can only show who catches.
    """

    def __init__(
        self,
        journal: Journal,
        calls: OpenCalls,
        is_final: Callable[[BaseException], bool],
        *,
        has_worker: bool,
    ) -> None:
        """`is_final` says whether the worker would give up at an error."""
        self.unanswered: dict[str, Failure] = {}
        self.outwaited: set[str] = set()
        self.has_stopped_child = False
        self.has_skipped = False
        self._journal = journal
        self._calls = calls
        self._is_final = is_final
        self._has_worker = has_worker
        self._withheld: dict[str, Failure] = {}
        self._recorded: list[BaseException] = []  # all that calls have raised
        self._answers: list[Answer] = []
        self._failed_tasks: list[Branch] = []
        self._skipped: list[Cleanup | None] = []
        self._is_held_up = False  # after the skips, a cleanup still waits for a task

    # What happens

    def note_error(self, call: Call, error: BaseException) -> None:
        """Notes that a call raises an error that has a record."""
        self._recorded.append(error)
        if call.batch is None:
            self.unanswered[call.name] = Failure(call, error)
        else:
            call.batch.withheld[call.name] = error
            self._withheld[call.name] = Failure(call, error)

    def reveal(self, withheld: Mapping[str, BaseException]) -> None:
        """Notes that a batch has ended, so that the workflow sees its failures."""
        self.unanswered.update((name, self._withheld.pop(name)) for name in withheld)

    def note_interruption(self, call: Call) -> None:
        """Notes that a call has ended for a failure, as in a `TaskGroup`. A retry reopens both."""
        if self.unanswered:
            self.unanswered[call.name] = Failure(call, None)

    @property
    def has_exception(self) -> bool:
        """Whether a step's own exception is among the unanswered failures."""
        errors = (failure.error for failure in self.unanswered.values())
        return any(error and not isinstance(error, DurableError) for error in errors)

    def note_left_child(self, child: Child) -> None:
        """Notes that the task of a child's call was cancelled."""
        self.has_stopped_child |= bool(child.cancellable and self.unanswered)

    def note_wait(self) -> None:
        self.outwaited.update(self.unanswered)

    def note_action(self, action: Call) -> None:
        """Notes that the workflow begins a step or a child, and so answers all failures."""
        if action.site.handling is not None:
            self._answers.append(Answer(action.site.handling, action))
        if not self.unanswered:
            return
        failed = [one.call for one in self.unanswered.values()]
        errors = (one.error for one in self.unanswered.values())
        self._answers += (Answer(error, action, failed) for error in errors if error is not None)
        self.unanswered.clear()
        self.has_stopped_child = False

    def note_end(self, branch: Branch) -> None:
        """Notes that a task other than the function's has ended."""
        if branch.error is not None:
            self._failed_tasks.append(branch)

    # What an operator's retry may do

    def answers_to(self, error: BaseException) -> list[Answer]:
        """Returns the steps and children that have followed an error or its cause."""
        return [answer for answer in self._answers if stems_from(error, answer.error)]

    def unseen(self) -> list[Call]:
        """Returns the calls that have failed, and whose failures the function has not got."""
        calls = [failure.call for failure in self._withheld.values()]
        for call in self._calls:
            placed = self._journal.ending_of(call)
            if placed is not None and not isinstance(placed.ending, Returned):
                calls.append(call)
        return calls

    def is_own(self, error: BaseException | None) -> bool:
        """Returns whether no record explains an exception, so that other code may not raise it."""
        if not isinstance(error, Exception):
            return False
        return not any(stems_from(error, recorded) for recorded in self._recorded)

    def is_spent(self, error: BaseException) -> bool:
        """Returns whether a step's own exception is behind an error, which a replay repeats."""
        fresh = [one.error for name, one in self.unanswered.items() if name not in self.outwaited]
        for raised in self._recorded:
            if not isinstance(raised, DurableError):
                is_fresh = any(raised is one for one in fresh)
                if is_fresh or stems_from(error, raised, with_context=True):
                    return True
        return False

    # What the worker withdraws

    def again_in(self, name: str) -> timedelta | None:
        """Returns the worker's backoff for a call, if that has raised and has attempts left."""
        standing = self._journal.standing
        placed = standing.endings.get(name)
        if placed is None or not isinstance(placed.ending, Raised) or name in standing.kept:
            return None
        return placed.ending.again_in

    def withdrawable(self) -> list[str]:
        """Returns the calls with such an exception that no step, child or wait has followed."""
        names = (name for name in self.unanswered if name not in self.outwaited)
        return [name for name in names if self.again_in(name) is not None]

    def uncaught(self, error: BaseException | None) -> list[str]:
        """Returns those whose exception has failed the function, lies unread, or is held up."""
        names = self.withdrawable()
        if not names:
            return []
        if error is not None:
            if self.has_skipped and self._is_due_to_skips(error, names):
                return []
            unseen = [call.name for call in self.unseen() if self.again_in(call.name) is not None]
            is_retried = self._has_worker and not self._is_hopeless(error)
            return list(dict.fromkeys(names + unseen)) if is_retried else []
        raised = (self.unanswered[name].error for name in names)
        if self._is_held_up or (self.has_skipped and any(map(is_caught_at_yield, raised))):
            return names
        unread = [one for one in self.unread() if not self._is_hopeless(one)]
        return [name for name in names if self._is_behind(name, unread)]

    def _is_hopeless(self, error: BaseException) -> bool:
        return any(isinstance(leaf, _PERMANENT) for leaf in leaves(error)) or self._is_final(error)

    def _is_due_to_skips(self, error: BaseException, names: list[str]) -> bool:
        """Returns whether the exceptions were caught, and the function has failed afterwards.

        with suppress(OSError):
            try:
                await run.step("write", write)  # raises
            finally:
                receipt = await run.step("release", release)  # is skipped
        return receipt
        """
        errors = self.unread() if isinstance(error, NameError) else [error, *self.unread()]
        return not any(self._is_behind(name, errors) for name in names)

    def unread(self) -> list[BaseException]:
        """Returns the exceptions that have ended tasks, and that no code has come by."""
        self._failed_tasks = [branch for branch in self._failed_tasks if branch.is_unread]
        return [error for branch in self._failed_tasks if (error := branch.error) is not None]

    def _is_behind(self, name: str, errors: Iterable[BaseException]) -> bool:
        raised = self.unanswered[name].error
        return any(stems_from(error, raised, with_context=True) for error in errors)

    def timers_to_restart(self, names: Iterable[str], *, has_failed: bool) -> list[str]:
        """Returns the timeouts around those calls that hold only steps, and that have not fired.

        async with asyncio.timeout(30):
            await run.step("fetch", fetch)  # is retried in a minute
        """
        known = {call.name: call for call in self.unseen()}
        known.update((name, failure.call) for name, failure in self.unanswered.items())
        found: dict[str, None] = {}
        for timer in (one for name in names for one in timers_around(known[name])):
            assert isinstance(timer.work, Timer)
            is_left = has_failed or timer not in self._calls
            if is_left and not timer.work.has_waited and self._journal.ending_of(timer) is None:
                found[timer.name] = None
        return list(found)

    # Skipping cleanups

    def next_to_skip(self) -> Call | None:
        """Returns a call that holds a withdrawable exception up."""
        may_skip = self.unanswered and self._has_worker and len(self._skipped) < _MOST_SKIPS
        if not may_skip or not self.withdrawable():
            return None
        calls = [call for call in self._calls if call.is_interrupted or call.is_patient]
        calls += (call for call in self._calls.new if call in self._calls and self._cleans_up(call))
        if not calls:
            return None
        call = min(calls, key=lambda one: one.is_timer)  # a timeout ends with what is inside it
        self._skipped.append(call.site.cleanup)
        self.has_skipped = True
        return call

    def _cleans_up(self, call: Call) -> bool:
        """An `except` inside a cleanup that is being skipped belongs to that cleanup."""
        site = call.site
        if isinstance(site.handling, asyncio.CancelledError) or site.cleanup is not None:
            return True
        return any(handler is not None and handler in self._skipped for handler in site.handlers)

    def note_quiet(self, branches: Iterable[Branch]) -> None:
        """Notes that the workflow has made no call after the skips.

        finally:
            await upload  # a task, whose step is still running
        """
        self._is_held_up = any(
            waits_in_cleanup(one.coroutine, PLAIN if one.parent else one.site) for one in branches
        )
