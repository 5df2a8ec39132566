"""One turn of a worker: runs a pass, makes a decision, and sends the decision to the store.

[RUN-WORK-UNREAD] A workflow whose last read of the inbox found nothing runs once more if a message
    has arrived since. If any other workflow ends with unread messages, the worker warns.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Protocol, cast

import durable_flow.runtime.worker._turn.overrun as overrun
from durable_core.contract import Finished, Pass, Turn, Value, Wait
from durable_core.engines.failures import (
    MAX_REASON,
    ReplayOutdated,
    free_variables,
    has_loop_crashed,
    needs_restart,
    reason_of,
    trace_of,
)
from durable_core.engines.records import note_codec
from durable_core.engines.steps import SOON
from durable_core.engines.stores import finishes_with
from durable_core.errors import Cancelled, DurableError, Fenced, NotParsed
from durable_flow.runtime._engine.children.unrecorded import record_ended_children
from durable_flow.runtime._engine.pass_warnings import log_hidden
from durable_flow.runtime._engine.passes import HeadStart, WorkerPass
from durable_flow.runtime._engine.records.losses import observe_losses
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.revival import apply_force, revive_steps
from durable_flow.runtime._engine.steps.commits import CommitUndecided
from durable_flow.runtime._engine.waits.early_answers import log_discarded
from durable_flow.runtime._functions.versions import VersionMissing
from durable_flow.runtime._operations.cautions import LOST_CAUTION, fails_with_lost_attempt
from durable_flow.runtime.events import ClaimLost, PassBegan, PassEnded, log, notify
from durable_flow.runtime.execution import ActivePass, PassResult, execute_pass
from durable_flow.runtime.execution._versions import bind_version, find_version, needs_choice
from durable_flow.runtime.history import OVERDUE_STEP
from durable_flow.runtime.history._engine_mark import has_later_engines_mark
from durable_flow.runtime.history._refusals import FIRST_REFUSAL, refusal_to_run
from durable_flow.runtime.history._revivals import NEEDS_REVIVE, noted_steps
from durable_flow.runtime.hooks._policies import StepPolicies
from durable_flow.runtime.run import Run
from durable_flow.runtime.worker._cache.cache import Cache
from durable_flow.runtime.worker._endings.decisions import (
    CLAIM_LOST,
    FINISHED,
    OUTDATED,
    Decision,
    Fail,
    Finish,
    HandBack,
    Pause,
    Paused,
    report_decision,
    send_decision,
)
from durable_flow.runtime.worker._endings.finalization import Finalizer
from durable_flow.runtime.worker._endings.next_run import may_run_again, restore_cancellation
from durable_flow.runtime.worker._endings.pass_results import decide_finish, decide_pause
from durable_flow.runtime.worker._endings.refusals import (
    decide_after_refusal,
    is_claim_lost,
    summarize_error,
)
from durable_flow.runtime.worker._failures.background import BackgroundRetries
from durable_flow.runtime.worker._failures.backoff import is_woken_early
from durable_flow.runtime.worker._failures.crash_loops import CrashLoopDetector
from durable_flow.runtime.worker._failures.failure_line import RetryRefused
from durable_flow.runtime.worker._failures.failure_log import FailureLog
from durable_flow.runtime.worker._failures.retries import Retries
from durable_flow.runtime.worker._features import (
    Feature,
    TurnView,
    decide_without_load,
    pick_at_end,
    pick_by_history,
    pick_by_name,
    pick_by_notes,
    restore_history,
)
from durable_flow.runtime.worker._loop.outage import Outage
from durable_flow.runtime.worker._loop.queues import ServedQueue
from durable_flow.runtime.worker._settings import (
    WorkflowFunction,
    heartbeat_interval,
    step_observer,
)
from durable_flow.runtime.worker._shutdown.drain import Grace, PassShutdown
from durable_flow.runtime.worker._shutdown.interrupted_attempts import (
    InterruptedAttempts,
    StopSignal,
)
from durable_flow.runtime.worker._shutdown.running import RunningStep
from durable_flow.runtime.worker._turn.admission import admit, decide_without_pass
from durable_flow.runtime.worker._turn.head_start import head_start_for
from durable_flow.runtime.worker._turn.lease import Lease, Renewal, overdue_waits
from durable_flow.runtime.worker._turn.timing import not_before, wake_by_deadline
from durable_flow.runtime.worker._turn.wait_lists import leaving_early

_MAX_REFUSALS = 3  # how often an available store may refuse one decision before it is replaced
# For so many attempts, a cancelled workflow that fails here is retried, so that a worker with
# another version of its function can take it.
_CANCEL_ATTEMPTS = 5
_SHUTDOWN_TIMEOUT = 5.0  # seconds for an acknowledgement, once the worker is to end immediately
_STOPPING = 1.0  # seconds that a turn waits for the cancelled steps of an earlier one


class Shutdown(Protocol):
    """What a turn needs to know of the worker's loop: its shutdown, and how busy it is."""

    grace: Grace
    stop_signal: StopSignal
    requeue: HandBack  # the decision for a pass that is stopped

    @property
    def is_ending(self) -> bool:
        """Whether passes are to end now."""
        ...

    @property
    def takes_more(self) -> bool:
        """Whether the worker will ask for another turn."""
        ...

    @property
    def turn_count(self) -> int:
        """How many turns are running."""
        ...

    def fail(self, error: BaseException) -> None:
        """Shuts the worker down because of an error."""


