"""Says why a function must not take a workflow over, from the way in which a dry pass has gone.

Clauses: [RUN-REPLAY] [RUN-REPLAY-HELD] [RUN-REPLAY-WHOLE] [RUN-REPLAY-WAIT] [RUN-REPLAY-UNCHANGED]
[RUN-REPLAY-UNDOS]
"""

from collections.abc import Iterator
from typing import Self

from durable_core import keys
from durable_core.codec import first_by_value
from durable_core.contract import Catalog, Finished, Recorded, Written, offers
from durable_core.engines.failures import leaves, reason_of
from durable_core.engines.records import IN_HANDLER, read_attempt, tried_steps
from durable_core.errors import DurableError, GiveUp, HistoryLeft, OutcomeUnknown, StepFailed
from durable_flow.runtime._engine.added.ahead import calls_in
from durable_flow.runtime._engine.versions import unreached_calls
from durable_flow.runtime._failure_report import list_names
from durable_flow.runtime.execution._replay.dry_pass import DryPass
from durable_flow.runtime.execution._replay.names import Removed, list_all
from durable_flow.runtime.execution._replay.stored import Stored, has_moved_on
from durable_flow.runtime.run import Again

_DECIDED_BY_HISTORY = (StepFailed, OutcomeUnknown, GiveUp)
_OF_WAITS = (keys.SLEEP, keys.UNTIL, keys.READ, keys.ANSWERED)
_ACCEPT = "name it in `--removed` or `removed=`"


def is_known_failure(stored: Stored, error: Exception) -> bool:
    """Returns whether the workflow has failed in this way already, under the deployed code.

    While it is being retried, an error of the library still counts as new: it says that the code
    does not fit the history, and a deploy that is meant to mend that has to be told.
    """
    return all(
        stored.has_raised(leaf) and (stored.has_failed or not isinstance(leaf, DurableError))
        for leaf in leaves(error)
    )


