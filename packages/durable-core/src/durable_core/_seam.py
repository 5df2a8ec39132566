"""What `Run`, the worker and `resume` need of an engine. They work with either of two.

| Protocol | Is for |
| --- | --- |
| `RunCalls` | `Run`: the calls of one replay |
| `TurnPass` | the worker: one pass, while it runs and once it has ended |
| `Engine`, `NewPass` | the worker and `resume`: how to run a pass of the new engine |
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NamedTuple, Never, Protocol, TypeVar

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
    from datetime import datetime, timedelta
    from types import CodeType

    from durable_core._children.fan_out import ChildCalls
    from durable_core._functions.unawaited import NotAwaited
    from durable_core._patterns import Patterns
    from durable_core._records.early_answers import EarlyAnswers
    from durable_core._records.kept import Policy
    from durable_core._records.records import Records
    from durable_core._records.telling import Telling
    from durable_core._step_options import EachOptions, Options, Returns
    from durable_core._steps.calling import CallingStep
    from durable_core._steps.overruns import RunningAttempt
    from durable_core.contract import Durable, Entry, Finished, Pass, T, Wait
    from durable_core.errors import Fenced
    from durable_core.hooks._policies import StepPolicies
    from durable_core.hooks._scopes import Scopes
    from durable_core.hooks._turn import FlowHooks
    from durable_core.hooks.gate import Guard
    from durable_core.parsing import Parser

R = TypeVar("R")  # `Run`, which is built on this module

NOTHING = object()
"""Stands for an argument or a record that is missing. `None` is a value like any other."""

new_engine: Engine | None = None
"""Runs all passes in place of `durable_core._engine`. Only a fixture of the tests sets it."""


# For `Run`. Each method implements the one of that name there.


class StepCalls(Protocol):
    """The steps of a replay."""

    def idempotency_key(self, key: str) -> str: ...

    def named(self, key: str) -> CallingStep: ...

    async def step(
        self,
        key: str,
        function: Callable[..., object],
        args: tuple[object, ...],
        returns: Returns,
        options: Options,
    ) -> object: ...

    async def each(
        self,
        step: Callable[..., Awaitable[object]],
        key: str,
        function: Callable[[T], object],
        items: Iterable[T],
        return_failures: bool,
        options: EachOptions,
    ) -> Sequence[object]: ...

    async def transact(
        self, key: str, effect: Never, returns: Parser[T], within: timedelta | None
    ) -> T: ...


class WaitCalls(Protocol):
    """The waits of a replay."""

    async def sleep(self, key: str, duration: timedelta | datetime) -> None: ...

    async def now(self, key: str) -> datetime: ...

    async def input(self, returns: Parser[T]) -> T: ...

    async def awaiting(
        self, key: str, returns: Parser[T], timeout: timedelta | None, default: object
    ) -> T: ...

    async def read_inbox(
        self,
        key: str,
        returns: Parser[T],
        after: str | None,
        limit: int | None,
        timeout: timedelta | None,
        *,
        wait: bool,
    ) -> tuple[Entry[T], ...]: ...


class PatchCalls(Protocol):
    """The patches of a replay."""

    async def is_patched(self, name: str) -> bool: ...


class Rejecting(Protocol):
    """Is `Run.rejections`."""

    def __contains__(self, key: str) -> bool: ...

    def add(self, key: str, attempt: int) -> None: ...


class RunCalls(Protocol):
    """One replay of a workflow function, as its `Run` sees it."""

    @property
    def records(self) -> Records: ...

    @property
    def not_awaited(self) -> NotAwaited: ...

    @property
    def steps(self) -> StepCalls: ...

    @property
    def waits(self) -> WaitCalls: ...

    @property
    def children(self) -> ChildCalls: ...

    @property
    def patterns(self) -> Patterns: ...

    @property
    def patches(self) -> PatchCalls: ...

    @property
    def telling(self) -> Telling: ...

    @property
    def rejections(self) -> Rejecting: ...

    @property
    def hooks(self) -> FlowHooks | None:
        """`None` for an `ActivePass`, whose hooks stand above it."""
        ...

    @property
    def scopes(self) -> Scopes | None:
        """`None` for an `ActivePass`."""
        ...

    @property
    def called(self) -> Collection[str]:
        """The names of the calls that the workflow has made, in that order."""
        ...

    @property
    def unasked(self) -> tuple[str, ...]: ...

    @property
    def mark(self) -> object:
        """The value of `scope` in the workflow function and its tasks."""
        ...


# For the worker and `resume`


class WatchedStep(ABC):
    """A `CallingStep` whose threads a worker watches."""

    @property
    @abstractmethod
    def attempt(self) -> RunningAttempt | None:
        """The current attempt."""


class EndedPass(Protocol):
    """A pass whose workflow has returned."""

    @property
    def records(self) -> Records: ...

    async def record_empty_reads(self) -> None:
        """Records what the pass has put off, so that a repeat of it would end in the same way."""


class TurnPass(EndedPass, Protocol):
    """A pass in a worker's turn. `WorkerPass` describes each member."""

    # While it runs

    @property
    def policies(self) -> StepPolicies: ...

    @property
    def running_steps(self) -> tuple[str, ...]: ...

    @property
    def attempts(self) -> Mapping[str, RunningAttempt]: ...

    @property
    def open_questions(self) -> tuple[Wait, ...] | None: ...

    def drain(self) -> None: ...

    def lose(self, lost: Fenced) -> None: ...

    # Once it has ended

    @property
    def reached(self) -> Collection[str]: ...

    @property
    def unasked(self) -> tuple[str, ...]: ...

    @property
    def looks(self) -> Mapping[str, datetime]: ...

    @property
    def is_cancellation_delivered(self) -> bool: ...

    @property
    def failure(self) -> PassFailure: ...

    # Its inbox

    @property
    def early(self) -> EarlyAnswers: ...

    @property
    def called(self) -> Collection[str]: ...

    @property
    def seen(self) -> str | None: ...

    @property
    def has_unrecorded_reads(self) -> bool: ...

    async def record_read_answers(self) -> None: ...


