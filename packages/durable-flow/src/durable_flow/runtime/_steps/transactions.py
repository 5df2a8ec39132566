"""Runs one attempt of a transactional step, and commits its record with its writes."""

import asyncio
import traceback
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import cast

from durable_core.backend.drivers import is_of_orm, package_of
from durable_core.contract import (
    CommitExplainer,
    Guest,
    GuestPublisher,
    Host,
    Pass,
    Recorded,
    SingleWriter,
    offers,
)
from durable_core.engines.failures import log
from durable_core.engines.stores import DjangoConnection
from durable_core.errors import Fenced, TooLarge
from durable_core.frozen import AsyncTransparent
from durable_core.simulation import Simulator
from durable_flow.runtime._functions.step_entries import StepEntries
from durable_flow.runtime._functions.step_transaction import StepTransaction, attempted
from durable_flow.runtime._functions.threads import USES_THREAD, ReturnedLate
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime._operations.footings import footing_of
from durable_flow.runtime._steps.calling import CallingStep
from durable_flow.runtime._steps.results import record_step_result
from durable_flow.runtime._steps.transactional import TransactionalCall, is_test_double
from durable_flow.runtime.hooks.note import Notes


@dataclass(frozen=True, slots=True)
class Committed:
    """The result of a step function whose record is in the store already."""

    recorded: Recorded


class WriteLock:
    """Makes a step wait for a database that has one write lock.

    [RUN-STEP-TRANSACTIONAL-TURN] In such a database the transactional steps of a store run one at a
        time. A waiting step has not begun: the step holds no thread, and its `timeout` does not
        count.
    """

    def __init__(self, store: SingleWriter) -> None:
        self._store = store
        self._loop = asyncio.get_running_loop()
        self._taken = AsyncExitStack()
        self._ending: asyncio.Task[None] | None = None

    async def run(self, work: Callable[[], Awaitable[Recorded]]) -> Recorded:
        """Takes the lock, and awaits `work` under the lock."""
        async with AsyncExitStack() as self._taken:
            await self._taken.enter_async_context(AsyncTransparent(self._store.step_turn()))
            return await work()

    def end_after_commit(self, connection: object) -> None:
        """Releases the lock before Django's `on_commit` hooks, which do not need it.

            transaction.on_commit(send_mail)  # in a transactional step on SQLite

        Otherwise all other transactional steps would wait until the mail is sent.
        Test: `test_a_hook_does_not_keep_the_next_step_waiting`.
        """
        taken = self._taken

        def end() -> None:
            self._ending = self._loop.create_task(taken.pop_all().aclose())

        def end_from_thread() -> None:
            with suppress(RuntimeError):  # the event loop is closed
                self._loop.call_soon_threadsafe(end)

        if is_of_orm(connection) and package_of(connection) == "django":
            cast("DjangoConnection", connection).on_commit(end_from_thread)


def as_transaction(
    call: TransactionalCall, step: CallingStep, parse: object
) -> tuple[Callable[[], Awaitable[object]], WriteLock | None]:
    """Returns a function that runs one attempt, and the store's write lock if it has one.

    Raises: `Misconfigured` if the store cannot commit with the step.
    """
    durable = step.notes.claim.store
    call.check_store(durable, step.notes.workflow, step.key)
    write_lock = WriteLock(durable) if offers(durable, SingleWriter) else None

    async def attempt() -> object:
        return await _Attempt(step, parse, write_lock).run(call)

    setattr(attempt, USES_THREAD, call.function.blocks)
    return attempt, write_lock


