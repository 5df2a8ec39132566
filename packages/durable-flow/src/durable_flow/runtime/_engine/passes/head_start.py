"""`HeadStart`: runs a new job without a pass, for as long as it needs none.

    @job
    async def notify(user: int) -> None: ...

Such a job has nothing to replay, to order or to wait for, and a pass would double its cost. The
job's own workflow function runs, and so does the usual `StepAttempt`. All else is left to a pass,
which replays the workflow function and adopts the attempt in flight.

[RUN-HEAD-START] A new job gets a pass only if its function raises, or if it may be cancelled. That
    pass does not call the function again for the same attempt. With or without a pass, the job has
    the same step contexts, records, events and log lines. A shutdown or a lost claim ends it in the
    same way.
[RUN-JOB-ONE-COMMIT] On a store with `Finisher`, a job that needs no pass records its result and its
    outcome in one commit, if the result is plain JSON. It takes two if it has a parent, an
    `on_failure` or a checkpoint, or if the store declines. A result that somebody has supplied
    meanwhile still wins.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from datetime import timedelta
from functools import partial
from typing import Protocol, Self
from weakref import ref

from durable_core import keys
from durable_core.contract import Durable, Failed, Finished, Recorded, Wait
from durable_core.engines.steps import NotAwaited, Planned, check_result_type
from durable_core.errors import Fenced
from durable_core.parsing import Parser, parsed
from durable_flow.runtime import history
from durable_flow.runtime._engine.lane.host import LoopHost
from durable_flow.runtime._engine.listening.watch import Watch, interval_for
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.steps.early import EarlyAttempt
from durable_flow.runtime._engine.steps.tables import StepTables
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._engine.suspension.state import PassState
from durable_flow.runtime._functions.scope import running, scope
from durable_flow.runtime._functions.streams import current
from durable_flow.runtime._step_options import Options, Returns, check_options, parser_of_step
from durable_flow.runtime.hooks._policies import ORDINARY
from durable_flow.runtime.hooks.attempt import StepPolicy


class Finish(Protocol):
    """Records a job's result and outcome in one commit: `Finisher.finish_with`, partly bound."""

    def __call__(
        self, key: str, value: object, outcome: object, /, *, took: timedelta
    ) -> Awaitable[bool]: ...


class _NeedsPass(BaseException):
    """Aborts a job's workflow function, so that a full pass can replay it.

    That is safe, because the function has no handler or cleanup that the replay would repeat.
    """


