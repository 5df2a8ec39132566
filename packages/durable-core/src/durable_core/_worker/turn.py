"""One turn of a worker: the body runs, and its answer is sent until the store has taken it."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Generic, TypeAlias, cast

from durable_core._backoff import SOON
from durable_core._engine.children import as_record, cancel_children, last_began, parent_of
from durable_core._engine.claim import Claim
from durable_core._engine.early_answers import log_discarded
from durable_core._engine.passes import ActivePass
from durable_core._engine.records import Records
from durable_core._failure_report import (
    MOST_REASON,
    log_failure,
    log_hidden,
    log_unasked,
    reason_of,
    trace_of,
)
from durable_core._store_calls import revive_failed, send_to_engine
from durable_core._worker.decisions import Answer, Fail, Finish, HandBack, Pause, is_final, send
from durable_core._worker.drain import StepGate
from durable_core._worker.sealing import kind_of, note_codec, observable, seal_retry
from durable_core.contract import E, Failed, Finished, Turn, Wait
from durable_core.errors import Cancelled, DurableError, Fenced, GiveUp, Unread
from durable_core.events import (
    ClaimLost,
    GaveUp,
    PassBegan,
    PassEnded,
    PutBack,
    Retried,
    log,
    notify,
)
from durable_core.keys import BEGAN, CANCEL, CANCELLED, ENDED, PARENT
from durable_core.run import Again, Run

if TYPE_CHECKING:
    from durable_core._worker.loop import Loop

Body: TypeAlias = Callable[[Run[E]], Awaitable[object]]

_REFUSALS = 3  # how often a reachable store may refuse an answer before the worker stops sending it
# waits shown to operators; waits for a value are always shown, because somebody can answer them
_MOST_WAITING = 20
# for a worker with another version of the body to take a cancelled workflow that fails here
_CANCEL_ATTEMPTS = 5
_LAST_ANSWER = 5.0  # seconds for an answer, once the worker is to end at once


class ActiveTurn(Generic[E]):
    """A turn that the worker holds, from `begin` until it is answered.

    `run` lets the body run, makes an `Answer` of what came of it, and sends that. Meanwhile the
    heartbeat renews the turn, or finds that it is lost, and the worker may stop it. `due` is when
    the heartbeat looks at it next; `unconfirmed` says that a renewal was sent, and none confirmed
    since.
    """

    def __init__(self, loop: Loop[E], turn: Turn, sent: float) -> None:
        worker, now = loop.worker, loop.worker.monotonic()
        self._loop, self._worker, self.turn = loop, worker, turn
        self.claim = Claim(turn.holder, worker.budget, worker.lease, worker.monotonic, sent, now)
        self.due, self.unconfirmed = now + worker.lease.total_seconds() / 3, False
        self.task: asyncio.Task[object] | None = None
        self.answering: Answer | None = None  # what the store is to take, once the pass is over
        self._gives_up = False
        self._pass: ActivePass[E] | None = None
        self._records: Records[E] | None = None
        self._discarded: list[str] = []  # the unread answers that `Again` removes
        # whether the budget was spent then, and which steps were at work
        self._loss: tuple[bool, tuple[str, ...]] | None = None
        # of steps that failed in this pass, and have another attempt
        self._traces: dict[str, str] = {}
        self._parent: str | None = None  # the workflow that is yet to be told how this one ends
        self._has_told = False
        # what the store knows that the body waits for beside its steps [DUR-KEEP-SAID]
        self._asked: tuple[Wait, ...] = ()

    async def run(self, body: Body[E]) -> None:
        """Lets the body run, and answers. Cancelling this hands the workflow back."""
        try:
            answer = await self._passed(body)
        except asyncio.CancelledError:
            answer = HandBack("the worker ends")
        except Fenced as lost:
            answer = self._after_loss(lost)
        except Cancelled as cancelled:
            answer = Finish({CANCELLED: cancelled.reason}, None, "cancelled")
        except KeyboardInterrupt as interrupted:
            # it is meant for whoever runs the loop, and says nothing of this workflow
            answer = HandBack("the worker was interrupted")
            asyncio.get_running_loop().call_soon(self._loop.fail, interrupted)
        except BaseException as error:
            answer = self._failed(reason_of(error), error)
        self._loop.suspects.ended(self.turn.holder)
        await self.answer(answer)
        await self._revive_if_cancelled()
        # Breaks reference cycles, which would keep all records until the garbage collector runs.
        self._pass = self._records = self.claim.gate = None

    def stop(self, *, spare: bool = False) -> None:
        """Ends the pass, so that the workflow is handed back.

        With `spare` an `at_most_once` step under way may end first.
        """
        if self.answering is not None:  # the worker was told to end, so the answer gets little time
            asyncio.get_running_loop().call_later(_LAST_ANSWER, self.lose)
        elif self.task is not None:
            if spare and self._pass is not None:
                self._pass.calls.drain()
            self.task.cancel()

    def _has_running_steps(self) -> bool:
        return self._pass is not None and bool(self._pass.calls.effects)

    def _stop_at_boundary(self) -> None:
        # a second cancellation would cut off spared steps
        if self.answering is None and not self._loop.is_ending:
            self.stop(spare=True)

    # The claim

    def questions(self) -> tuple[Wait, ...] | None:
        """Returns the values that the body waits for; `None` if the store knows them, or a renewal
        is unconfirmed.
        """
        asks = (
            () if self._pass is None or self.answering is not None else self._pass.calls.questions
        )
        return None if asks == self._asked or self.unconfirmed else asks

    async def renew(self) -> bool:
        """Gives a sign of life, and returns whether the store answered."""
        sent, self.unconfirmed, questions = self._worker.monotonic(), True, self.questions()
        try:
            if self.answering is None:
                await self.claim.top_up(self._worker.durable.checkpointer)
            if questions is None:
                renewed = await self._worker.durable.renew(self.turn)
            else:
                waiting = self._worker.sealer.seal_waits(questions)
                renewed, self._asked = (
                    await self._worker.durable.renew(self.turn, waiting=waiting),
                    questions,
                )
        except Fenced:
            renewed = None
        except Exception as error:
            self.due = min(
                self.due, self._worker.monotonic() + self._loop.outage.lost("renew", error)
            )
            return False
        self._loop.outage.answered("renew")
        if renewed is not None:
            self.turn, self.unconfirmed, self.due = (
                renewed,
                False,
                sent + self._worker.lease.total_seconds() / 3,
            )
            self.claim.confirm(sent)
        elif self.answering is None:
            # an answer in flight notices the loss itself, or has just released the claim
            self.lose()
        return True

    def lose(self) -> None:
        """The claim is lost: ends the pass, or the attempts to answer."""
        if self.answering is not None:
            self._gives_up = True
            if self.task is not None:
                self.task.cancel()
        elif self._pass is not None and self._loss is None:
            # before the pass its first write finds out
            self._loss = self.claim.spent, self._pass.calls.effects
            self._pass.calls.lose(Fenced(self.turn.holder.workflow, self.turn.holder.token))

    def _after_loss(self, lost: Fenced) -> Answer:
        """Returns the answer to a pass that lost its claim. [RUN-STEP-BUDGET] [DUR-HAND-BACK]"""
        holder = self.turn.holder
        is_spent, steps = self._loss or (self.claim.spent, () if lost.key is None else (lost.key,))
        at_work = f"with {', '.join(map(repr, steps)) or 'no step'} at work"
        log.warning("%s: this worker lost the workflow, %s", holder.workflow, at_work)
        notify(self._worker.observer, ClaimLost(holder.workflow, holder.token))
        if is_spent:
            return self._failed(
                f"the pass ran out of its budget of {self._worker.budget} {at_work}"
            )
        # the store is there, and does not take what the pass writes
        if lost.reason is not None and not self.unconfirmed:
            return self._failed(str(lost))
        return HandBack("the claim was lost", SOON, "lost")

    # The pass

    async def _passed(self, body: Body[E]) -> Answer:
        """Lets the body run, unless it must not run now, and returns the answer."""
        durable, worker, holder = self._worker.durable, self._worker, self.turn.holder
        try:
            records = self.turn.records
            if records is None:
                records = await durable.checkpointer.load(holder.workflow)
            await note_codec(worker.sealer, durable.checkpointer, holder, records)
            refusal = await self._refusal(records)
        except DurableError:
            raise
        except Exception as error:  # no body ran, so none is to blame
            log.warning(
                "%s: its records cannot be read, it is tried again: %s",
                holder.workflow,
                reason_of(error),
            )
            return HandBack("the store does not answer", SOON)
        if self._loop.is_ending:  # on Python 3.11 a cancellation may get lost in there
            raise asyncio.CancelledError
        self._records = Records(durable.checkpointer, self.claim, records, worker.observer)
        if refusal is not None:
            return refusal
        self._pass = ActivePass(self._records, durable, cast("type[Run[E]]", Run))
        self._pass.records.on_failure = self._step_failed
        self.claim.gate = StepGate(
            self._loop.grace, self._has_running_steps, self._stop_at_boundary
        )
        delivery = self.turn.delivery
        self._pass.waits_for_other_code = delivery.attempt < _CANCEL_ATTEMPTS
        notify(
            worker.observer,
            PassBegan(holder.workflow, holder.token, delivery.attempt, delivery.lapses),
        )
        outcome = await self._pass.outcome(body)
        if isinstance(outcome, Finished):
            return await self._finish(self._pass, outcome.value)
        log_hidden(holder.workflow, self._pass.hidden)
        due = min((wait.due for wait in outcome if wait.due is not None), default=None)
        key, reason = self._pass.retrying or ("", None)
        reason = seal_retry(worker.sealer, reason, self._pass.records, key)
        ending = "waiting" if due is None else "sleeping"
        waits = sorted(outcome, key=lambda wait: wait.kind != "value")
        most = max(_MOST_WAITING, sum(wait.kind == "value" for wait in waits))
        return Pause(due, tuple(waits[:most]), ending, reason, self._traces.get(key, ""))

    async def _finish(self, ended: ActivePass[E], value: object) -> Finish:
        """Returns the answer to a body that has returned, and logs what it has not read.

        Clauses: [RUN-SIGNAL] [RUN-EARLY]
        """
        workflow, run, records = self.turn.holder.workflow, ended.run, ended.records
        if not isinstance(value, Again):
            log_unasked(workflow, run.unasked)
            run.early.log_unread_signals()
            return Finish(value, run.early.skip_signals(run.seen))
        await records.refresh()  # an answer may have come during the last step
        self._discarded = await run.early.discarded(run.called)
        log_unasked(workflow, tuple(key for key in run.unasked if key not in self._discarded))
        return Finish(cast("object", value), await run.early.carry_over(run.seen), "began again")

    async def _refusal(self, records: Mapping[str, object]) -> Answer | None:
        """Returns the answer when the body must not run now."""
        if PARENT in records:
            self._parent, holder = parent_of(records), self.turn.holder
            match last_began(records):
                case {"told": object()} if CANCEL in records and CANCELLED not in records:
                    # it runs in order to end
                    await self._worker.durable.checkpointer.record(
                        holder, f"{BEGAN}{holder.token}", None
                    )
                case {"told": str(told)} if self.turn.delivery.lapses:
                    # its worker died before the store had the failure as well
                    return Fail(told, None, error=GiveUp(told))
                case {"told": object()}:
                    # it was revived: what it told before does not count any more
                    if isinstance(await self._worker.durable.result(str(self._parent)), Finished):
                        return Fail(
                            f"{self._parent}, which started it, has ended without it: start "
                            "another one",
                            None,
                        )
                    await self._worker.durable.checkpointer.record(
                        holder, f"{BEGAN}{holder.token}", None
                    )
                case _:
                    pass
        return await self._loop.suspects.refusal(self.turn, records)

    @property
    def _logs_messages(self) -> bool:
        return self._worker.log_messages and not self._worker.sealer.hides_values

    def _step_failed(
        self, key: str, what: str, error: Exception, again_in: timedelta | None
    ) -> None:
        """Logs a failed attempt of a step that has `retry`, and keeps its traceback for
        operators.
        """
        self._traces[key] = trace_of(error)
        log_failure(
            self.turn.delivery,
            reason_of(error),
            error,
            again_in,
            messages=self._logs_messages,
            step=what,
        )

    def _failed(self, reason: str, error: BaseException | None = None) -> Fail:
        """Returns the answer to a pass that failed. [RUN-WORK-RETRY]

        It counts the failures in a row: not passes that nobody answered, and nothing before the
        last progress.
        """
        delivery, worker = self.turn.delivery, self._worker
        has_progress = self._pass is not None and self._pass.records.is_new
        failures = 1 if has_progress else max(1, delivery.attempt - delivery.lapses)
        if self._pass is not None:
            failures = max(failures, self._pass.run.rejections.failures)
        is_last = error is not None and is_final(error, tuple(worker.give_up_on))
        again_in = None if is_last else worker.retry.again_in(failures, error)
        return Fail(reason, again_in, failures + 1, error, "" if error is None else trace_of(error))

    # The answer

    async def answer(self, answer: Answer) -> None:
        """Sends the answer until the store has taken one, and tells the log and the observer.

        Once the claim has lapsed it gives up, so that the worker has room for others: the workflow
        comes back.
        """
        self.answering = answer
        if isinstance(answer, HandBack) and isinstance(sys.exception(), SystemExit):
            # `sys.exit()` in a task has ended the event loop, which now cancels all others. An
            # effect may have done it: so this has to count as a lapse, or the workflow would end
            # one worker after the other. [RUN-WORK-SUSPECT]
            self._gives_up = True
        if self._loop.is_ending:
            self.stop()
        tries = refusals = 0
        error: BaseException | None = None
        while self.answering is not None and not self._gives_up:
            try:
                async with asyncio.timeout(self._worker.lease.total_seconds()):
                    self.answering = await self._announced(self.answering)
                    await send(self._worker.durable, self.turn, self.answering)
                return self._tell(self.answering)
            except asyncio.CancelledError:
                # it is meant for the pass. To send again is safe, and a turn without an answer
                # would lapse
                continue
            except (Exception, Fenced) as refused:
                error = refused
                if isinstance(refused, DurableError) or _is_lost(refused):
                    refusals = _REFUSALS
                else:
                    tries += 1
                    with suppress(asyncio.CancelledError):  # as above
                        # which tells whether the store is away, or only does not take this
                        refusals += await self.renew()
                        await asyncio.sleep(self._loop.outage.delay(tries))
            if refusals >= _REFUSALS:
                self.answering, refusals = self._instead(self.answering, error), 0
        self._gives_up = True
        self._tell(None)

    def _instead(self, answer: Answer, refused: BaseException) -> Answer | None:
        """Returns what to answer when the store is there and refuses an answer."""
        if _is_lost(refused) and isinstance(answer, Fail) and self._has_told:
            # it lapses, and so the next pass knows that nobody revived it, and fails in the same
            # way
            return None
        if _is_lost(refused) and not isinstance(answer, HandBack):
            return HandBack("the claim was lost", SOON, "lost")
        if isinstance(refused, Unread) and isinstance(answer, Finish):
            # the next pass looks again, and reads it [RUN-RECEIVE-NONE]
            if self._pass is None or self._pass.run.empty_looks:
                return HandBack("a message came that the body has not read")
            log.warning(
                "%s: ended, and its body has not read all its messages", self.turn.holder.workflow
            )
            return replace(answer, seen=None)
        if isinstance(answer, Finish):
            return self._failed(
                f"the outcome was refused: {reason_of(refused)}"[:MOST_REASON], refused
            )
        return None

    async def _announced(self, answer: Answer) -> Answer:
        """Records what must be saved before the workflow ends, and tells the workflow that started
        it.

        Clauses: [RUN-CHILD]

        After that the end is final: a late message does not make the body run again.
        """
        durable, holder = self._worker.durable, self.turn.holder
        records = self._records
        if isinstance(answer, Fail) and records is not None:
            answer = await self._unless_cancelled(answer, records)
        begins_again = isinstance(answer, Finish) and isinstance(answer.value, Again)
        if self._pass is not None and not begins_again and not isinstance(answer, HandBack):
            await self._pass.run.early.record_positions(
                self._pass.run.called, has_failed=isinstance(answer, Fail)
            )
        if isinstance(answer, Finish) and records is not None and not begins_again:
            if self._parent is None and not records.children():
                return answer
            if answer.seen is not None and self._pass is not None:
                await records.refresh()
                if records.entries(answer.seen or None):
                    raise Unread(holder.workflow)
                # should this worker die now, the next pass reads no more than this one
                await self._pass.run.record_looks()
            answer = replace(answer, seen=None)
            await cancel_children(durable, records, "the workflow that started it has ended")
            if self._parent is not None:
                await self._tell_parent(self._parent, Finished(answer.value))
        if isinstance(answer, Fail) and self._pass is not None:
            await self._pass.run.rejections.record()
        if isinstance(answer, Fail) and answer.again_in is None:
            if self._pass is not None:
                await self._pass.run.allow_attempts()
            if self._parent is not None:
                await durable.checkpointer.record(
                    holder, f"{BEGAN}{holder.token}, ended", {"told": answer.reason}
                )
                await self._tell_parent(self._parent, Failed(answer.reason))
        return answer

    async def _unless_cancelled(self, failure: Fail, records: Records[E]) -> Answer:
        """Returns what to answer for a failed pass: a cancellation does not depend on a working
        body.

        Clauses: [RUN-CANCEL-FAILED]
        """
        is_last = failure.again_in is None
        if CANCEL not in records.loaded:
            if is_last:
                await records.refresh()
            return (
                HandBack("it was cancelled while it failed")
                if is_last and CANCEL in records
                else failure
            )
        is_told = CANCELLED in records if self._pass is None else self._pass.calls.is_told
        if is_told:  # the cleanup has failed, and somebody has to see that
            return failure
        reason = str(records[CANCEL])
        await cancel_children(self._worker.durable, records, reason)
        may_recover = failure.error is None or (
            self._pass is not None and self._pass.may_be_outdated
        )
        if may_recover and not is_last:
            return failure
        why = (
            failure.reason
            if self._logs_messages or failure.error is None
            else kind_of(failure.error)
        )
        log.warning(
            "%s: ends as cancelled without cleanup, because it fails before it is told: %s",
            self.turn.holder.workflow,
            why,
        )
        return Finish({CANCELLED: reason}, None, "cancelled")

    async def _revive_if_cancelled(self) -> None:
        """Revives a workflow that was cancelled just before the store had its failure: `cancel`
        found nothing to revive.
        """
        durable, workflow = self._worker.durable, self.turn.holder.workflow
        has_failed = (
            isinstance(self.answering, Fail)
            and self.answering.again_in is None
            and not self._gives_up
        )
        if not has_failed or self._records is None or CANCEL in self._records.loaded:
            return
        try:
            if CANCEL in await durable.checkpointer.load(workflow, skip=len(self._records.loaded)):
                await revive_failed(durable, workflow)
        except Exception as error:
            log.warning(
                "%s: if it was cancelled while it failed, cancel it again: %s",
                workflow,
                type(error).__name__,
            )

    async def _tell_parent(self, parent: str, ended: Finished[object] | Failed) -> None:
        """Tells the parent once, unless another pass has taken the workflow: that pass may end
        differently.
        """
        if await self._worker.durable.renew(self.turn) is None:
            raise Fenced(self.turn.holder.workflow, self.turn.holder.token)
        await send_to_engine(
            self._worker.durable, parent, ENDED + self.turn.holder.workflow, as_record(ended)
        )
        self._parent, self._has_told = None, True

    def _tell(self, taken: Answer | None) -> None:
        """Tells the log and the observer how the turn ended."""
        holder, attempt, observer = (
            self.turn.holder,
            self.turn.delivery.attempt,
            self._worker.observer,
        )
        match taken:
            case None:
                log.warning(
                    "%s: the store took no answer; the workflow comes back once its lease is over",
                    holder.workflow,
                )
            case Fail(reason, again_in, _, error):
                log_failure(
                    self.turn.delivery, reason, error, again_in, messages=self._logs_messages
                )
                reason = observable(self._worker.sealer, reason, error)
                given_up = GaveUp(holder.workflow, reason, attempt)
                notify(
                    observer,
                    given_up
                    if again_in is None
                    else Retried(holder.workflow, reason, attempt, again_in),
                )
            case HandBack(reason, again_in):
                log.info(
                    "%s: handed back, to run again in %.1f s: %s",
                    holder.workflow,
                    again_in.total_seconds(),
                    reason,
                )
                notify(observer, PutBack(holder.workflow, reason, again_in))
            case Finish():
                log_discarded(holder.workflow, self._discarded)
            case _:
                pass
        if self._pass is not None:
            notify(
                observer,
                PassEnded(holder.workflow, holder.token, "lost" if taken is None else taken.ending),
            )


def _is_lost(error: BaseException) -> bool:
    """Says whether another pass may have the workflow.

    A `Fenced` with a reason means that the store failed. [RUN-STORE]
    """
    return isinstance(error, Fenced) and error.reason is None
