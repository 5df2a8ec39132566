"""`StepOfPass`: gives code inside a step function access to its running step."""

from asyncio import AbstractEventLoop

from durable_core.contract import Recorded
from durable_core.errors import StepFailed, TooLarge
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.steps.attempt import StepAttempt
from durable_flow.runtime._functions.step_contexts import bound_at
from durable_flow.runtime._functions.streams import Stream
from durable_flow.runtime._steps.checkpoints import StepCheckpoints
from durable_flow.runtime.hooks._policies import FlowPolicy


class StepOfPass:
    """Implements `CallingStep`, on the tables of `Steps`. It is made anew for each use."""

    def __init__(
        self,
        key: str,
        records: Records,
        policy: FlowPolicy,
        loop: AbstractEventLoop,
        attempts: dict[str, StepAttempt],
        checkpoints: dict[str, StepCheckpoints],
    ) -> None:
        self.key: str = key
        self.notes: Records = records
        self.policy: FlowPolicy = policy
        self.loop: AbstractEventLoop = loop
        self.stream: Stream = records.stream
        self._attempts = attempts
        self._checkpoints = checkpoints

    @property
    def attempt(self) -> StepAttempt | None:
        """The current attempt, for a worker that watches its threads."""
        return self._attempts.get(self.key)

    @property
    def is_to_stop(self) -> bool:
        attempt = self.attempt
        return attempt is not None and attempt.is_to_stop

    @property
    def checkpoints(self) -> StepCheckpoints | None:
        return self._checkpoints.get(self.key)

    def open_checkpoints(self) -> StepCheckpoints | None:
        if self.key not in self._attempts:
            return None
        if self.key not in self._checkpoints:
            self._checkpoints[self.key] = StepCheckpoints(self.notes, self.key)
        return self._checkpoints[self.key]

    def keep_bound(self, error: BaseException) -> None:
        if (on_raised := self.notes.hooks.on_raised) is not None:
            on_raised(error, bound_at(error))

    def would_be_excused(self, error: BaseException) -> bool:
        attempt = self.attempt
        return attempt is not None and attempt.would_be_excused(error)

    def note_commit(self, sent: float, recorded: Recorded) -> None:
        self.notes.wrote(sent, self.key, recorded)

    async def record_too_large(self, refused: TooLarge) -> StepFailed:
        return await self.notes.record_too_large(self.key, refused)
