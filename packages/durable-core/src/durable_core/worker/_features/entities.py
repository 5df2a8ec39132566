"""The worker's side of entities: runs a line, and commits a request. See `history._entities`."""

from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime, timedelta
from functools import partial
from typing import TypeAlias, cast

from durable_core._backoff import Retry
from durable_core._engine.records.records import Records
from durable_core._engine.records.stalls import delete_request
from durable_core._operations.entities import SLICE, has_turn, lead_since, report_ending
from durable_core.contract import Checkpointer, Durable, Failed, Wait
from durable_core.errors import Fenced
from durable_core.history._cancellation import read_outcome
from durable_core.history._entities import ENDING, Role, role_of, skipped_ending
from durable_core.run import Again
from durable_core.worker._decisions import Decision, Finish, HandBack, Pause, Paused
from durable_core.worker._features.feature import Feature
from durable_core.worker._features.view import TurnView
from durable_core.worker._features.workers_turn import WorkersTurn
from durable_core.worker._lease import Lease
from durable_core.worker._settings import WorkerSettings, may_log_messages

# Returns what the line waits for, its next iteration, or `None` at its end. It sets `read_upto`.
RunLine: TypeAlias = Callable[
    [Durable, Records, WorkersTurn], Awaitable[Wait | Again[object] | None]
]

# Returns the wait of a line, if that has to go on waiting whatever its inbox has.
WaitOn: TypeAlias = Callable[[Checkpointer, str, datetime], Awaitable[Wait | None]]

_LONGEST_FOR_LINE = timedelta(minutes=1)
_NO_ENTITY = HandBack(
    "it belongs to an entity, and this worker's function of that name is none: give the worker "
    "the @entity itself",
    timedelta(minutes=1),
    is_shown=True,
)


class Entity(Feature):
    """The part of a line or a request."""

    def __init__(self, turn: TurnView, role: Role) -> None:
        self._turn = turn
        self._records = turn.engines_records
        self._role = role

    async def replace_pass(self, *, may_run: bool) -> Decision | None:
        """Runs a line, or ends a request that must not run again."""
        turn = self._turn
        return await decide_without_pass(
            turn.function, turn.settings, turn.lease, self._records, may_run=may_run
        )

    async def check_return(self) -> None:
        """Raises if a request that has returned must not end. [RUN-ENTITY-MOVED]"""
        hooks = self._records.hooks
        if (check := hooks.before_report) is not None:
            hooks.before_report = None  # it refers to the records
            await check(self._turn.reached)

    def adjust_backoff(
        self, again_in: timedelta | None, failures: int, error: BaseException | None
    ) -> timedelta | None:
        """A line never gives up. [RUN-ENTITY-LINE]"""
        if again_in is None and self._role == "line":
            return min(Retry().delay(failures), _LONGEST_FOR_LINE)
        return again_in

    async def prepare(self, decision: Decision) -> Decision:
        """Commits a request that finishes."""
        if isinstance(decision, Finish) and self._role == "request":
            return await commit(self._turn.store, self._records, decision)
        return decision


async def decide_without_load(turn: TurnView) -> Pause | None:
    """Spares a line that only goes on waiting the load of a long history. [RUN-ENTITY-HELD-UP]"""
    wait_on = cast("WaitOn | None", getattr(turn.function, "_wait_on", None))  # of `@entity`
    delivery = turn.lease.turn.delivery
    if wait_on is None or delivery.attempt > 1:  # a loss or a failure needs the records
        return None
    wait = await wait_on(turn.store.checkpointer, turn.workflow, turn.lease.claim.now())
    return None if wait is None else _pause_for(wait)


async def decide_without_pass(
    function: object, settings: WorkerSettings, lease: Lease, records: Records, *, may_run: bool
) -> Decision | None:
    """Returns the decision for a line or a request, or `None` to go on as for any workflow.

    A line replays nothing, so it does without the engine, which would double its cost.
    """
    store, role = settings.durable, role_of(records)
    records.hooks.due = lease.turn.delivery.due
    records.hooks.may_log_messages = may_log_messages(settings)
    records.hooks.lapses = lease.turn.delivery.lapses
    if role == "request" and ENDING in records:
        return _finish_with(records[ENDING])
    if not may_run:
        return None
    run_line = cast("RunLine | None", getattr(function, "_run_line", None))  # of `@entity`
    if run_line is None:
        return _NO_ENTITY
    if role == "request":
        if await records.claim.insist(None, partial(has_turn, store, records)):
            return None
        await delete_request(store, records, records.workflow)
        raise Fenced(records.workflow, records.claim.holder.token)
    turn = WorkersTurn(function, settings, lease, records)
    with records.crossing():
        ending = await run_line(store, records, turn)
    match ending:
        case Wait() as wait:
            return _pause_for(wait, Paused if turn.has_ended else Pause)
        case None:
            return Finish(None, records.read_upto)
        case again:
            return Finish(again, records.read_upto, "began again")


def _pause_for(wait: Wait, kind: type[Pause] = Pause) -> Pause:
    return kind(wait.due, (wait,), "waiting" if wait.due is None else "sleeping")


async def commit(store: Durable, records: Records, finish: Finish) -> Finish:
    """Gives the line the report of a request, and returns how the request finishes.

    The ending is recorded first, so that no later pass and no `delete` can report another one.
    Clauses: [RUN-ENTITY-COMMIT]
    """
    if ENDING not in records:
        ending: object = {"outcome": finish.value, "report": records.hooks.report}
        if isinstance(ended := read_outcome(finish.value), Failed):
            ending = skipped_ending(ended.reason)
        await records.note(ENDING, ending)
    recorded = records[ENDING]
    now = records.claim.now()
    is_quick = now - records.claim.holder.at < SLICE
    ahead = lead_since(records.hooks.due, now) if is_quick else timedelta(0)
    with records.crossing():
        has_line = await report_ending(store, records, recorded, ahead)
    if not has_line:
        await delete_request(store, records, records.workflow)  # its key is gone
    return _finish_with(recorded)


def _finish_with(ending: object) -> Finish:
    """Returns the decision for a request that has its ending, whatever has happened since."""
    outcome = cast("Mapping[str, object]", ending)["outcome"]
    ended = read_outcome(outcome)
    return Finish.cancelled(ended.reason) if isinstance(ended, Failed) else Finish(outcome, None)
