"""`Steps`: the attempts of a pass's steps, and what each step waits for between them."""

import asyncio
from collections import Counter
from collections.abc import Iterable
from functools import partial

from durable_core import history, keys
from durable_core._functions.step_contexts import bound_at
from durable_core._kernel.calls import Batch, Call, Step, Transaction
from durable_core._kernel.driver.attempt import Attempt
from durable_core._kernel.driver.gates import Gates
from durable_core._kernel.driver.transaction import transact
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.loop.branch import Branch
from durable_core._operations.carrying import attempting
from durable_core._seam import WatchedStep
from durable_core._steps.checkpoints import StepCheckpoints
from durable_core.contract import Recorded, Wait
from durable_core.errors import StepFailed, TooLarge
from durable_core.history._interruptions import Cause
from durable_core.hooks._policies import ORDINARY, FlowPolicy, StepPolicies


class Steps:
    """Runs the steps of one pass, whichever of its replays has called them.

    Attributes:
        attempts: Those that are in flight, by the keys of their steps.
        cancellable: The keys of those among them that a cancellation stops.
    """

    def __init__(self, writer: Writer, gates: Gates) -> None:
        self.attempts: dict[str, Attempt] = {}
        self.cancellable: set[str] = set()
        self.policies = StepPolicies()
        self.loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self.records = writer.records
        self._writer = writer
        self._activities = writer.activities
        self.gates = gates
        self._transactions: dict[str, asyncio.Task[None]] = {}
        self._snoozes: dict[str, Wait | None] = {}  # as the policies have answered
        self._released: set[str] = set()  # whose wait is over
        self._busy: Counter[Batch] = Counter()

    @property
    def running(self) -> tuple[str, ...]:
        """The keys of the steps that have begun, and whose ends are not recorded yet."""
        functions = [key for key, attempt in self.attempts.items() if attempt.has_begun]
        return (*functions, *self._transactions)

    def named(self, key: str) -> "RunningStep":
        """Returns a step, for the code inside it."""
        return RunningStep(self, key)

    # Between attempts

    def begin_turn(self) -> None:
        """Asks the policies again, since a wakeup need not leave a record."""
        self._snoozes.clear()

    async def ask_policies(self, idle: Iterable[Call]) -> None:
        """Learns which steps snooze before their next attempt."""
        for call in idle if self.policies else ():
            work = call.work
            is_new = call.key not in self._snoozes
            if is_new and isinstance(work, Step) and work.policy is not ORDINARY:
                asking = work.policy.snooze_wait(self.records)
                context = call.context.copy()  # a job finds the holds around its step there
                self._snoozes[call.key] = await asyncio.create_task(asking, context=context)

    def wait_of(self, call: Call) -> Wait | None:
        """Returns the snooze or the backoff that precedes the next attempt of a step, if any."""
        if call.key in self._released:
            return None
        wait = self._snoozes.get(call.key) or self._backoff_of(call)
        if wait is not None:
            self._writer.waiting.add(call.key)
        return None if call.is_interrupted else wait

    def _backoff_of(self, call: Call) -> Wait | None:
        records = self.records
        due = history.next_attempt_due(records, call.key) if records.has_failures else None
        if (backoff := self._writer.journal.backoff_of(call)) is not None:
            due = backoff.due if due is None else max(due, backoff.due)
        return None if due is None else Wait("time", call.key, due)

    def release(self, call: Call) -> None:
        """Notes that the wait of a step is over."""
        self._released.add(call.key)

    def is_doubtful(self, call: Call) -> bool:
        """Returns whether an `at_most_once` step has begun, so that nothing may say it has not."""
        return keys.START + call.key in self.records

    # Attempts

    def has_room(self, call: Call) -> bool:
        """Returns whether the `at_once` of a step's batch lets it begin."""
        batch = call.batch
        return batch is None or self._busy[batch] < batch.at_once

    def begin(self, call: Call, owner: Branch) -> None:
        """Begins an attempt of a step or a transaction."""
        self._released.discard(call.key)
        self._snoozes.pop(call.key, None)
        work = call.work
        if isinstance(work, Transaction):
            self._activities.start(call, owner, partial(self._transact, call, work))
            return
        assert isinstance(work, Step)
        if work.policy.label:
            self.records.stream.labels[call.key] = work.policy.label
        attempt = self.attempts[call.key] = Attempt(self._writer, call, work)
        if work.options.get("cancellable"):
            self.cancellable.add(call.key)
        if (batch := call.batch) is not None:
            self._busy[batch] += 1
        self._activities.start(call, owner, partial(self._attempt, call, attempt))

    async def _attempt(self, call: Call, attempt: Attempt) -> None:
        records = self.records
        name = records.stream.name_of(call.key)
        try:
            await attempt.run(RunningStep(self, call.key), self.gates)
        finally:
            self.attempts.pop(call.key).close()
            self.cancellable.discard(call.key)
            if attempt.has_begun and call.key not in records:
                records.stream.leave_name(call.key, name)
            if (batch := call.batch) is not None:
                self._busy[batch] -= 1

    async def _transact(self, call: Call, work: Transaction) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._activities.raise_error()
        self._transactions[call.key] = task
        try:
            await transact(self._writer, call, work)
        finally:
            del self._transactions[call.key]

    def stop_all(self, cause: Cause, *, may_spare: bool) -> None:
        """Stops all that runs, because the pass ends."""
        for attempt in self.attempts.values():
            attempt.stop(cause, may_spare=may_spare)
        for task in self._transactions.values():
            if not task.cancelling():
                task.cancel()


class RunningStep(WatchedStep):
    """Implements `CallingStep`. It is made anew for each use."""

    def __init__(self, steps: Steps, key: str) -> None:
        self.key: str = key
        self.loop: asyncio.AbstractEventLoop = steps.loop
        self.policy: FlowPolicy = steps.policies.get(key, ORDINARY)
        self.notes = self._records = steps.records
        self.stream = steps.records.stream
        self._steps = steps

    @property
    def attempt(self) -> Attempt | None:
        return self._steps.attempts.get(self.key)

    @property
    def is_to_stop(self) -> bool:
        return self._is_superseded or (self.attempt is not None and self.attempt.is_to_stop)

    @property
    def _is_superseded(self) -> bool:
        """Whether the caller is a thread or a task that an earlier attempt has left behind."""
        own = attempting.get()
        is_running = self.attempt is not None and self.attempt.is_running
        return is_running and own is not None and own.has_ended

    @property
    def checkpoints(self) -> StepCheckpoints | None:
        return None if self.attempt is None else self.attempt.checkpoints

    def open_checkpoints(self) -> StepCheckpoints | None:
        if self._is_superseded:  # it must not move the checkpoint of the retry
            return None
        if self.attempt is not None and self.checkpoints is None:
            self.attempt.checkpoints = StepCheckpoints(self._records, self.key)
        return self.checkpoints

    def keep_bound(self, error: BaseException) -> None:
        if (on_raised := self._records.hooks.on_raised) is not None:
            on_raised(error, bound_at(error))

    def would_be_excused(self, error: BaseException) -> bool:
        return self.attempt is not None and self.attempt.would_be_excused(error)

    def note_commit(self, sent: float, recorded: Recorded) -> None:
        self._records.wrote(sent, self.key, recorded)

    async def record_too_large(self, refused: TooLarge) -> StepFailed:
        return await self._records.record_too_large(self.key, refused)
