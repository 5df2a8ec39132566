"""A request: the workflow that calls an entity's function with one message and the state.

[RUN-ENTITY-COMMIT] A request that returns changes the state and the timers, makes its calls of
    `then` and gives its reply, or does none of these. That holds after any crash, and after any
    cancellation, retry, deletion or purge of the request.
[RUN-ENTITY-REFUSE] `GiveUp` refuses a message: the state stays as it was, and `ask` raises
    `Refused`. The log has the reason, as a warning unless a `run.ask` gets the refusal. For a
    timer, `GiveUp` fails the request, because nobody would hear of the refusal.
[RUN-ENTITY-FAILURE] Steps retry forever by default. Any other failure holds up the key until the
    request is retried or skipped, and senders are not refused meanwhile.
[RUN-ENTITY-CANCEL] A plain `cancel` skips a request only if it has failed before any step. With
    `give_up` of an open call or of "durable:request", it is cancelled as a workflow is. A line
    ignores `cancel`. With `steps=False`, a request that is given up is not called again.
[RUN-ENTITY-HANG] A request with `steps=False` that may have blocked a worker runs in a thread, with
    its validators and `timers=`: after the loss of its own worker or its line's, and for a timer
    that was skipped. After a twentieth of the lease, the log names the request and the command that
    skips it. That command ends the request while the thread still runs.
[RUN-ENTITY-CONTEXT] A request has the context of its own sender, and passes it to its calls of
    `then`. A timer has the context of the request that first listed it.
"""

import asyncio
from functools import partial
from typing import Never, cast

from durable_core import Cancelled, keys
from durable_flow.entities._current import CurrentRequest, requests
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._records.forms import (
    BEFORE_WORK,
    WHOLE_REQUEST,
    Ending,
    has_failed_before_work,
)
from durable_flow.entities._records.roles import CALLED, ENDING, can_give_up
from durable_flow.entities._request.handling import Handled, Handling
from durable_flow.entities._request.handover import Handover
from durable_flow.entities._request.moved_steps import MovedSteps
from durable_flow.entities._request.thread import RequestThread
from durable_flow.jobs._running.deadlocks import running_requests
from durable_flow.runtime import Run
from durable_flow.runtime._interface.passes import trusted_hooks
from durable_flow.runtime._interface.records import IGNORED_CANCEL, given_up
from durable_flow.runtime.events import log
lazy from durable_flow.runtime._interface.histories import Inspection


class Request(Handling):
    """One pass of a request that runs as a workflow."""

    def __init__(self, run: Run[Never], declaration: Declaration) -> None:
        self._run = run
        self._notes = trusted_hooks(run).notes
        self._turn = trusted_hooks(run).turns
        given = self._turn.handover
        # `replay` has no worker, and so gives no handover.
        self._handover = given if isinstance(given, Handover) else Handover()
        super().__init__(self._notes, declaration, may_log_messages=self._handover.may_log_messages)

    async def run(self) -> object:
        """Returns the outcome, and leaves the report for the worker to send."""
        # Do not cache this pass: only a new one finds out that an ignored `cancel` now applies.
        self._turn.never_cache()
        records = self._records
        has_steps = self._declaration.caller is not None
        if not has_steps:
            if ENDING in records:
                # Only `replay` gets here. It does not call a function with `steps=False`, which
                # need not give the same reply twice.
                return cast("Ending", records[ENDING])["outcome"]
            self._skip_if_given_up()
        if has_failed_before_work(records):
            self._skip_if_cancelled()
            await self._note_before_work(has_failed=False)  # this pass may begin a step
        moved_steps = MovedSteps(
            self._notes, self._turn.earlier, lapses=self._handover.lapses, has_steps=has_steps
        )
        if ENDING not in records:
            await moved_steps.note_form()
        try:
            if self._may_hang():
                handled = await self._handle_in_thread()
            else:
                handled = await self.handle()
        except Exception, asyncio.CancelledError:
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise  # the worker stops the pass
            if not self._has_begun_work():
                self._skip_if_cancelled()
                await self._note_before_work(has_failed=True)
            else:
                await self._prepare_giving_up()
            raise
        self._handover.report = handled.report
        self._handover.check = (
            partial(moved_steps.check, handled.targets) if handled.targets else None
        )
        return handled.outcome

    def _may_hang(self) -> bool:
        """Returns whether a request with `steps=False` may have blocked a worker before.

        Clauses: [RUN-ENTITY-HANG]
        """
        if self._declaration.caller is not None:
            return False
        has_lost_worker = self._handover.lapses > 0 or bool(Inspection(self._records).noted_losses)
        was_skipped = self._timer is not None and "skipped" in self._timer
        return has_lost_worker or was_skipped or "follows_loss" in self._given

    async def _handle_in_thread(self) -> Handled:
        thread = RequestThread(
            self._notes,
            self._declaration,
            self._skip_if_given_up,
            may_log_messages=self._may_log_messages,
        )
        return await thread.handle()

    def _skip_if_given_up(self) -> None:
        """Raises `Cancelled` if an operator has skipped this request.

        A function with `steps=False` needs this, since it makes no call that could raise it.
        """
        records = self._records
        if keys.CANCEL in records:
            raise Cancelled(self._run.workflow, WHOLE_REQUEST, str(records[keys.CANCEL]))
        if WHOLE_REQUEST in given_up(records):  # an operator has skipped it during this pass
            self._skip_if_cancelled()

    async def _prepare_giving_up(self) -> None:
        """Records the calls that left no record, so that `cancel --give-up` accepts their names."""
        records = self._records
        for name in [name for name in self._turn.calls if name not in records]:
            if not can_give_up(records, name):
                await records.note(CALLED + name, None)
        if IGNORED_CANCEL in records:
            log.warning(
                "%s: is not skipped, because its state would not show what a step has done. To "
                "accept that, cancel it with --give-up %s",
                records.workflow,
                WHOLE_REQUEST,
            )

    def _skip_if_cancelled(self) -> None:
        if IGNORED_CANCEL in self._records:
            raise Cancelled(self._run.workflow, WHOLE_REQUEST, str(self._records[IGNORED_CANCEL]))

    async def _note_before_work(self, *, has_failed: bool) -> None:
        notes = sum(key.startswith(BEFORE_WORK) for key in self._records)
        await self._records.note(f"{BEFORE_WORK}{notes + 1}", has_failed)

    def _has_begun_work(self) -> bool:
        """Returns whether the records or the calls of this pass show a step or a child.

        The calls count too, because a step without a retry policy may leave no record if it raises.
        """
        return super()._has_begun_work() or any(map(self._is_work, self._turn.calls))

    def _is_work(self, call: str) -> bool:
        """Returns whether a call is neither a sleep nor a read of the clock."""
        return keys.CLOCK + call not in self._notes and keys.SLEEP + call not in self._notes

    async def _call_function(self, current: CurrentRequest, args: list[object]) -> object:
        if (caller := self._declaration.caller) is None:
            return await super()._call_function(current, args)
        requests[self._run] = current
        running_requests.add(self._run.workflow)
        try:
            return await caller.run_pass(self._run, self._as_reply, args)
        finally:
            del requests[self._run]
            running_requests.discard(self._run.workflow)
