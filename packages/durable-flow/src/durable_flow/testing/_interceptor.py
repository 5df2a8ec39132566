"""Reports every call of a workflow to `Effects`, and lets it run the step functions."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from weakref import WeakMethod

from durable_conformance.memory import MemoryEffect
from durable_core.errors import Misconfigured
from durable_core.frozen import contextmanager
from durable_flow.runtime.execution import StepInterceptor
from durable_flow.runtime.run import Run
from durable_flow.testing._effects import Branch, Effects
from durable_flow.testing._io.hook import enter_call, enter_workflow
from durable_flow.testing._io.origins import add_runner

_branch: ContextVar[Branch | None] = ContextVar("durable_branch", default=None)
_is_in_step: ContextVar[bool] = ContextVar("durable_is_in_step", default=False)

add_runner(__name__)


class EffectsInterceptor(StepInterceptor[MemoryEffect]):
    """Lets `effects` decide what the steps of a pass do."""

    # After a crash, the run gets the whole recorded order, so that races end as they did.
    sleeps_by_clock = True
    records_caught_exceptions = False  # so that the test can report them as faults
    records_as_worker = True
    answers_for_others = True

    def __init__(self, effects: Effects, warnings: set[str]) -> None:
        self._effects = effects
        self._warnings = warnings
        self._poll: WeakMethod[Callable[[], None]] | None = None

    def act_as_worker(self, will_retry: Callable[[BaseException], bool]) -> None:
        """Lets the engine treat the exceptions of steps as it does under a worker."""
        self.records_caught_exceptions = True
        self.will_retry = will_retry

    def on_call(self, key: str) -> None:
        """Reports the call, with the branch that makes it, unless a step function does."""
        if _is_in_step.get():
            self._effects.inner.add(key)
        else:
            self._effects.ask(key, _current_branch())
        enter_call(key)

    def on_cancelled(self, keys: Sequence[str]) -> None:
        """Notes the calls as losers of a race."""
        self._effects.losers.update(keys)

    def on_asyncio_warning(self, message: str) -> None:
        """Keeps a warning for the end of the test, since a passing test shows no log."""
        self._warnings.add(message)

    def on_listen(self, poll: Callable[[], None]) -> None:
        """Keeps the pass's poll function, by a weak reference.

        It refers to the workflow's events, which the engine would otherwise take for shared.
        """
        self._poll = WeakMethod(poll)

    def poll(self) -> None:
        """Makes the pass check the store for signals now, if a branch waits."""
        if self._poll is not None and (poll := self._poll()) is not None:
            poll()

    def may_run(self, key: str) -> bool:
        """Returns whether `effects` lets the step run."""
        return self._effects.may_run(key)

    async def run_effect(self, key: str, effect: Callable[[], Awaitable[object]]) -> object:
        """Lets `effects` run a step function, or return a known result."""
        with _in_step(), _noting_end(self._effects, key):
            return await self._effects.run(key, effect)

    def wrap_transaction(self, key: str, effect: MemoryEffect) -> MemoryEffect:
        """Lets `effects` apply a transaction, or return a known result."""
        return InterceptedTransaction(self._effects, key, effect)


@dataclass(frozen=True, slots=True)
class InterceptedTransaction:
    """The effect of a `run.transact`, as the store of a crash test gets it."""

    effects: Effects
    key: str
    original: MemoryEffect

    def __call__(self, data: dict[str, object]) -> object:
        """Applies it to the memory store's dict. Raises: `Misconfigured` if it wants a cursor."""
        with _noting_end(self.effects, self.key):
            return self.effects.apply(self.key, self._apply, data)

    def _apply(self, data: dict[str, object]) -> object:
        if not inspect.iscoroutinefunction(self.original):
            try:
                return self.original(data)
            except AttributeError as error:
                if error.obj is not data:
                    raise
        raise Misconfigured(
            f"the transactional step {self.key!r} needs a database: write "
            "crash_everywhere(..., store=URL)"
        )


@contextmanager
def _in_step() -> Generator[None]:
    """Sets `_is_in_step` during a block.

    It does not reset by token, because a discarded coroutine may be closed in another context.
    """
    before = _is_in_step.get()
    _is_in_step.set(True)
    try:
        yield
    finally:
        # Restore the value, because the step that starts a child runs in the workflow's own task.
        _is_in_step.set(before)


@contextmanager
def _noting_end(effects: Effects, key: str) -> Generator[None]:
    try:
        yield
    except Exception as error:
        effects.raised.append(type(error))
        raise
    if key not in effects.inner:
        effects.returned.append(key)


def in_root_branch[T](
    body: Callable[[Run[MemoryEffect]], Awaitable[T]],
) -> Callable[[Run[MemoryEffect]], Awaitable[T]]:
    """Wraps a workflow function, so that its task is the root `Branch` of all that it starts."""

    async def called(run: Run[MemoryEffect]) -> T:
        _branch.set(Branch(asyncio.current_task(), None))
        enter_workflow()
        return await body(run)

    vars(called)["__wrapped__"] = body  # so that its return annotation can still be found
    return called


def _current_branch() -> Branch:
    task, branch = asyncio.current_task(), _branch.get()
    if branch is None or branch.task is not task:
        branch = Branch(task, branch)
        _branch.set(branch)
    return branch