class PassFailure(Protocol):
    """What a worker learns of a pass that has raised. `WorkerPass` describes each member."""

    @property
    def has_final_failure(self) -> bool: ...

    @property
    def advice(self) -> str: ...

    @property
    def caution(self) -> str: ...

    @property
    def rejected_results(self) -> int: ...

    @property
    def just_failed(self) -> Collection[str]: ...

    async def reset_attempts(self, error: BaseException | None = None) -> None: ...

    async def record_failure(self, error: BaseException | None, *, is_permanent: bool) -> None: ...


class AtGates(NamedTuple):
    """How a pass has left its holds and limits.

    Attributes:
        reached: The names of the calls to which the function has come.
        waits_in: Returns whether a step waits in a wait list.
    """

    guard: Guard | None
    reached: Collection[str]
    waits_in: Callable[[str], bool]


class StepBackoff(NamedTuple):
    """A step without a policy that waits for the worker's next attempt.

    Attributes:
        failures: How many of its attempts have failed in a row.
        kind: The class of the last exception. `message` and `trace` are of that one too.
        error: What has left the workflow function for it in this pass, if anything has.
    """

    step: str
    failures: int
    kind: str
    message: str
    trace: str
    error: BaseException | None


class KeptPass(Protocol):
    """A pass that the worker's cache may keep after its turn. [RUN-CACHE]"""

    @property
    def records(self) -> Records: ...

    @property
    def is_kept(self) -> bool:
        """Whether it is to be cached. Then another turn or `evict` has to follow."""
        ...

    @property
    def kept_size(self) -> int:
        """An estimate of the bytes that it holds."""
        ...

    def forget_turn(self) -> None:
        """Lets go of the turn, which the cache would otherwise keep alive."""

    async def news(
        self, holder: Pass, given: Mapping[str, object] | None
    ) -> Mapping[str, object] | None:
        """Returns the new records with which it can go on, or else `None`."""
        ...

    async def evict(self) -> None:
        """Disposes of the workflow's tasks."""


class NewPass(TurnPass, KeptPass, Protocol):
    """A pass of the new engine."""

    @property
    def backoff(self) -> StepBackoff | None:
        """Such a step, once the pass has suspended."""
        ...

    @property
    def at_gates(self) -> AtGates: ...

    async def execute(
        self, function: Callable[[R], Awaitable[object]], new_run: Callable[[RunCalls], R]
    ) -> Finished[object] | tuple[Wait, ...]:
        """Runs the pass, and returns the workflow's result or its waits. Raises its error."""
        ...

    async def unreached(self) -> tuple[str, ...]:
        """Returns the calls that an earlier pass has recorded, and that this one has not made."""
        ...

    async def go_on(
        self, news: Mapping[str, object], retries: WorkersRetries
    ) -> Finished[object] | tuple[Wait, ...]:
        """Is `execute` for another turn of a kept pass, whose claim is the new one already."""
        ...


class Engine(Protocol):
    """The new engine.

    Attributes:
        loop_class: That of the event loop of a workflow's tasks.
        task_creator: The code of its `create_task`.
        callback_runner: The code that runs each of its callbacks.
    """

    loop_class: type
    task_creator: CodeType
    callback_runner: CodeType

    def refusal_of(self, records: Mapping[str, object]) -> Exception | None:
        """Returns why the engine cannot read a history, which then has to stay untouched."""
        ...

    def new_pass(
        self,
        records: Records,
        durable: Durable | None,
        retries: WorkersRetries | None = None,
        cache: Policy | None = None,
    ) -> NewPass:
        """Returns a pass. Without `retries` no worker runs it."""
        ...


class WorkersRetries(NamedTuple):
    """How a worker retries the workflow of a pass.

    Attributes:
        again_in: Returns the delay after so many failures in a row, or `None` to give up.
        is_redelivered: The last turn has ended with its process, so that nobody has asked for this.
    """

    again_in: Callable[[int, BaseException], timedelta | None]
    is_redelivered: bool
