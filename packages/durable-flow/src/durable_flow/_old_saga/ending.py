"""`OldSaga`: an entered `Saga`, on the engine of `durable_core._engine`."""

import asyncio
from collections.abc import Coroutine
from datetime import timedelta
from typing import Never, NoReturn

from durable_core import Run
from durable_core._flow.sagas import Site, Stopped, site_of_caller
from durable_core.errors import Cancelled, GiveUp, Misconfigured, StepFailed, with_details
from durable_flow._old_saga.block import Block, entered, stopped_at
from durable_flow._old_saga.finishing import Finishing
from durable_flow._old_saga.sagas import Sagas
from durable_flow._old_saga.undoing import REASONS, Undoing
from durable_flow._saga.block import Undo
from durable_flow._saga.sagas import Undone, has_any, has_only
from durable_flow._saga.undos import BACKOFF, FinalStep

__all__ = ["OldSaga", "Site", "site_of_caller"]


class OldSaga:
    """Has the members of `OpenSaga`."""

    def __init__(self, run: Run[Never], site: Site) -> None:
        self._run = run
        self._undos: dict[str, Undo] = {}
        self._sagas = Sagas.of(run)
        if self._sagas.active.is_in_step():
            raise Misconfigured(
                f"workflow {run.workflow!r} enters a Saga in a step: put the block around the step"
            )
        self.block = self._sagas.enter(site)
        self._finishing = Finishing(run, self._sagas, self.block)

    @property
    def takes_undos(self) -> bool:
        return self._sagas.is_open(self.block) and not self.block.active.is_in_step()

    def add_undo(self, step: str, undo: Undo) -> None:
        self._sagas.note_undo(self.block, step)
        self._undos[step] = undo

    def finish(self, step: FinalStep) -> Coroutine[object, object, object]:
        return self._finishing.call(step)

    def finish_on(self, key: str, _returns: object, _timeout: timedelta | None) -> NoReturn:
        raise Misconfigured(
            f"workflow {self._run.workflow!r} calls saga.finish_on({key!r}), which this release "
            "cannot run: wait with run.awaiting, and then call saga.finish"
        )

    async def exit(self, error: BaseException | None) -> BaseException | None:
        """Returns the exception with which the block ends, if any."""
        block, sagas = self.block, self._sagas
        if error is None or has_only(error, Exception, *REASONS):
            error = await self._finishing.end(error)
        bug = await _bug_behind(error, block)
        if block.active.is_over:
            # The block has swallowed a suspension, or a `TaskGroup` adds its failure to one.
            if has_any(error, StepFailed, GiveUp):
                block.active.raise_if_over()
            return error
        if error is not None and not has_only(error, Exception, *REASONS):
            return error
        entered.set(tuple(block.outer))
        if block.is_past_pivot:
            return self._complete(block, error)
        if error is not None and bug is None and block.decision is None and not self._undos:
            sagas.decisions.note_failure(block)

        around = [outer.decision for outer in block.outer if outer.decision]
        if block.decision is None and around:
            if any(undo in self._undos for decision in around for undo in decision.adopted):
                sagas.offer_undos(block, self._undos)
            sagas.leave(block)  # it had ended before the outer block was undone
            return error
        if block.decision is None and sagas.has_completed(self._undos):
            return self._complete(block, error)
        if error is None and block.decision is None and not block.interrupted:
            return self._complete(block, None)
        is_doomed = any(one.is_doomed for one in (block, *block.outer))
        if bug is not None and not is_doomed:
            sagas.abandon(block, bug, self._undo_block)
            sagas.offer_undos(block, self._undos)
            return error
        return await self._undo_block(error)

    def _complete(self, block: Block, error: BaseException | None) -> BaseException | None:
        block.is_stopping = False
        self._sagas.leave(block)
        self._sagas.note_completed(list(self._undos))
        if error is None and self._sagas.is_ending:  # the function waits for the end of this task
            return stopped_at(self._run.workflow, "Saga")
        return error

    async def _undo_block(self, error: BaseException | None) -> BaseException:
        block, sagas = self.block, self._sagas
        undoing = Undoing(self._run, sagas, block, self._undos, BACKOFF)
        try:
            decision = await undoing.run(error)
        except Exception as bug:
            sagas.abandon(block, bug, self._undo_block)
            raise
        sagas.leave(block)

        if task_cancelled := undoing.first(asyncio.CancelledError):
            sagas.interruptions[task_cancelled] = decision
        if interruption := undoing.first(Cancelled) or task_cancelled:
            return interruption
        if sagas.is_ending or any(outer.is_stopping for outer in block.outer):
            return undoing.first(Stopped) or stopped_at(self._run.workflow, "Saga")
        undone = Undone(decision.message)
        undone.kind, undone.key = decision.kind, decision.key
        failure = undoing.first(StepFailed, GiveUp)
        if failure is not None:
            block.active.note_replaced(failure, undone)
        return with_details(undone, failure)


async def _bug_behind(error: BaseException | None, block: Block) -> BaseException | None:
    """Returns the bug that ends a block: its own, or one for which a `TaskGroup` cancels it."""
    if isinstance(error, asyncio.CancelledError) and not (block.active.is_over or block.is_doomed):
        beside = await block.active.errors_of_groups_around()
        if beside:
            error = beside[0] if len(beside) == 1 else BaseExceptionGroup("beside a saga", beside)
    is_bug = error is not None and has_only(error, Exception) and not has_any(error, *REASONS)
    return error if is_bug else None