class HeadStart(StepTables):
    """A light substitute for `ActivePass` and its parts, with only what a new job uses.

    `execute` runs the job, and `close` has to follow: after the pass, if one is needed.

    Attributes:
        finish: If set, the job's result may go to the store with its outcome.
        is_finished: Whether the store has the outcome. If so, later errors of the turn are ignored.
    """

    finish: Finish | None = None
    is_finished = False
    order = None
    rejections = None
    is_listening = True
    is_cancellable = True
    is_waiting = False
    must_poll = False

    def __init__(self, records: Records, durable: Durable, watch: Watch) -> None:
        super().__init__(records)
        records.claim.store = durable
        self.records: Records = records
        self.state: PassState = PassState(records.workflow)
        self.mark: object = object()
        self.not_awaited: NotAwaited = {}
        self.main_task: asyncio.Task[Finished[object] | None] | None = None
        self._watch = watch
        self._run: object = None  # keeps the `Run` alive, since the step refers to it only weakly
        self._attempt: EarlyAttempt | None = None
        # Wrap the loop as a pass would, so that the worker sees `run_in_executor` calls of the job.
        self._host = LoopHost.enter(self._loop)

    # Methods that the worker calls

    async def execute[R](
        self, function: Callable[[R], Awaitable[object]], run: R
    ) -> Finished[object] | None:
        """Returns the job's result, or `None` if a pass has to follow. Raises: `Fenced`."""
        self._run = run
        self._watch.add(self, interval_for(self.records.claim.alive))
        # Use a separate task, or a later pass would inherit the context variables that the job
        # sets.
        self.main_task = asyncio.Task(self._call(function, run), loop=self._loop, eager_start=True)
        try:
            return await self.main_task
        finally:
            self.main_task = None
            self._watch.remove(self)
            self._raise_if_lost()

    async def close(self) -> None:
        """Ends an attempt that no pass has adopted, and waits for its record. Raises: `Fenced`."""
        self.state.mark_cancelled()
        try:
            if self._attempt is not None and not self._attempt.is_adopted:
                await self._attempt.end()
                await self._forget_attempt()
                self._raise_if_lost()
        finally:
            self._host.leave()
            self._run = self._attempt = self.finish = None
            self.attempts.clear()

    def lose(self, lost: Fenced) -> None:
        """Ends the head start with this error, because another pass may have the workflow."""
        self.state.mark_lost(lost)
        if self.main_task is not None:
            self.main_task.cancel()

    def _raise_if_lost(self) -> None:
        if self.state.lost is not None:
            raise Fenced(*self.state.lost.args)

    @property
    def has_attempt(self) -> bool:
        """Whether an attempt is in flight that no pass has adopted."""
        return self._attempt is not None and not self._attempt.is_adopted

    @property
    def running_steps(self) -> tuple[str, ...]:
        """The key of the step, if its function is running."""
        return tuple(self.attempts) if self._attempt and self._attempt.has_begun else ()

    @property
    def open_questions(self) -> tuple[Wait, ...] | None:
        """Like `WorkerPass.open_questions`. A job never waits for a value."""
        return None if self.state.is_over else ()

    async def _call[R](
        self, function: Callable[[R], Awaitable[object]], run: R
    ) -> Finished[object] | None:
        records = self.records
        scope.set(self.mark)
        current.set(records.stream)
        running.set(ref(run))
        try:
            stored = records.as_stored(keys.OUTCOME, await function(run))
        # Leave errors to a full pass, which replays the function and knows how to handle them.
        except _NeedsPass, Exception:
            return None
        if isinstance(history.read_outcome(stored), Failed):
            return None
        if self._attempt is not None and not await self._write_held(self._attempt, stored):
            return None
        has_loose_ends = bool(records.stream.entries or records.last_entry)
        return None if has_loose_ends and not self.is_finished else Finished(stored)

    async def _write_held(self, attempt: EarlyAttempt, outcome: object) -> bool:
        """Writes the result that the attempt has held back, and returns whether it was stored.

        If possible, the job's outcome goes into the same commit. The write loses to a result that
        somebody else has supplied.
        """
        stream = self.records.stream
        has_earlier_writes = bool(self._checkpoints or stream.entries) or stream.publishing.locked()
        await attempt.write(None if has_earlier_writes else partial(self._finish_with, outcome))
        return attempt.has_result and (await self._take_result(attempt)).first

    async def _finish_with(self, outcome: object, key: str, value: object, took: timedelta) -> bool:
        assert self.finish is not None
        self.is_finished = await self.finish(key, value, outcome, took=took)
        return self.is_finished

    # The parts of `ActivePass` that `Run` calls

    @property
    def steps(self) -> Self:
        """Returns this object, which plays each part of a pass. An attribute would be a cycle."""
        return self

    calls = waits = replay = names = steps

    def set_policy(self, key: str, policy: StepPolicy, /) -> None:
        """Implements `Attempts.set_policy`."""
        self.policies.add(key, policy)

    def never_keep(self) -> None:
        """Does nothing, because only a pass can be cached."""

    async def input[T](self, returns: Parser[T]) -> T:
        """Implements `Run.input`."""
        self._reserve(keys.INPUT, is_replayed=True)
        return parsed(self._workflow, keys.INPUT, returns, self.records[keys.INPUT])

    async def step[*Ts](
        self,
        key: str,
        function: Callable[[*Ts], object],
        args: tuple[*Ts],
        returns: Returns,
        options: Options,
    ) -> object:
        """Implements `Run.step`, for the first attempt."""
        records = self.records
        self._reserve(key, is_replayed=False)
        parse = parser_of_step(self._workflow, key, function, returns)
        check_options(key, options)
        check_result_type(records.checkpointer, self._workflow, key, parse)
        records.check_length(key)
        task = asyncio.current_task(self._loop)
        assert task is not None
        scope.set(key)
        bound, write_lock = self._bind(key, function, args, options, parse)
        call = Call(key, task, self.mark)
        policy = self.policies.get(key, ORDINARY)
        attempt = EarlyAttempt(self, call, records, bound, options, parse, policy)
        self._attempt = self.attempts[key] = attempt
        await attempt.start_early(write_lock, may_hold=self.finish is not None)
        if attempt.held is None and not attempt.has_result:
            raise _NeedsPass
        recorded = attempt.held or await self._take_result(attempt)
        scope.set(self.mark)
        fresh = recorded.first and type(recorded) is not Planned
        return parsed(self._workflow, key, parse, recorded.value, fresh)

    def _reserve(self, key: str, *, is_replayed: bool) -> None:
        """Notes a call, so that a pass that follows does not report it as `StepReplayed`."""
        del self.not_awaited[key]
        if (events := self.records.events) is not None:
            if is_replayed:
                events.emit_replayed(key)
            events.omit_replay(key)

    async def _take_result(self, attempt: EarlyAttempt) -> Recorded:
        recorded = await attempt.run(None)
        await self._forget_attempt()
        return recorded

    async def _forget_attempt(self) -> None:
        self._attempt = None
        self.attempts.clear()
        while self._checkpoints:
            await self._checkpoints.popitem()[1].close()

    # The method that `StepAttempt` needs of its owner

    def spares(self, _call: Call, /) -> bool:
        """Returns false: a job is never `at_most_once`, so a cancellation may always stop it."""
        return False

    # Methods for `Watch`, which polls the store for cancellations

    def signs(self) -> Iterator[tuple[str, str]]:
        """Yields the workflow and key to watch for: the job's cancellation record."""
        yield self._workflow, keys.CANCEL

    def poll_soon(self) -> None:
        """Asks for a full pass, which will poll the store for the cancellation."""
        if self._attempt is not None:
            self._attempt.request_pass()
