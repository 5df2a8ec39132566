"""What entities add to a worker's turn: it runs a key's workflow, and commits a request."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import cast

from durable_core import Retry
from durable_core.contract import Catalog, Checkpointer, Failed, Wait, offers
from durable_core.engines.records import read_outcome
from durable_core.engines.steps import AgainWithCopy
from durable_core.errors import Fenced, TooLarge
from durable_core.history.sealing import Sealer
from durable_flow.entities._erasing.receipts import delete_request
from durable_flow.entities._line.outcomes import LineOutcome, LineRestart
from durable_flow.entities._line.place import SLICE, lead_since
from durable_flow.entities._records.roles import (
    ENDING,
    LAST_FAILURE,
    failure_record,
    role_of,
    skipped_ending,
)
from durable_flow.entities._request.endings import has_turn, report_ending
from durable_flow.entities._request.handover import Handover
from durable_flow.runtime._interface.turns import (
    Decision,
    DirectTurn,
    Feature,
    Finish,
    HandBack,
    Pause,
    Paused,
    Registration,
    TurnNotes,
    TurnView,
)
from durable_flow.runtime.hooks.note import Notes

type RunLine = Callable[[DirectTurn], Awaitable[LineOutcome]]

# Returns what a key's workflow waits for, if it has to go on waiting whatever its inbox has.
type WaitOn = Callable[[Checkpointer, str, datetime], Awaitable[Wait | None]]

_LONGEST_FOR_LINE = timedelta(minutes=1)
_NO_ENTITY = HandBack(
    "it belongs to an entity, and this worker's function of that name is none: give the worker "
    "the @entity itself",
    timedelta(minutes=1),
    is_shown=True,
)


class Line(Feature):
    """Runs a key's workflow. That replays nothing, so it skips the engine, at half the cost."""

    def __init__(self, turn: TurnView) -> None:
        self._turn = turn

    async def replace_pass(self, *, may_run: bool) -> Decision | None:
        """Runs the key's workflow, and returns what the worker should do next."""
        turn = self._turn
        if not may_run:
            return None
        if (run_line := _line_runner_of(turn.function)) is None:
            return _NO_ENTITY
        given = DirectTurn(turn)
        with given.notes.crossing():
            outcome = await run_line(given)
        if isinstance(outcome, Wait):
            return _pause_for(outcome, Paused if given.has_ended else Pause)
        given.mark_as_read(outcome.handled)
        if isinstance(outcome, LineRestart):
            return Finish(AgainWithCopy(outcome.memory), outcome.handled, "began again")
        return Finish(None, outcome.handled)

    def adjust_backoff(
        self, again_in: timedelta | None, failures: int, error: BaseException | None
    ) -> timedelta | None:
        """Always returns a delay, so a key's workflow never fails permanently. [RUN-ENTITY-LINE]"""
        return min(Retry().delay(failures), _LONGEST_FOR_LINE) if again_in is None else again_in


class Request(Feature):
    """Checks that a request may run, and sends its report to the key's workflow."""

    def __init__(self, turn: TurnView, notes: Notes) -> None:
        delivery = turn.lease.turn.delivery
        self._turn = turn
        self._notes = notes
        self._due = delivery.due
        self._handover = Handover(delivery.lapses, turn.may_log_messages)
        turn.hand_to_pass(self._handover)

    async def replace_pass(self, *, may_run: bool) -> Decision | None:
        """Ends a request that must not run again."""
        store, notes = self._turn.store, self._notes
        if ENDING in notes:
            return _finish_with(notes[ENDING])
        if not may_run:
            return None
        if _line_runner_of(self._turn.function) is None:
            return _NO_ENTITY
        if await notes.claim.insist(None, partial(has_turn, store, notes)):
            return None
        await delete_request(store, notes, notes.workflow)
        raise Fenced(notes.workflow, notes.claim.holder.token)

    async def check_return(self) -> None:
        """Raises if a request that has returned must not end. [RUN-ENTITY-MOVED]"""
        if (check := self._handover.check) is not None:
            self._handover.check = None  # drop the callback, which refers to the pass's records
            await check(self._turn.reached)

    async def prepare(self, decision: Decision) -> Decision:
        """Commits a request that finishes."""
        return await self._commit(decision) if isinstance(decision, Finish) else decision

    async def _commit(self, finish: Finish) -> Finish:
        """Sends the report to the key's workflow, and returns how the request finishes.

        The ending is recorded first, so that no later pass and no `delete` can report another one.

        Clauses: [RUN-ENTITY-COMMIT]
        """
        store, notes = self._turn.store, self._notes
        if ENDING not in notes:
            ending: object = {"outcome": finish.value, "report": self._handover.report}
            if isinstance(ended := read_outcome(finish.value), Failed):
                ending = skipped_ending(ended.reason)
                await self._keep_last_failure()
            await notes.note(ENDING, ending)
        recorded = notes[ENDING]
        now = notes.claim.now()
        is_quick = now - notes.claim.holder.at < SLICE
        ahead = lead_since(self._due, now) if is_quick else timedelta(0)
        with notes.crossing():
            has_line = await report_ending(store, notes, recorded, ahead)
        if not has_line:
            await delete_request(store, notes, notes.workflow)  # the request's key was deleted
        return _finish_with(recorded)

    async def _keep_last_failure(self) -> None:
        """Records the last failure of a skipped request.

        Without a step, nothing else would show why an operator has skipped the request.
        """
        store, notes = self._turn.store, self._notes
        if not offers(store, Catalog):
            return
        failure = await notes.claim.insist(None, partial(store.failure, notes.workflow))
        if failure is not None:
            with suppress(TooLarge):  # an oversized failure must not keep the key blocked
                await notes.note(LAST_FAILURE, failure_record(Sealer.of(store).reveal(failure)))


async def _keep_waiting(turn: TurnView) -> Pause | None:
    """Pauses a key whose request is still open, without loading its long history.

    Clauses: [RUN-ENTITY-HELD-UP]
    """
    wait_on = cast("WaitOn | None", getattr(turn.function, "_wait_on", None))  # set by `Entity`
    delivery = turn.lease.turn.delivery
    # After a lost worker or a failure, the records have to be loaded.
    if wait_on is None or delivery.attempt > 1:
        return None
    wait = await wait_on(turn.store.checkpointer, turn.workflow, turn.lease.claim.now())
    return None if wait is None else _pause_for(wait)


def _line_runner_of(function: object) -> RunLine | None:
    return cast("RunLine | None", getattr(function, "_run_line", None))  # set by `Entity`


def _pause_for(wait: Wait, kind: type[Pause] = Pause) -> Pause:
    return kind(wait.due, (wait,), "waiting" if wait.due is None else "sleeping")


def _finish_with(ending: object) -> Finish:
    """Returns the decision for a request that has its ending, whatever has happened since."""
    outcome = cast("Mapping[str, object]", ending)["outcome"]
    ended = read_outcome(outcome)
    return Finish.cancelled(ended.reason) if isinstance(ended, Failed) else Finish(outcome, None)


def _pick(turn: TurnView, notes: TurnNotes) -> Line | Request | None:
    if (role := role_of(notes)) is None:
        return None
    return Line(turn) if role == "line" else Request(turn, notes)


REGISTRATION = Registration(decide_without_load=_keep_waiting, pick_by_notes=_pick)