class _Attempt:
    """One transaction of a step, and the step's `Recorder`."""

    def __init__(self, step: CallingStep, parse: object, write_lock: WriteLock | None) -> None:
        durable = step.notes.claim.store
        self._write_lock = write_lock
        self._host = durable if offers(durable, Host) else None
        self.is_test_double = is_test_double(durable)
        self._step = step
        self._notes = step.notes
        self._key = step.key
        self._parse = parse
        self._guest: Guest | None = None
        # Set only if the store can publish stream entries in the application's transaction.
        self._entries: StepEntries | None = None
        self._recorded: Recorded | None = None
        self._has_worked = False
        self._result: object = None
        self._transaction = StepTransaction(self._notes.workflow, step.key, write_lock is not None)

    async def run(self, call: TransactionalCall) -> object:
        """Returns `Committed`, or on a test double the result that is yet to be recorded."""
        notes, stream = self._notes, self._step.stream
        attempted.set(self._transaction)  # needs no reset, since the step has its own task
        if self._host is not None:
            self._guest = await notes.claim.insist(self._key, self._host.guest)
        # Typed as `object`, because mypy considers a `Guest` with further methods impossible.
        guest: object = self._guest
        if offers(guest, GuestPublisher):
            self._entries = StepEntries(stream, self._key, blocks=call.function.blocks)
            if self._write_lock is not None:
                # While the step has the only write lock, the store could not publish its entries
                # anyway.
                self._entries.withhold()
        try:
            result = await self._commit(call)
        finally:
            if self._entries is not None:
                self._entries.end(has_committed=self._key in notes)
        has_entries = stream.entries or stream.publishing.locked()
        if has_entries and isinstance(result, Committed):
            await notes.claim.insist(self._key, stream.flush)
        return result

    async def _commit(self, call: TransactionalCall) -> object:
        notes = self._notes
        sent = notes.claim.monotonic()
        try:
            await call.function.attempt(self, call.args, call.kwargs)
        except ReturnedLate:
            pass  # the step was cancelled, but its thread went on and has committed
        except BaseException as error:
            if isinstance(error, TooLarge) and self._has_worked:
                raise await self._step.record_too_large(error) from error
            may_have_committed = self._has_worked and not isinstance(error, Fenced)
            if not may_have_committed or not await self._has_landed():
                self._explain_commit(error)
                raise
            log.warning(
                "%s: step %r has committed and keeps its result, but then raised %s at\n%s",
                notes.workflow,
                self._key,
                type(error).__name__,
                # Only the stack is logged, because the error's text may hold users' data.
                "".join(traceback.format_tb(error.__traceback__)),
            )
            return Committed(Recorded(notes[self._key], False))
        if self._recorded is None or self.is_test_double:
            return self._result
        if (footing := footing_of(notes.checkpointer, notes.claim.holder)) is not None:
            # The application has committed, which the store cannot see. So add the record to those
            # that the pass's later writes expect the store to have.
            footing.committed(self._key)
        self._step.note_commit(sent, self._recorded)
        return Committed(self._recorded)

    async def record(self, connection: object, work: Callable[[], Awaitable[object]], /) -> None:
        """Implements `Recorder.record`."""
        if self._write_lock is not None:
            self._write_lock.end_after_commit(connection)
        self._transaction.connection = connection
        try:
            if self._guest is None:
                await self._work(work)
                if (simulator := Simulator.current) is not None:
                    simulator.before_commit(connection, self._result)
                return
            # A copy, because `_work_under` changes its fencing token.
            holder = replace(self._notes.claim.holder)
            stored_result = partial(self._work_under, holder, work)
            self._recorded = await self._guest.apply(connection, holder, self._key, stored_result)
            if self._entries is not None:
                publisher = cast("GuestPublisher", self._guest)  # `run` has checked this
                await self._entries.publish_in(publisher, connection, holder)
        finally:
            self._transaction.connection = None

    async def _work_under(self, holder: Pass, work: Callable[[], Awaitable[object]]) -> object:
        """Calls the step function, and then gives `holder` the current fencing token of the pass.

            await run.step("import", import_rows)  # is transactional, and outlasts its claim

        The worker has claimed the workflow again meanwhile. The store would refuse the old token,
        and the step would roll back and run again. [RUN-WORK-OVERRUN]
        Test: `test_it_commits_though_its_worker_has_got_the_workflow_again`.
        """
        value = await self._work(work)
        if self._entries is not None:
            await self._entries.gather()
        object.__setattr__(holder, "token", self._notes.claim.holder.token)
        return value

    async def _work(self, work: Callable[[], Awaitable[object]]) -> object:
        """Calls the function, and returns its result as any step would record it."""
        self._result = await work()
        self._has_worked = True
        dry_run = _DryRun(self._notes)
        result = None if self._step.policy.is_undo else self._result
        await record_step_result(dry_run, self._key, result, self._parse, timedelta(0))
        return dry_run.value

    def _explain_commit(self, error: BaseException) -> None:
        """Raises a clearer error for a failed commit, if the store has one."""
        guest: object = self._guest  # typed as `object` so that mypy accepts the check below
        if self._recorded is None or not offers(guest, CommitExplainer):
            return
        workflow = self._notes.workflow
        if (clearer := guest.explain_commit(error, workflow, self._key)) is not None:
            raise clearer from error

    async def _has_landed(self) -> bool:
        """Returns whether the commit succeeded: the reply may be lost, or a hook may have raised.

            transaction.on_commit(send_mail)  # in a transactional step; the hook raises

        The step's writes are committed, so the step must not count as failed.
        Test: `test_an_exception_after_the_commit_keeps_the_result`.

        A cancellation does not interrupt this check, because a failure recorded in error would
        outrank the result.
        """
        if self._host is None or self.is_test_double:
            return False
        looking = asyncio.create_task(self._look(self._host))
        with suppress(asyncio.CancelledError):
            await until_done(looking, lambda: None)
        looking.result()  # raises if that task itself was cancelled
        return self._key in self._notes

    async def _look(self, host: Host) -> None:
        claim = self._notes.claim
        await claim.insist(self._key, partial(host.wait_for_guests, claim.holder.workflow))
        await self._notes.refresh()


class _DryRun:
    """Stands in for the records in `record_step_result`, and keeps what would be written."""

    def __init__(self, notes: Notes) -> None:
        self.claim = notes.claim
        self.checkpointer = notes.checkpointer
        self._as_stored = notes.as_stored
        self.value: object = None

    async def record(self, key: str, value: object, took: timedelta | None = None) -> Recorded:
        """Keeps a value, and raises if the store could not hold it. Nothing is written."""
        self.value = value
        return Recorded(self._as_stored(key, value), True)
