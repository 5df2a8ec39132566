"""`OpenSaga`: an entered `Saga`, and which of the three endings its block has."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from datetime import timedelta
from typing import Never

from durable_core import Run
from durable_core._flow.functions import mark_out_of_group, take_step_of_group
from durable_core._flow.scopes import Scopes, Stopped, is_in_step
from durable_core.errors import Cancelled, GiveUp, Misconfigured, StepFailed, with_details
from durable_core.parsing import Parser
from durable_flow._saga.block import Block, Undo, entered
from durable_flow._saga.entry import Entry
from durable_flow._saga.finishing import Finishing
from durable_flow._saga.sagas import Sagas, Undone, has_any, has_only
from durable_flow._saga.undoing import REASONS, Undoing
from durable_flow._saga.undos import FinalStep


class OpenSaga:
    """Implements the methods of `Saga`, from the entry of its block on."""

    def __init__(self, run: Run[Never], sagas: Sagas, block: Block) -> None:
        self.block = block
        self._run = run
        self._sagas = sagas
        self._finishing = Finishing(run, sagas, block)

    @classmethod
    async def enter(cls, run: Run[Never], scopes: Scopes, entry: Entry) -> OpenSaga:
        """Begins a block in the running task."""
        if is_in_step():
            raise Misconfigured(
                f"workflow {run.workflow!r} enters a Saga in a step: put the block around the step"
            )
        sagas = Sagas.of(run, scopes)
        return cls(run, sagas, await sagas.enter(entry))

    @property
    def takes_undos(self) -> bool:
        """Whether the caller may declare an undo."""
        return self._sagas.is_open(self.block) and not is_in_step()

    def add_undo(self, step: str, undo: Undo) -> None:
        """Declares an undo that has passed its checks."""
        self._sagas.add_undo(self.block, step, undo)

    def finish(self, step: FinalStep) -> Coroutine[object, object, object]:
        """Implements `Saga.finish`."""
        return self._finishing.call(step)

    def finish_on(
        self, key: str, returns: Parser[object], timeout: timedelta | None
    ) -> Coroutine[object, object, object]:
        """Implements `Saga.finish_on`."""
        return self._finishing.call_on(key, returns, timeout)

    async def exit(self, error: BaseException | None) -> BaseException | None:
        """Ends the block, and returns the exception that leaves it, if any."""
        block, sagas = self.block, self._sagas
        if sagas.is_closing or not (error is None or has_only(error, Exception, *REASONS)):
            return error
        block.scope.leave()
        entered.set(tuple(block.outer))
        error = await self._finishing.end(error)
        if sagas.is_closing:
            return error
        if block.is_past_pivot:
            return self._complete(error)
        bug = self._bug_behind(error)
        if error is not None and bug is None and block.decision is None and not block.undos:
            sagas.decisions.note_failure(block)

        around = [outer.decision for outer in block.outer if outer.decision]
        if block.decision is None and around:
            if any(undo in block.undos for decision in around for undo in decision.adopted):
                sagas.offer_undos(block)
            sagas.leave(block)  # it had ended before the outer block was undone
            return error
        if block.decision is None and sagas.has_completed(block.undos):
            return self._complete(error)
        if error is None and block.decision is None and not block.interrupted:
            return self._complete(None)
        if bug is not None and not any(one.is_doomed for one in (block, *block.outer)):
            sagas.abandon(block, bug, self._undo)
            sagas.offer_undos(block)
            return error
        return await self._undo(error)

    def _bug_behind(self, error: BaseException | None) -> BaseException | None:
        """Returns the bug that ends the block: its own, or one for which a group cancels it."""
        if isinstance(error, asyncio.CancelledError) and not self.block.is_doomed:
            error = self._sagas.scopes.group_error or error
        is_bug = error is not None and has_only(error, Exception) and not has_any(error, *REASONS)
        return error if is_bug else None

    def _complete(self, error: BaseException | None) -> BaseException | None:
        self.block.scope.is_stopping = False
        self._sagas.leave(self.block)
        self._sagas.note_completed(self.block)
        if error is None and self._sagas.is_ending:  # the function waits for the end of this task
            return Stopped(self._run.workflow, "Saga")
        return error

    async def _undo(self, error: BaseException | None) -> BaseException:
        block, sagas = self.block, self._sagas
        undoing = Undoing(self._run, sagas, block)
        try:
            decision = await undoing.run(error)
        except Exception as bug:
            sagas.abandon(block, bug, self._undo)
            raise
        sagas.leave(block)

        if task_cancelled := undoing.first(asyncio.CancelledError):
            sagas.interruptions[task_cancelled] = decision
        if cancelled := undoing.first(Cancelled):
            sagas.scopes.note_told()
            return cancelled
        if task_cancelled:
            return task_cancelled
        if sagas.is_ending or any(outer.scope.is_stopping for outer in block.outer):
            return undoing.first(Stopped) or Stopped(self._run.workflow, "Saga")
        undone = Undone(decision.message)
        undone.kind, undone.key = decision.kind, decision.key
        failure = undoing.first(StepFailed, GiveUp)
        if failure is not None and (step := take_step_of_group(failure)) is not None:
            mark_out_of_group(undone, step)  # [RUN-STEP-GROUP-LOG]
        return with_details(undone, failure)