class _Loss(Value):
    """The state of a pass at the moment of losing the claim."""

    is_budget_spent: bool
    running_steps: tuple[str, ...]


class ActiveTurn[E]:
    """A turn that the worker holds, from `begin` until the acknowledgement.

    `run` executes the pass, makes a `Decision` of the result, and sends the decision. Meanwhile the
    heartbeat renews or abandons the turn, and a shutdown may stop the turn.

    Attributes:
        holder: The pass's claim, also once the lease holds a later turn.
        task: The task running `run` or `acknowledge`, set by the loop.
        decision: The decision for the store, once the pass is over.
        view: What the features see of the turn.
    """

    def __init__(
        self,
        lease: Lease,
        queue: ServedQueue[E],
        outage: Outage,
        crash_loops: CrashLoopDetector,
        cache: Cache,
        shutdown: Shutdown,
    ) -> None:
        self.lease: Lease = lease
        self.workflow: str = lease.turn.holder.workflow
        self.holder: Pass = lease.turn.holder
        self.task: asyncio.Task[object] | None = None
        self.decision: Decision | None = None
        settings = self._settings = queue.settings
        self._router = queue.router
        self._outage = outage
        self._crash_loops = crash_loops
        self._cache = cache
        self._shutdown = shutdown
        self.view: TurnView = TurnView(settings, lease)
        self._features: list[Feature] = []
        self._failures = FailureLog(settings, lease.turn.delivery)
        self._retries = Retries(self.view, self._features, self._failures)
        self._records: Records[E] | None = None
        self._head: HeadStart | None = None
        self._pass: WorkerPass | None = None
        self._loss: _Loss | None = None
        # the start time of the last step that got a budget warning
        self._warned_of: float | None = None
        self._is_overrun_logged = False
        self._is_abandoned = False  # no further attempt is made to send the decision
        self._store_error = ""  # why the decision could not be sent, for the log
        self._discarded: list[str] = []  # the unread answers that `Again` removes
        self._traces: dict[str, str] = {}  # tracebacks of this pass's failed step attempts, by step

    @property
    def _turn(self) -> Turn:
        return self.lease.turn

    @property
    def _active(self) -> WorkerPass | HeadStart | None:
        """The pass or `HeadStart` that runs the steps, once the workflow function was called."""
        if self._head is not None and (self._pass is None or self._head.has_attempt):
            return self._head
        return self._pass

    async def run(
        self, function: WorkflowFunction[E], earlier: Sequence[ActiveTurn[E]] = ()
    ) -> None:
        """Executes a pass, and acknowledges the turn. Cancelling this requeues the workflow.

        `earlier` are the turns of the same workflow that have not ended in this worker.
        """
        self.view.function = function
        if (observer := self._settings.observer) is not None:
            observe_losses(self._settings.durable.checkpointer, self.holder, observer)
        try:
            decision = await self._execute(function, earlier)
        except asyncio.CancelledError:
            decision = self._shutdown.requeue
        except Fenced as lost:
            decision = self._decide_after_loss(lost)
        except CommitUndecided:  # [RUN-TRANSACT-DECIDED]
            decision = HandBack("a commit got no answer")
        except ReplayOutdated:
            decision = OUTDATED
        except Cancelled as cancelled:
            decision = Finish.cancelled(cancelled.reason)
        except KeyboardInterrupt as interrupt:
            # The interrupt is meant for whoever runs the event loop, and is no failure of this
            # workflow.
            decision = HandBack("the worker was interrupted")
            asyncio.get_running_loop().call_soon(self._shutdown.fail, interrupt)
        except BaseException as error:
            decision = self._retries.decide(reason_of(error), error)
        self._failures.end_pass()
        if decision is None:  # an earlier turn has taken over the lease, and acknowledges it
            return
        self._crash_loops.release(self.holder)
        if self._records is not None:
            # After `Loop.abandon`, the workflow must not be due before this process, with its
            # threads, has ended.
            if delay := self._shutdown.requeue.again_in:
                decision = not_before(decision, delay, self._records.claim.now())
            decision = wake_by_deadline(decision, self._records)
        if self._pass is not None and self._pass.is_kept:
            await self._acknowledge_kept(self._pass, decision)
        else:
            await self.acknowledge(decision)
        del decision  # breaks a cycle: its error's traceback refers to this frame
        self._break_cycles()

    def _break_cycles(self) -> None:
        """Breaks reference cycles, so that the records and a failure's variables are freed now."""
        if isinstance(self.decision, Fail) and self.decision.error is not None:
            # Not before the failure is logged, because Sentry reads the variables from the log
            # record.
            free_variables([self.decision.error])
            self.decision = replace(self.decision, error=None)
        self._pass = self._head = None
        self._records = None
        self._retries.active = None
        self._features.clear()
        self.view.detach()
        self.lease.claim._give_back()  # pyright: ignore[reportPrivateUsage]

    async def _acknowledge_kept(self, active: WorkerPass, decision: Decision) -> None:
        """Acknowledges the turn, and caches the pass if the workflow now waits. [RUN-CACHE]"""
        accepted = None
        if isinstance(decision, Pause) and self._records is not None and self._shutdown.takes_more:
            other_turns = self._shutdown.turn_count - 1
            self._cache.ask_for_next(
                self._turn, active, records=len(self._records), other_turns=other_turns
            )
        with self._cache.pausing(self.workflow):
            try:
                accepted = await self.acknowledge(decision)
            finally:
                if isinstance(accepted, Pause):
                    active.forget_turn()
                    self._cache.put(self.workflow, active)
                else:
                    self._cache.evict(active)

    # Shutdown

    def stop(self, *, spare: bool = False) -> None:
        """Ends the pass, so that the workflow is requeued.

        With `spare`, an `at_most_once` step in flight may end first.
        """
        if self.decision is not None:
            asyncio.get_running_loop().call_later(_SHUTDOWN_TIMEOUT, self.abandon)
        elif self.task is not None:
            if spare and self._pass is not None:
                self._pass.drain()
            self.task.cancel()

    @property
    def _running_steps(self) -> tuple[str, ...]:
        return () if (active := self._active) is None else active.running_steps

    def _has_running_steps(self) -> bool:
        return bool(self._running_steps)

    def _names_of(self, steps: Sequence[str]) -> str:
        """Returns the names of steps, for a message."""
        policies = StepPolicies() if (active := self._active) is None else active.policies
        return ", ".join(policies.label_of(key) or repr(key) for key in steps) or "no step"

    def list_steps(self) -> list[RunningStep]:
        """Returns the steps whose functions are running."""
        if (active := self._active) is None:
            return []
        is_past_budget = self._loss is not None and self.lease.claim.spent
        return [
            RunningStep(
                self.workflow,
                key,
                self.holder.token,
                self._turn.delivery.lapses,
                attempt.timeout_at,
                attempt.cancelled_at,
                is_past_budget,
                attempt.policy.label,
            )
            for key, attempt in active.attempts.items()
            if attempt.is_running
        ]

    def cancel_step(self, step: RunningStep) -> bool:
        """Cancels the function of a step again, and returns whether the step is of this turn."""
        is_own = (step.workflow, step.token) == (self.workflow, self.holder.token)
        if not is_own or (active := self._active) is None or step.key not in active.attempts:
            return False
        active.attempts[step.key].cancel_function()
        return True

    def stop_if_idle(self) -> None:
        """Ends a pass in which no step is running, as when the pass waits for a thread."""
        if self._active is not None and not self._has_running_steps():
            self._stop_at_boundary()

    def _stop_at_boundary(self) -> None:
        # If the shutdown has already cancelled the pass, a second cancellation would cut off the
        # `at_most_once` steps that it has spared.
        if self.decision is None and not self._shutdown.is_ending:
            self.stop(spare=True)

    # The lease

    def needs_renewal(self, now: float) -> bool:
        """Returns whether a heartbeat is due, or the waits shown to operators have changed."""
        return self._unpublished_waits() is not None or self.lease.next_renewal <= now

    def _unpublished_waits(self) -> tuple[Wait, ...] | None:
        """Returns the open waits for values and the slow steps, if the store's list is outdated."""
        waits: tuple[Wait, ...] = ()
        if (active := self._active) is not None and self.decision is None:
            running = self.lease.running_steps.sample(
                active.running_steps, self._settings.monotonic()
            )
            if (questions := active.open_questions) is not None:
                waits = questions + running
            # The open waits are unknown now, so keep those last published and update only the
            # overdue steps.
            else:
                waits = tuple(one for one in self.lease.published_waits if one.type != OVERDUE_STEP)
            waits += overdue_waits(self.list_steps(), self._turn)
        if waits == self.lease.published_waits or self.lease.is_unconfirmed:
            return None
        return waits

    async def renew(self) -> bool:
        """Sends a heartbeat, and returns whether the store is available."""
        waits = self._unpublished_waits()
        is_handed_over = self._loss is not None and self.decision is None and self.lease.claim.spent
        if is_handed_over and waits is None:
            return True  # let the lease expire, so that other workers may take the workflow
        renewal = await self.lease.renew(waits, extend_budget=self.decision is None)
        # Once there is a decision, sending it notices a lost claim by itself. It may also just have
        # released the claim, which looks like a loss.
        if renewal is Renewal.LOST and self.decision is None:
            self.abandon()
        return renewal is not Renewal.STORE_UNAVAILABLE

    @property
    def may_leave_wait_lists(self) -> bool:
        """Whether a step has stopped waiting for a limit, and the pass goes on with another."""
        return self._pass is not None and self._pass.may_leave_wait_lists

    async def leave_wait_lists(self) -> None:
        """Leaves the wait lists in which no step waits any more. [RUN-STEP-WITHDRAW]"""
        if self._pass is not None and self._pass.may_be_in_wait_lists:
            with suppress(TimeoutError):
                async with asyncio.timeout(heartbeat_interval(self._settings)):
                    await self._pass.leave_wait_lists()

    def abandon(self) -> None:
        """Ends the pass as having lost the claim, or ends the attempts to acknowledge.

        Before the pass this does nothing: the pass's first write finds out.
        """
        if self.decision is not None:
            self._is_abandoned = True
            if self.task is not None:
                self.task.cancel()
        elif self._active is not None and self._loss is None:
            self._loss = _Loss(self.lease.claim.spent, self._running_steps)
            for one in (self._head, self._pass):
                if one is not None:
                    one.lose(Fenced(self.workflow, self.holder.token))

    # Steps that outlast their claim [RUN-WORK-OVERRUN]

    def watch_budget(self) -> None:
        """Warns, once, of steps whose budget is about to end."""
        claim = self.lease.claim
        if self._warned_of == claim._step_began or not claim._is_nearly_spent:  # pyright: ignore[reportPrivateUsage]
            return
        if steps := self._running_steps:
            self._warned_of = claim._step_began  # pyright: ignore[reportPrivateUsage]
            overrun.log_ending(self.workflow, self._names_of(steps), claim._budget_left)  # pyright: ignore[reportPrivateUsage]

    async def _give_way(
        self, earlier: Sequence[ActiveTurn[E]], records: Mapping[str, object]
    ) -> overrun.Verdict:
        """Ends this workflow's earlier passes, and decides what their running steps mean here."""
        for turn in earlier:
            verdict = turn._supersede(self.lease, records)
            if verdict is overrun.Verdict.REQUEUE and turn.task is not None:
                await asyncio.wait([turn.task], timeout=_STOPPING)
                if not turn._has_running_steps():
                    continue
            if verdict is not overrun.Verdict.RUN:
                turn._log_overrun()
                return verdict
        return overrun.Verdict.RUN

    def _supersede(self, later: Lease, records: Mapping[str, object]) -> overrun.Verdict:
        """Ends this pass because of a later delivery of its workflow, and returns the verdict.

        With `HAND_OVER`, this turn takes the later lease, so that its steps can record their
        results.
        """
        steps = self._running_steps
        if not steps or self._records is None:
            return overrun.Verdict.RUN
        self.abandon()
        delivery = self._turn.delivery
        verdict = overrun.judge(steps, self._records, delivery, records, later.turn.delivery)
        if verdict is overrun.Verdict.HAND_OVER:
            self.lease.continue_as(later)
            self._records.stream.continue_as(later.turn.holder)
        return verdict

    def _log_overrun(self) -> None:
        if not self._is_overrun_logged:
            self._is_overrun_logged = True
            names = self._names_of(self._running_steps)
            overrun.log_still_running(self.workflow, names, is_budget_spent=self.lease.claim.spent)

    # The pass

    async def _execute(
        self, function: WorkflowFunction[E], earlier: Sequence[ActiveTurn[E]]
    ) -> Decision | None:
        """Executes a pass, unless the workflow must not run now, and returns the decision."""
        if (cached := await self._cache.take(self._turn)) is not None:
            return await self._continue(*cached)
        checkpointer = self._settings.durable.checkpointer
        try:
            if (records := self._turn.records) is None:
                if (pause := await decide_without_load(self.view)) is not None:
                    return pause
                records = await self._cache.backlogs.load(checkpointer, self.workflow)
            if has_later_engines_mark(records):  # before anything is written
                return self._router.postpone_marked(self.workflow)
            if needs_choice(function, records):
                store = self._settings.durable
                function = await find_version(function, self.workflow, records, store)
                records = await bind_version(function, checkpointer, self.lease.claim, records)
            await note_codec(self._settings.sealer, checkpointer, self._turn.holder, records)
            records = await restore_history(self.view, records)
            verdict = await self._give_way(earlier, records) if earlier else overrun.Verdict.RUN
            if verdict is overrun.Verdict.HAND_OVER:
                return None
            if verdict is overrun.Verdict.REQUEUE:
                return HandBack("a step of an earlier pass still runs", self._settings.lease / 3)
            refusal = await self._refuse(records)
        except VersionMissing as missing:
            return self._router.postpone_version(self.workflow, missing)
        except DurableError:
            raise
        except Exception as error:  # the workflow did not run, so it is not to blame
            return _after_failed_load(self.workflow, error)
        # A database driver may have swallowed the shutdown's cancellation during the calls above.
        if self._shutdown.is_ending:
            raise asyncio.CancelledError
        known = Records(checkpointer, self.lease.claim, records, step_observer(self._settings))
        self._adopt(known)
        if decision := await decide_without_pass(self._features, may_run=refusal is None):
            return decision
        await restore_cancellation(known)
        self._features += pick_by_name(self.view, known)
        refusal = refusal or await admit(
            known, self._turn.delivery, self._features, self._settings.durable
        )
        if isinstance(refusal, Fail):
            self._note_caution(refusal, known)
        if refusal is not None:
            return refusal
        self._head = head_start_for(function, known, self._turn.delivery, self._settings.durable)
        if self._head is None:
            return await self._run_pass(function, known)
        return await self._run_head_start(function, self._head, known)

    async def _run_head_start(
        self, function: WorkflowFunction[E], head: HeadStart, records: Records[E]
    ) -> Decision:
        """Runs a new job, with a pass only once it needs one. [RUN-HEAD-START]"""
        store = self._settings.durable
        if not self._features and not may_run_again(records) and finishes_with(store):
            head.finish = partial(store.finish_with, self._turn)
        # A `HeadStart` has every member of a pass that a job's function uses.
        run = Run(cast("ActivePass[E]", head))
        try:
            try:
                self._connect(records, head.policies)
                if (finished := await head.execute(function, run)) is None:
                    return await self._run_pass(function, records)
            finally:
                await head.close()
        except asyncio.CancelledError, Fenced:
            # A shutdown or a lost claim changes nothing if the outcome was stored in the meantime.
            if not head.is_finished:
                raise
            return FINISHED
        for feature in self._features:
            await feature.check_return()
        return FINISHED if head.is_finished else Finish(finished.value, None)

    async def _run_pass(self, function: WorkflowFunction[E], records: Records[E]) -> Decision:
        if records.has_failures or NEEDS_REVIVE in records:
            await revive_steps(records, is_redelivered=bool(self._turn.delivery.lapses))
        if FIRST_REFUSAL in records:
            await apply_force(records)
            if (refusal := refusal_to_run(records)) is not None:  # [RUN-ORDER-KEPT]
                reason = refusal.add_to(refusal.failure, MAX_REASON)
                return Fail(reason, None, error=RetryRefused(reason))
        await record_ended_children(records)
        active = WorkerPass(records, self._settings.durable, cache=self._cache.policy)
        if self._head is not None:
            active.follow(self._head)
        self._begin_pass(active)
        if not active.has_unreached_wait_lists:
            return await self._decide(active, await execute_pass(active, function))
        async with leaving_early(lambda: self.may_leave_wait_lists, self.leave_wait_lists):
            result = await execute_pass(active, function)
        return await self._decide(active, result)

    def _note_caution(self, refusal: Fail, records: Records[E]) -> None:
        with suppress(NotParsed):  # an unreadable record must not replace the failure's reason
            if fails_with_lost_attempt(records, refusal.reason, noted_steps(records)):
                self._failures.caution = LOST_CAUTION

    async def _continue(self, active: WorkerPass, news: Mapping[str, object]) -> Decision:
        """Runs a cached pass under the claim of this turn, and returns the decision."""
        active.records.claim.continue_as(self.lease.claim)
        self.lease.claim = active.records.claim
        self._features += pick_by_history(self.view, active.records.loaded)
        # The cast holds, because this worker made the cached pass on the same store.
        self._adopt(cast("Records[E]", active.records))
        self._features += pick_by_name(self.view, active.records)
        self._begin_pass(active)
        if self._shutdown.is_ending:  # a database driver may have swallowed the cancellation
            raise asyncio.CancelledError
        return await self._decide(active, await active.go_on(news))

    async def _decide(self, active: WorkerPass, result: PassResult[object]) -> Decision:
        background = BackgroundRetries(self._settings, self._failures, active)
        if isinstance(result.outcome, Finished):
            for feature in self._features:
                await feature.check_return()
            background.log_at_end()
            finish, self._discarded = await decide_finish(active, result, result.outcome.value)
            return finish
        log_hidden(self.workflow, result.hidden)
        active.report_stray_signal(result.outcome)
        pause = decide_pause(active, result.outcome, self._settings.sealer, self._traces)
        return await background.schedule(pause)

    async def _refuse(self, records: Mapping[str, object]) -> Decision | None:
        """Returns the decision for a workflow that must not run, whatever its function is."""
        self._features += pick_by_history(self.view, records)
        for feature in self._features:
            if (refusal := await feature.refuse()) is not None:
                return refusal
        return await self._crash_loops.admit(self._turn, records)

    def _adopt(self, records: Records[E]) -> None:
        self._records = records
        self.view.attach(records)
        self._features += pick_by_notes(self.view, records)

    def _begin_pass(self, active: WorkerPass) -> None:
        self._pass = self._retries.active = active
        self.view.attach(active.records, active)
        delivery = self.lease.turn.delivery
        failed_passes = max(0, delivery.attempt - delivery.lapses - 1)
        self._retries.is_early = is_woken_early(active.records, failed_passes, self.holder.at)
        active.begin_turn(
            failed_passes=failed_passes,
            waits_for_other_code=delivery.attempt < _CANCEL_ATTEMPTS,
            will_retry=self._retries.will_retry,
        )
        if self._head is None:
            self._connect(active.records, active.policies)

    def _connect(self, records: Records, policies: StepPolicies) -> None:
        """Connects the attempts of steps to this turn, and reports that the workflow runs."""
        delivery = self.lease.turn.delivery
        self._failures.policies = policies
        records.follows_unfinished_pass = delivery.attempt > 1 or bool(delivery.lapses)
        records.hooks.on_failure = self._note_step_failure
        records.hooks.on_raised = self._failures.keep_bound
        shutdown = self._shutdown
        interrupted = InterruptedAttempts(shutdown.stop_signal, records, policies, self._settings)
        self.lease.claim.shutdown = PassShutdown(
            shutdown.grace, self._has_running_steps, self._stop_at_boundary, interrupted
        )
        if self._settings.observer is not None:
            began = PassBegan(self.workflow, self.holder.token, delivery.attempt, delivery.lapses)
            notify(self._settings.observer, began)

    def _note_step_failure(
        self, key: str, step: str, error: Exception, again_in: timedelta | None
    ) -> None:
        """Logs a failed attempt of a step with `retry`, and keeps the traceback for operators."""
        self._traces[key] = trace_of(error)
        self._failures.log_attempt(step, error, again_in)

    def _decide_after_loss(self, lost: Fenced) -> Decision:
        """Decides for a pass that has lost the claim. [RUN-STEP-BUDGET] [DUR-HAND-BACK]"""
        loss = self._loss
        if loss is None:  # a refused write noticed the loss before the heartbeat did
            loss = _Loss(self.lease.claim.spent, () if lost.key is None else (lost.key,))
        at_work = f"with {self._names_of(loss.running_steps)} in flight"
        log.warning("%s: this worker lost the workflow, %s", self.workflow, at_work)
        notify(self._settings.observer, ClaimLost(self.workflow, self.holder.token))
        records = self._records
        steps = loss.running_steps
        if steps and records is not None and all(map(records.result_of, steps)):
            return HandBack("its steps ended late, and their results are kept", ending="lost")
        if loss.is_budget_spent:
            reason = f"the pass ran out of its budget of {self._settings.budget} {at_work}"
            remedy = overrun.REMEDY if steps else overrun.REMEDY_WITHOUT_STEP
            return self._retries.decide(f"{reason}: {remedy}")
        # the store is available, and refuses what the pass writes
        if lost.reason is not None and not self.lease.is_unconfirmed:
            return self._retries.decide(str(lost))
        # If this turn has taken over a later delivery, that delivery was due already, so requeue
        # without a delay.
        is_handed_over = self._turn.holder.token != self.holder.token
        return replace(CLAIM_LOST, again_in=timedelta(0)) if is_handed_over else CLAIM_LOST

    # The acknowledgement

    async def acknowledge(self, decision: Decision) -> Decision | None:
        """Ends the turn at the store, reports the ending, and returns the accepted decision.

        The turn gives up once the lease has expired, so that the worker has room for other turns.
        The store then delivers the workflow again.
        """
        self.decision = decision
        if isinstance(decision, HandBack) and has_loop_crashed():
            # A step may have crashed the event loop. Let the lease expire, so that this counts
            # towards the workflow's crashes. A requeue would let it end one worker after the other.
            # [RUN-WORK-SUSPECT]
            self._is_abandoned = True
        if self._shutdown.is_ending:
            self.stop()
        turn = self._turn
        finalizer = Finalizer(
            self._settings,
            turn.holder,
            pick_at_end(self.view, decision.ending) + self._features,
            self._records,
            self._pass,
            lapses=turn.delivery.lapses,
        )
        accepted = await self._send_until_accepted(finalizer)
        self._report(accepted)
        self._failures.close()
        for feature in finalizer.features:
            await feature.follow_up(accepted)
        if isinstance(accepted, Fail) and accepted.is_permanent and not self._is_abandoned:
            await finalizer.follow_up_failure(accepted)
        if isinstance(accepted, Finish):
            await finalizer.drop_requests(accepted)
            await finalizer.notify_waiters(accepted)
        return accepted

    async def _send_until_accepted(self, finalizer: Finalizer) -> Decision | None:
        """Returns the decision that the store has accepted, or `None` if none is accepted."""
        if self.decision is FINISHED or isinstance(self.decision, Paused):
            return self.decision
        failures = 0
        refusals = 0
        while self.decision is not None and not self._is_abandoned:
            try:
                async with asyncio.timeout(self._settings.lease.total_seconds()):
                    # Not for a requeue: the replay may not have reached the steps that still wait
                    # for a limit.
                    if not isinstance(self.decision, HandBack):
                        await self.leave_wait_lists()
                    self.decision = await finalizer.prepare(self.decision)
                    for feature in finalizer.features:
                        await feature.release(self.decision)
                    if self._records is not None and (backlog := self._records.backlog):
                        self._cache.backlogs.keep(backlog, self._records, self.decision)
                    await send_decision(self._settings.durable, self._turn, self.decision)
                return self.decision
            except asyncio.CancelledError:
                # The cancellation was meant for the pass. Sending again is safe, whereas stopping
                # would let the lease expire.
                continue
            except (Exception, Fenced) as raised:
                error = raised
            if not is_claim_lost(error):
                self._store_error = summarize_error(error, self._settings)
            if isinstance(error, Exception) and needs_restart(error):  # [RUN-WORK-RESTART]
                self._outage.note_failure("renew", error)
                return None
            if isinstance(error, DurableError) or is_claim_lost(error):
                refusals = _MAX_REFUSALS
            else:
                failures += 1
                with suppress(asyncio.CancelledError):  # it was meant for the pass
                    # If a heartbeat succeeds, the store is available and refuses only this
                    # decision.
                    if await self.renew():
                        refusals += 1
                    await sleep(self._outage.delay(failures))
            if refusals >= _MAX_REFUSALS:
                self.decision = decide_after_refusal(
                    self.decision,
                    error,
                    self._retries,
                    active=self._pass,
                    records=self._records,
                    features=self._features,
                )
                refusals = 0
                if self.decision is not None:
                    at_end = pick_at_end(self.view, self.decision.ending)
                    finalizer.features = at_end + self._features
        return None

    def _report(self, accepted: Decision | None) -> None:
        if (passed_over := self.view.passed_over) is not None:
            report_decision(self._settings, self._turn.delivery, passed_over, self._failures)
        if accepted is None:
            log.warning(
                "%s: the pass could not be acknowledged%s; the workflow is redelivered when its "
                "lease expires",
                self.workflow,
                f" ({self._store_error})" if self._store_error else "",
            )
        elif isinstance(accepted, Finish):
            log_discarded(self.workflow, self._discarded)
            if accepted.ending == "cancelled" and self._pass is not None:
                # Log these only now, when it is certain that no further run will read them.
                self._pass.log_cancelled_signals()
        else:
            self._failures.records = self._records
            report_decision(self._settings, self._turn.delivery, accepted, self._failures)
        if self._active is not None and self._settings.observer is not None:
            ending = "lost" if accepted is None else accepted.ending
            ended = PassEnded(self.workflow, self.holder.token, ending)
            notify(self._settings.observer, ended)


def _after_failed_load(workflow: str, error: Exception) -> HandBack:
    reason = reason_of(error)
    log.warning("%s: its records cannot be read, it will be retried: %s", workflow, reason)
    return HandBack("the store is unavailable", SOON)