class Verdict[E]:
    """Judges a dry pass that has ended.

    Attributes:
        new, unread, left_out: As in `Replayed`.
    """

    def __init__(self, store: object, stored: Stored, dry: DryPass[E], removed: Removed) -> None:
        self._store = store
        self._stored = stored
        self._dry = dry
        self._removed = removed
        self._records = dry.active.records
        self._replay = dry.active.replay
        self._reached = dry.active.replay.names.reached
        self.new: tuple[str, ...] = dry.new_calls()
        self.unread: tuple[str, ...] = ()
        self.left_out: tuple[str, ...] = ()
        # The waits of the last pause that the function has not reached.
        self._missed: tuple[str, ...] = ()
        self._obstacle: str | None = None  # describes a hold or an exception

    @classmethod
    async def of(cls, store: object, stored: Stored, dry: DryPass[E], removed: Removed) -> Self:
        """Returns the verdict on a pass."""
        verdict = cls(store, stored, dry, removed)
        await verdict._find_unreached()
        return verdict

    async def _find_unreached(self) -> None:
        self.unread = tuple(await unreached_calls(self._records, self._reached))
        self._missed = await self._find_missed_waits()
        required = self._replay.required
        begun = [*required.find_tried(), *self._listed_steps()]
        traces = [*await required.find_left_out(), *filter(self._is_still_open, begun)]
        obsolete = self._after_revived_failures()
        wanted = (call for call in traces if self._is_wanted(call) and call not in obsolete)
        self.left_out = tuple(dict.fromkeys(wanted))
        self._obstacle = self._describe_hold() or self._describe_error()
        if self._obstacle is not None:
            # The function may well have the calls below the line at which it has stopped.
            self.left_out = self._passed(self.left_out)

    def _is_wanted(self, call: str) -> bool:
        """Returns whether the function has to make a call that the workflow has made."""
        is_unseen = call in self._dry.out_of_reach or self._dry.has_lost_race(call)
        is_to_come = call in self._dry.seen.planned_undos
        return call not in self._removed and not (is_unseen or is_to_come)

    def _is_still_open(self, call: str) -> bool:
        """Like `_is_wanted`, for a call without a result, which a race may have ended just now."""
        return self._is_wanted(call) and not self._dry.has_decided_race

    def problems(self) -> Iterator[str]:
        """Yields each reason why the function does not fit."""
        if self._obstacle is not None:
            yield self._obstacle
        if missing := self._dry.seen.missing_undos:
            yield (
                f"its saga is being undone and owes {list_all(missing)}, which this code does not "
                "declare, so the other undos would wait: keep that undo until the saga has ended"
            )
        if self.left_out:
            yield self._describe_left_out()
        if self._obstacle is not None:
            return
        if (of_waits := self._describe_waits()) is not None:
            yield of_waits
        elif self._stored.outcome is not None:
            yield from self._differences_from(self._stored.outcome)

    # What has stopped the function

    def _describe_hold(self) -> str | None:
        if (held := self._dry.held) is None:
            return None
        if isinstance(held, HistoryLeft) and held.key in self._dry.out_of_reach:
            return None
        if not isinstance(held, HistoryLeft) or held.is_after_rollback or not self.new:
            return f"a worker would hold it: {reason_of(held)}"
        return (
            f"it makes the call {self.new[-1]!r}, which has no record, and has not reached "
            f"{held.key!r}, so a worker would hold it: keep the names and the order of the "
            "recorded calls, and put the change behind `run.patched`"
        )

    def _describe_error(self) -> str | None:
        error = self._dry.error
        return None if error is None or self._may_raise(error) else f"it raises {reason_of(error)}"

    def _may_raise(self, error: Exception) -> bool:
        """Returns whether the code that has written the history may have raised the same."""
        stored = self._stored
        if stored.outcome is not None:
            return keys.CANCEL in self._records.loaded
        causes = list(leaves(error))
        is_decided = all(isinstance(cause, _DECIDED_BY_HISTORY) for cause in causes)
        if is_decided or self._replay.failures.final_steps:
            return True
        if self.left_out or self._missed:
            return False
        # Past the end of the history, no pass has shown what the code does. But a run that has not
        # begun has only its input, which is what the exception is about.
        made = [*calls_in(self._records.loaded).values(), *(wait.key for wait in stored.waiting)]
        has_begun = any(call != keys.INPUT and call in self._reached for call in made)
        is_past_history = has_begun and not (self.unread or stored.is_failing)
        is_own = not any(isinstance(cause, DurableError) for cause in causes)
        return (is_own and is_past_history) or is_known_failure(stored, error)

    # Steps, children and readings of the clock

    def _listed_steps(self) -> Iterator[str]:
        """Yields the steps that only the catalog shows as begun, and that the function lacks."""
        for step in self._stored.listed_steps:
            is_made = step in self._reached or step in self._replay.calls.each_of
            if not is_made and not self._records.get(IN_HANDLER + step):
                yield step

    def _after_revived_failures(self) -> set[str]:
        """Returns the calls that were recorded between the failure of a call and its revival.

            except StepFailed:
                await run.step("restock", restock)  # recorded, and then "ship" was revived

        A stored history may show that without a forced retry. So may the later items of a
        `run.children`, which wait for the slot of the revived one. The same code then does not
        reach those calls. Test: `test_the_handler_of_a_revived_step_is_not_left_out`.
        """
        found: set[str] = set()
        unreached: list[str] = []
        failed_at: dict[str, int] = {}  # the length of `unreached` at each call's failure
        calls = calls_in(self._records.loaded)
        ends = {keys.ENDED + str(child): call for call, child in self._records.children().items()}
        for key in self._records.loaded:
            if key in ends:  # only a child that has failed is revived
                failed_at[ends[key]] = len(unreached)
            elif (call := calls.get(key)) is None:
                continue
            elif call not in self._reached:
                unreached.append(call)
            elif not key.startswith(keys.AGAIN):
                continue
            elif (attempt := read_attempt(self._records[key])) is None:
                found.update(unreached[failed_at.pop(call, len(unreached)) :])
            elif attempt.due is None:
                failed_at[call] = len(unreached)
        return found

    def _passed(self, calls: tuple[str, ...]) -> tuple[str, ...]:
        """Returns the calls with a record before that of a call which the function has made."""
        recorded = list(calls_in(self._records.loaded).values())
        while recorded and recorded[-1] not in self._reached:
            recorded.pop()
        return tuple(filter(set(recorded).__contains__, calls))

    def _describe_left_out(self) -> str:
        goes_on = self.new and self._dry.held is None
        subject = f"it would go on with {self.new[0]!r}, and" if goes_on else "it"
        return (
            f"{subject} has left out {list_all(self.left_out)}, which the workflow has run or "
            "begun: if you have renamed, renumbered or skipped a call, put the change behind "
            f"`run.patched`; if a call may be left out, {_ACCEPT}"
        )

    # Waits

    async def _find_missed_waits(self) -> tuple[str, ...]:
        # A turn that has applied a patch and then failed has left the waits of the old code listed.
        error = self._dry.error
        is_repeated = error is not None and is_known_failure(self._stored, error)
        recent = self._records if is_repeated else self._records.written
        if any(key.startswith(keys.PATCH) and self._records[key] for key in recent):
            return ()  # a new patch that applies may replace the waits
        waits = (wait for wait in self._stored.waiting if wait.key not in self._stored.listed_steps)
        calls = dict.fromkeys(keys.call_of(wait.key) for wait in waits)
        missed = tuple(
            call
            for call in calls
            if not (keys.is_reserved(call) or call in self._reached) and self._is_still_open(call)
        )
        return () if missed and await has_moved_on(self._store, self._stored) else missed

    def _describe_waits(self) -> str | None:
        asked = self._dry.active.early.asked
        new_waits = [key for key in self.new if key in self._dry.seen.waits or key in asked]
        if new_waits and (ahead := self._recorded_waits_ahead()):
            return (
                f"it makes the call {new_waits[0]!r}, which has no record, and has not reached "
                f"{list_all(ahead)}: if that call is new, put it behind `run.patched`; if it was "
                f"renamed, it would wait again; if a wait may be left out, {_ACCEPT}"
            )
        return self._describe_missed_waits() if self._missed else None

    def _recorded_waits_ahead(self) -> list[str]:
        """Returns the recorded waits after the last call that the function has reached.

            await run.sleep("free trial", MONTH)  # was "trial", and a worker would begin it again

        Unless the store has a catalog, a worker would not stop at a new wait, so recorded steps
        count too.
        """
        knows_waits = offers(self._store, Catalog)
        unread = set(self.unread)
        ahead: list[str] = []
        for key, call in reversed(calls_in(self._records.loaded).items()):
            if call in self._reached and key not in self._records.written:
                break
            counts = self._is_still_open(call) if key.startswith(_OF_WAITS) else not knows_waits
            if counts and call in unread:
                ahead.append(call)
        return list(dict.fromkeys(reversed(ahead)))

    def _describe_missed_waits(self) -> str | None:
        """Describes what has turned the function away from the waits of the last pause, if any.

            await run.step("audit", audit)  # added, and the replay stops here
            await run.awaiting("approved", bool)  # open

        An open wait has no record, and so may follow any new call that is no wait. Test:
        `test_a_change_that_keeps_the_open_wait_fits`.
        """
        active = self._dry.active
        missed = f"{list_all(self._missed)}, for which the workflow was waiting"
        if (misfit := self._dry.seen.misfit) is not None:
            return (
                f"it has caught the error that the result of {misfit!r} does not parse, and has "
                f"not reached {missed}: if you have changed that call's type, add a version"
            )
        if in_handlers := [call for call in self.new if call in self._replay.followers.of_bugs]:
            return (
                f"it has caught an exception of its own, and would go on with {in_handlers[0]!r} "
                f"instead of {missed}: if that is intended, put the change behind `run.patched`"
            )
        if not active.calls.state.suspended:
            return (
                f"it ends without having reached {missed}: put the change behind `run.patched`; "
                f"if the wait may be left out, {_ACCEPT}"
            )
        signals = [wait.key for wait in self._stored.waiting if wait.kind == "value"]
        has_only_new_waits = bool(self.new) and all(key in active.early.asked for key in self.new)
        if has_only_new_waits and not set(signals).isdisjoint(self._missed):
            return (
                f"it waits for {list_names(self.new)}, and has not reached {missed}: if that wait "
                "was renamed, keep its name, because a signal under the old name would not count; "
                "if a wait was added or removed, put the change behind `run.patched`"
            )
        return None

    # A workflow that has finished

    def _differences_from(self, outcome: Written) -> Iterator[str]:
        ending = self._dry.ending
        if keys.CANCEL in self._records.loaded:
            return
        if not isinstance(ending, Finished):
            if self._may_have_ended_here():
                return
            names = list_names([wait.key for wait in ending])
            yield f"the workflow has finished, and this function continues to {names}"
        elif isinstance(ending.value, Again) or not self._is_same(ending.value, outcome):
            yield "it returns a different result from the recorded one"

    def _may_have_ended_here(self) -> bool:
        """Returns whether the workflow may have caught the exception of a new call, and returned.

            with suppress(ConnectionError):
                await run.step("mail", mail)  # has raised, which leaves no record without `retry=`

        Two parallel calls would have left an order, and any later call the record of that failure.
        Test: `test_a_last_step_whose_exception_was_caught_fits`.
        """
        begun = {*tried_steps(self._records.loaded), *self._dry.in_stored_order}
        if not begun.isdisjoint(self.new):
            return True
        is_alone = len(set(map(self._replay.calls.ordered_as, self.new))) == 1
        traceless = self._dry.catchable & self._dry.seen.unretried
        return is_alone and traceless.issuperset(self.new) and not self.unread

    def _is_same(self, value: object, outcome: Written) -> bool:
        recorded = Recorded(outcome.value, False)
        return first_by_value(self._records.checkpointer, value, recorded).first
