"""The wrong engines of `test_engine_mutants.py`: at least one for each clause.

Each replaces a function that a body or an application calls, where that is enough to break the
clause.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import added_step_mutants
import announcement_mutants
import arrival_mutants
import cancellation_mutants
import check_mutants
import cleanup_mutants
import deploy_mutants
import family_mutants
import growth_mutants
import lane_mutants
import lifecycle_mutants
import lost_attempt_mutants
import ownership_mutants
import pattern_mutants
import plain_mutants
import process_mutants
import queue_mutants
import revival_mutants
import setting_mutants
import supervision_mutants
import thread_mutants
import transactional_mutants
import value_mutants
import worker_mutants

from durable_core import Blocked, Completed, Sleeping
from durable_core.errors import DuplicateStep, NotEncodable, NotParsed, StepFailed, Suspended
from durable_flow.runtime._introspection.owners import RUNTIME
from durable_flow.runtime.worker._decisions import Finish, HandBack
from durable_flow.runtime.worker._loop import Stage
from replacing import Mutants

__all__ = ["MUTANTS"]

Real = Callable[..., Awaitable[Any]]  # any function of the engine
Effect = Callable[..., Awaitable[object]]

MUTANTS = Mutants(growth_mutants.MUTANTS + lifecycle_mutants.MUTANTS + value_mutants.MUTANTS)
MUTANTS.extend(setting_mutants.MUTANTS)
MUTANTS.extend(check_mutants.MUTANTS)
MUTANTS.extend(announcement_mutants.MUTANTS)
MUTANTS.extend(queue_mutants.MUTANTS)
MUTANTS.extend(arrival_mutants.MUTANTS)
MUTANTS.extend(cancellation_mutants.MUTANTS)
MUTANTS.extend(cleanup_mutants.MUTANTS)
MUTANTS.extend(supervision_mutants.MUTANTS)
MUTANTS.extend(family_mutants.MUTANTS)
MUTANTS.extend(ownership_mutants.MUTANTS)
MUTANTS.extend(worker_mutants.MUTANTS)
MUTANTS.extend(pattern_mutants.MUTANTS)
MUTANTS.extend(transactional_mutants.MUTANTS)
MUTANTS.extend(plain_mutants.MUTANTS)
MUTANTS.extend(thread_mutants.MUTANTS)
MUTANTS.extend(process_mutants.MUTANTS)
MUTANTS.extend(lost_attempt_mutants.MUTANTS)
MUTANTS.extend(revival_mutants.MUTANTS)
MUTANTS.extend(lane_mutants.MUTANTS)
MUTANTS.extend(deploy_mutants.MUTANTS)
MUTANTS.extend(added_step_mutants.MUTANTS)
breaks = MUTANTS.breaks

STEP = "durable_flow.runtime.run:Run.step"
PASSES = itertools.count()


def number(run: object) -> int:
    """Number the passes."""
    found: int = vars(run).setdefault("number", next(PASSES))
    return found


@breaks("RUN-STEP", STEP, "an effect runs twice")
async def _(
    real: Real, run: object, key: str, effect: Effect, *rest: object, **options: object
) -> object:
    async def twice(*arguments: object) -> object:
        await effect(*arguments)
        return await effect(*arguments)

    return await real(run, key, twice, *rest, **options)


@breaks("RUN-STEP", STEP, "each pass has names of its own, so that effects run again")
async def _(real: Real, run: object, key: str, *rest: object, **options: object) -> object:
    return await real(run, f"{key} {number(run)}", *rest, **options)


@breaks(
    "RUN-STEP",
    "durable_flow.runtime.run:Run.idempotency_key",
    "the idempotency key is another one on each pass",
)
def _(real: Callable[..., str], run: object, key: str) -> str:
    return f"{number(run)}{real(run, key)}"[:64]


@breaks("RUN-STEP-NAME", STEP, "a name that is used twice gives nothing")
async def _(real: Real, *arguments: object, **options: object) -> object:
    try:
        return await real(*arguments, **options)
    except DuplicateStep:
        return None


@breaks("RUN-STEP-NAME", STEP, "a name stays taken though its effect failed")
async def _(real: Real, run: Any, key: str, *rest: object, **options: object) -> object:
    taken: set[str] = run.__dict__.setdefault("taken", set())
    if key in taken:
        raise DuplicateStep("w", key)
    taken.add(key)
    return await real(run, key, *rest, **options)


@breaks(
    "RUN-STEP-NAME",
    "durable_flow.runtime._engine.replay:Replay.reserve",
    "a step for the next item gets the result of the last one",
)
def _(
    real: Callable[..., object], run: object, key: str, *_asked: object, **options: bool
) -> object:
    return real(run, key, **options)


@breaks("RUN-STEP-KEPT", STEP, "a cancelled step does not wait for its record")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await asyncio.shield(asyncio.ensure_future(real(*arguments, **options)))


@breaks("RUN-STEP-GROUP", "durable_core.engines.steps:final_member", "a group is retried")
def _(_real: object, *_arguments: object) -> None:
    return None


@breaks(
    "RUN-STEP-GROUP",
    "durable_flow.runtime._engine.steps.attempt:StepAttempt._out_of_group",
    "each group counts as its first member",
)
def _(_real: object, _attempt: object, group: ExceptionGroup[Exception]) -> Exception:
    return group.exceptions[0]


@breaks(
    "RUN-STEP-GROUP-LOG",
    "durable_flow.runtime._functions.groups:explain_give_up",
    "the log says nothing of the group",
)
def _(_real: object, _error: object) -> str:
    return ""


@breaks(
    "RUN-STEP-GROUP-LOG",
    "durable_flow.runtime._marks:take_step_of_group",
    "each GiveUp is said to come out of a group",
)
def _(_real: object, _error: object) -> str:
    return "ship"


@breaks("RUN-STEP-FAILURES", STEP, "no failure is recorded")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "failures": ()})


@breaks("RUN-STEP-FAILURES", STEP, "every failure is recorded")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "failures": (Exception,)})


@breaks(
    "RUN-STEP-FAILURES", STEP, "the pass on which the effect fails raises the effect's own error"
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    try:
        return await real(*arguments, **options)
    except StepFailed as failed:
        raise failed.__cause__ or failed from None


@breaks("RUN-STEP-RETRY", STEP, "a step is tried once")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "retry": None})


@breaks(
    "RUN-STEP-RETRY",
    "durable_flow.runtime._engine.steps.steps:Steps._backoff",
    "the next attempt follows at once",
)
def _(real: Callable[..., object], *arguments: object) -> None:
    return None


@breaks(
    "RUN-STEP-RETRY",
    "durable_flow.runtime._engine.replay:Replay.reset_attempts",
    "who revives a workflow gives its step no attempt",
)
async def _(real: Real, run: object, error: object) -> None:
    return None


@breaks("RUN-EACH", "durable_flow.runtime.run:Run.each", "the first failure ends the others")
async def _(
    real: Real,
    run: Any,
    key: str,
    effect: Effect,
    items: Iterable[object],
    return_failures: bool = False,
    **options: Any,
) -> object:
    async with asyncio.TaskGroup() as group:
        steps = [
            group.create_task(run.step(f"{key} {n}", effect, item, **options))
            for n, item in enumerate(items)
        ]
    return [step.result() for step in steps]


@breaks("RUN-EACH-FAILURES", "durable_flow.runtime.run:Run.each", "a failure is always raised")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "return_failures": False})


@breaks(
    "RUN-TELL",
    "durable_flow.runtime._functions.streams:Stream.flush",
    "every word is a write of its own",
)
async def _(real: Real, stream: Any) -> None:
    waiting = list(stream.entries)
    while waiting:
        stream.entries.clear()
        stream.entries.append(waiting.pop(0))
        await real(stream)


@breaks(
    "RUN-TOLD",
    "durable_flow.runtime.client._result:told",
    "a reader that comes back begins at the beginning",
)
def _(real: Callable[..., object], *arguments: object, after: int = 0) -> object:
    return real(*arguments)


@breaks("RUN-STEP-MAYBE", STEP, "an effect that may have run runs again")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "at_most_once": False})


@breaks("RUN-STEP-TIMEOUT", STEP, "there is no timeout")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "timeout": None})


@breaks("RUN-STEP-TIMEOUT", STEP, "the timeout ends the record as well")
async def _(
    real: Real, *arguments: object, timeout: timedelta | None = None, **options: object
) -> object:
    async with asyncio.timeout(timeout.total_seconds() if timeout else None):
        return await real(*arguments, **options)


@breaks("RUN-STEP-BUDGET", STEP, "`within` is ignored")
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "within": None})


@breaks(
    "RUN-AWAIT",
    "durable_core._steps.unawaited:check_all_awaited",
    "a call that nobody awaited is not missed",
)
def _(_real: object, *_arguments: object) -> None:
    pass


@breaks(
    "RUN-AWAIT",
    "durable_core._steps.unawaited:Unawaited.__bool__",
    "a call that nobody awaited is true",
)
def _(_real: object, _call: object) -> bool:
    return True


@breaks("RUN-STEP-EXIT", STEP, "SystemExit out of an effect ends the process")
async def _(
    real: Real, run: object, key: str, effect: Effect, *rest: object, **options: object
) -> object:
    async def exiting(*arguments: object) -> object:
        try:
            return await effect(*arguments)
        except SystemExit:
            raise KeyboardInterrupt from None

    return await real(run, key, exiting, *rest, **options)


@breaks("RUN-PARSE", "durable_core.parsing:parsed", "what is stored is given as it is")
def _(
    _real: object, _workflow: str, _key: str, _parse: object, stored: object, fresh: bool = False
) -> object:
    return stored


@breaks("RUN-SLEEP", "durable_flow.runtime.run:Run.sleep", "every pass sleeps again")
async def _(real: Real, run: object, key: str, duration: timedelta) -> object:
    return await real(run, f"{key} {number(run)}", duration)


@breaks(
    "RUN-AWAIT-UNTIL",
    "durable_flow.runtime.run:Run.awaiting",
    "the default is given and not recorded",
)
async def _(real: Real, *arguments: object, **options: Any) -> object:
    return options["default"] if "default" in options else await real(*arguments, **options)


@breaks("RUN-RECEIVE", "durable_flow.runtime.run:Run.receive", "it always reads from the beginning")
async def _(real: Real, *arguments: object, after: str | None, **options: object) -> object:
    return await real(*arguments, after=None, **options)


@breaks("RUN-CLOCK", "durable_flow.runtime.run:Run.now", "it is the machine's clock")
async def _(_real: object, _run: object, _key: str) -> datetime:
    return datetime.now(UTC)


@breaks("RUN-SUSPEND-BASE", "durable_flow.runtime.run:Run.awaiting", "a wait raises an Exception")
async def _(real: Real, *arguments: object, **options: object) -> object:
    try:
        return await real(*arguments, **options)
    except Suspended as suspended:
        raise RuntimeError from suspended


@breaks("RUN-START", "durable_flow.runtime.client._start:start", "a start wakes nobody")
async def _(
    _real: object, client: Any, workflow: str, value: object = None, **_options: object
) -> object:
    return await client.checkpointer.supply(workflow, "input", value)


@breaks(
    "RUN-STEP-FRESH",
    "durable_flow.runtime._claim:Claim.ready",
    "nothing is asked of the store before an effect",
)
async def _(_real: object, *_arguments: object) -> None:
    pass


@breaks(
    "RUN-AWAIT-DEFAULT",
    "durable_flow.runtime.run:Run.awaiting",
    "a default that nobody could read is found out at the deadline",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    try:
        return await real(*arguments, **options)
    except NotEncodable, NotParsed:
        return await real(*arguments)


@breaks(
    "RUN-PENDING-FRESH",
    "durable_flow.runtime._engine.records.records:Records.refresh",
    "the inbox is as it was at the top of the pass",
)
async def _(_real: object, _run: object) -> None:
    pass


@breaks(
    "RUN-SUSPEND-SETTLE",
    "durable_flow.runtime.run:Run.awaiting",
    "a wait that was cancelled is still waited for",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await asyncio.shield(asyncio.ensure_future(real(*arguments, **options)))


@breaks(
    "RUN-SUSPEND-SETTLE",
    "durable_flow.runtime.run:Run.step",
    "an effect starts though the pass is suspended",
)
async def _(
    real: Real, run: object, key: str, effect: Effect, *rest: object, **options: object
) -> object:
    try:
        return await real(run, key, effect, *rest, **options)
    except Suspended:
        await effect(*rest[1:])
        raise


@breaks(
    "RUN-SUSPEND-OUTSIDE",
    "durable_flow.runtime._engine.suspension.outside:waits_outside",
    "a branch that waits for something outside the run is cut off",
)
def _(_real: object, *_arguments: object) -> bool:
    return False


@breaks(
    "RUN-SUSPEND-TIMED",
    "durable_flow.runtime._engine.order.deadlines:Deadlines.record",
    "a workflow waits for ever for a timeout that ended with its pass",
)
def _(_real: object, *_arguments: object, **_options: object) -> None:
    return None


@breaks(
    "RUN-SUSPEND-TIMED",
    "durable_flow.runtime._engine.order.deadlines:Deadlines._renumbered",
    "a repeated timeout starts over",
)
def _(_real: object, *_arguments: object) -> dict[object, object]:
    return {}


@breaks(
    "RUN-SUSPEND-TIMED",
    "durable_flow.runtime._engine.order.deadlines:Deadlines.restore",
    "a timeout starts over at each wakeup",
)
def _(_real: object, *_arguments: object) -> None:
    return None


@breaks(
    "RUN-SUSPEND-UNTIMED",
    "durable_flow.runtime._engine.order.deadlines:Deadlines._log_lost",
    "a timer that gets no deadline is lost in silence",
)
def _(_real: object, *_arguments: object) -> None:
    return None


@breaks(
    "RUN-SUSPEND-UNTIMED",
    "durable_flow.runtime._engine.lane.timers:Timers.streak_of",
    "a loop that polls wakes its workflow for ever",
)
def _(_real: object, *_arguments: object) -> int:
    return 0


@breaks(
    "RUN-RESUME-SWALLOWED",
    "durable_flow.runtime.execution:resume",
    "a hidden suspension is not refused",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "inspect_only": True})


@breaks(
    "RUN-RESUME-SWALLOWED",
    "durable_flow.runtime._engine.pass_warnings:log_hidden",
    "a worker says nothing of a hidden suspension",
)
def _(*_arguments: object) -> None:
    return None


@breaks(
    "RUN-RESUME-AGAIN",
    "durable_flow.runtime.execution:resume",
    "a workflow that begins again counts as finished",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    return await real(*arguments, **{**options, "inspect_only": True})


@breaks(
    "RUN-SUSPEND-NOTED",
    "durable_flow.runtime.execution:resume",
    "a body that hides its waits has finished",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    outcome = await real(*arguments, **options)
    return Completed(None) if isinstance(outcome, Blocked) else outcome


@breaks(
    "RUN-RESUME-OUTCOME",
    "durable_flow.runtime.execution:resume",
    "nobody is told until when a workflow sleeps",
)
async def _(real: Real, *arguments: object, **options: object) -> object:
    outcome = await real(*arguments, **options)
    return Blocked(outcome.waiting, outcome.listening) if isinstance(outcome, Sleeping) else outcome


@breaks(
    "RUN-CLOSED",
    "durable_flow.runtime._engine.suspension.calls:Calls.close",
    "a pass ends while calls of it are at work",
)
def _(_real: object, _calls: object) -> None:
    pass


@breaks("RUN-WORK", "durable_flow.runtime.worker._turn:ActiveTurn.renew", "no turn is renewed")
async def _(_real: object, _turn: object) -> bool:
    return True


@breaks(
    "RUN-WORK-RESTART",
    "durable_flow.runtime.worker._outage:needs_restart",
    "a store that cannot recover counts as an outage",
)
def _(_real: object, _error: object) -> bool:
    return False


@breaks("RUN-WORK-RETRY", "durable_core._backoff:Retry.delay", "a failure is tried again at once")
def _(_real: object, _retry: object, _attempt: int) -> timedelta:
    return timedelta(0)


@breaks(
    "RUN-WORK-SUSPECT",
    "durable_flow.runtime.worker:Worker.__init__",
    "a workflow that kills its process runs for ever",
)
def _(real: Callable[..., None], *arguments: object, **options: object) -> None:
    real(*arguments, **{**options, "crashes": 10_000})


@breaks(
    "RUN-WORK-UNKNOWN",
    "durable_flow.runtime.worker._routing:Router.postpone",
    "a name without a body is handed back without a delay",
)
def _(_real: object, *_arguments: object) -> HandBack:
    return HandBack("no body")


@breaks(
    "RUN-WORK-LOG", "durable_flow.runtime.worker._failure_line:log_failure", "a failure is not said"
)
def _(_real: object, *_arguments: object, **_options: object) -> None:
    pass


@breaks(
    "RUN-WORK-DRAIN",
    "durable_flow.runtime.worker._loop:Loop.shut_down",
    "a worker that is told to end hands everything back at once",
)
def _(real: Callable[..., None], loop: object, _stage: Stage) -> None:
    real(loop, Stage.LEAVING)


@breaks(
    "RUN-WORK-BESIDE",
    "durable_flow.runtime.worker:Worker.running",
    "the error that ended the worker is not raised",
)
@asynccontextmanager
async def _(
    real: Callable[..., AbstractAsyncContextManager[None]], *arguments: object
) -> AsyncGenerator[None]:
    try:
        async with real(*arguments):
            yield
    except Exception:
        pass


@breaks(
    "RUN-SETTLE",
    "durable_flow.testing._crashes:Crashes._differences",
    "another outcome after a crash is no fault",
)
def _(_real: object, *_arguments: object) -> list[str]:
    return []


@breaks(
    "RUN-RECEIVE-NONE",
    "durable_flow.runtime._engine.replay:Replay.record_empty_reads",
    "that nothing was found is never recorded",
)
async def _(_real: object, _run: object) -> None:
    pass


@breaks("RUN-SEAL", "durable_core.history.sealing:Sealer.seal", "reasons are stored in the clear")
def _(_real: object, _sealer: object, text: str, label: str = "") -> str:
    return text


@breaks(
    "RUN-CODEC-NOTE",
    "durable_core.history._reasons:note_codec",
    "nothing shows which codec a workflow has",
)
async def _(_real: object, *_arguments: object) -> None:
    return None


@breaks(
    "RUN-WORK-UNREAD",
    "durable_flow.runtime.worker._decisions:send_decision",
    "what comes while the body ends is never read",
)
async def _(real: Real, durable: object, turn: object, answer: object) -> object:
    return await real(
        durable, turn, replace(answer, seen=None) if isinstance(answer, Finish) else answer
    )


@breaks(
    "RUN-WORK-HELD",
    "durable_flow.runtime.worker._startup:log_orphans",
    "a restarted program seems to hang",
)
def _(_real: object, *_arguments: object) -> None:
    pass


@breaks(
    "RUN-CANCEL",
    "durable_flow.runtime._engine.cancellation.cancellation:Cancellation.must_wait",
    "a cancelled body goes on as if nothing were",
)
def _(_real: object, _cancellation: object, _key: str) -> bool:
    return False


@breaks(
    "RUN-CANCEL",
    "durable_flow.runtime._engine.cancellation.cancellation:Cancellation.failed_calls",
    "a body that cannot read its answer is never told",
)
def _(real: Callable[..., object], *arguments: object, **options: object) -> tuple[()]:
    return ()


@breaks(
    "RUN-CHILD",
    "durable_flow.runtime.worker._features.parent:ParentLink._report",
    "nobody tells the parent how its child ended",
)
async def _(_real: object, *_arguments: object) -> None:
    pass


@breaks(
    "RUN-CHILD",
    "durable_flow.runtime._engine.cancellation.cancellation:cancel_children",
    "a cancelled workflow is told before its children have ended",
)
async def _(real: Real, *arguments: object) -> bool:
    await real(*arguments)
    return False


@breaks(
    "RUN-CHILD",
    "durable_flow.runtime.worker._finalization:cancel_children",
    "a child runs on when its parent has ended",
)
async def _(_real: object, *_arguments: object) -> None:
    pass


@breaks(
    "RUN-AWAIT-ASKED",
    "durable_flow.runtime.worker._turn:ActiveTurn._unpublished_waits",
    "nobody hears what a body waits for beside its steps",
)
def _(_real: object, _turn: object) -> None:
    return None


@breaks(
    "RUN-DELETE",
    "durable_flow.runtime.client._cancel:parent_of",
    "nobody tells the parent that its child was deleted",
)
def _(_real: object, _records: object) -> None:
    return None


@breaks(
    "RUN-AGAIN",
    "durable_flow.runtime.worker._decisions:send_decision",
    "messages that were read are read again in the next life",
)
async def _(real: Real, durable: object, turn: object, answer: object) -> object:
    return await real(
        durable, turn, replace(answer, seen=None) if isinstance(answer, Finish) else answer
    )


@breaks(
    "RUN-ANSWER",
    "durable_conformance.memory:MemoryDurable.arrive",
    "what nobody asked for is taken",
)
async def _(real: Real, *arguments: object, **_options: object) -> object:
    return await real(*arguments)


@breaks("RUN-SERVE", "durable_flow.runtime.worker:serve", "the first body serves every id")
def _(real: Callable[..., object], url: str, *bodies: object, **options: object) -> object:
    return real(url, *bodies[:1], **options)


@breaks(
    "RUN-STORE",
    "durable_flow.runtime._claim:Claim.insist",
    "a body is told that the store is away",
)
async def _(_real: object, _claim: object, _key: object, ask: Effect) -> object:
    return await ask()


@breaks(
    "RUN-OLD-KEYS",
    "durable_flow.runtime._engine.records.records:Records.adopt",
    "a sleep of a migrated history starts again",
)
def _(real, *arguments):
    return None


ORDER = "durable_flow.runtime._engine.order.order:Order"
STALL = "durable_flow.runtime._engine.order.stall:Stall"


@breaks(
    "RUN-ORDER",
    "durable_flow.runtime.history._order:StoredOrder.__init__",
    "a later pass ignores the recorded order",
)
def _(real, stored, workflow, _records):
    real(stored, workflow, {})


@breaks("RUN-ORDER", f"{ORDER}.admit", "an effect begins before the order is recorded")
async def _(real, order):
    return None


@breaks("RUN-ORDER", f"{ORDER}.finish_cancelled", "a cancelled call ends whenever it likes")
async def _(real, order, ticket):
    return None


@breaks("RUN-ORDER-ALONE", f"{ORDER}.open", "every call is recorded in the order")
def _(real, *arguments, **options):
    if (ticket := real(*arguments, **options)) is not None:
        ticket.overlaps = True
    return ticket


@breaks("RUN-ORDER-LOSER", f"{ORDER}.may_begin", "the loser of a race begins on every pass")
def _(real, order, ticket):
    return True


@breaks("RUN-ORDER-CHANGED", f"{STALL}.unblock", "a removed step is waited for")
def _(real, *arguments, **options):
    return False


@breaks(
    "RUN-ORDER-OLD",
    "durable_flow.runtime._engine.order.old_history:OldHistory.returns_inline",
    "an old history replays in the order of the store",
)
def _(real, order, key):
    return False


@breaks(
    "RUN-ORDER-READ",
    "durable_flow.runtime._engine.order.tickets:Ranking.by_inbox",
    "a recorded wait ranks by its own record",
)
def _(real, ranking, parked):
    return parked.rank


@breaks(
    "RUN-ORDER-READ",
    "durable_flow.runtime._engine.order.tickets:Ranking.of_arrival",
    "a recorded timeout beats a signal that came in time",
)
def _(real, ranking, record):
    return real(ranking, record)._replace(place=0)


@breaks("RUN-ORDER-TIMER", f"{STALL}.fire_timer", "a timeout that fired does not fire again")
def _(real, *arguments, **options):
    return False


@breaks(
    "RUN-ORDER-TIMER", f"{ORDER}._notice_movement", "a timer that moves the body goes unnoticed"
)
def _(real, order):
    return None


@breaks(
    "RUN-SUSPEND-SHARED",
    "durable_flow.runtime._introspection.sharing:shared_among",
    "every lock counts as the body's own",
)
def _(real, *arguments, **options):
    return set()


@breaks(
    "RUN-SUSPEND-SHARED",
    "durable_flow.runtime._engine.suspension.outside:_roots",
    "a queue that a step was given counts as shared",
)
def _(real, branches):
    roots = (root for root in real(branches) if not isinstance(root, dict))
    return (root for root in roots if not type(root).__module__.startswith(RUNTIME))


@breaks(
    "RUN-PATCHED",
    "durable_flow.runtime._engine.versions:unreached_calls",
    "every workflow takes the new path",
)
async def _(real, *arguments):
    return []


@breaks(
    "RUN-REPLAY",
    "durable_flow.runtime.execution.replay_check:_differences_from",
    "another result is no problem",
)
def _(real, *arguments):
    return []


@breaks(
    "RUN-CANCEL-RACE",
    "durable_flow.runtime._engine.cancellation.overlooked:Overlooked.take",
    "a cancelled call wins its race",
)
def _(real, overlooked, must_wait):
    return None


@breaks(
    "RUN-SUSPEND-NOTED",
    "durable_flow.runtime._engine.passes.active_pass:_follows_hidden_suspension",
    "a race that suspends fails the workflow",
)
def _(real, error):
    return False
