"""Hooks that `durable-flow` and `durable-console` need beyond core's public names.

Both pin core's minor version, so a name here may change with each minor version. Nobody else may
import this module: a store, the conformance kit and `durable-ai` work with every later core below
1.0.
"""

from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

# The package comes before its modules, or two threads that import them can deadlock.
from durable_core import client as client
from durable_core._operations.carrying import (
    Attempting,
    attempting,
    context_for,
    current_capture,
    starts_carry,
)
from durable_core._operations.held_children import kept_for
from durable_core._operations.holds import noted_lists, open_holds
from durable_core._values.classes import SCALARS
from durable_core._values.constructors import runs_own_code
from durable_core._values.notes import with_metadata
from durable_core._values.verification import verified
from durable_core.backend._wrappers import prefers
from durable_core.client._result import end_of_call, unparsed
from durable_core.history._calls import (
    FOR_ENGINE,
    JOINED,
    WAITING_PREFIX,
    calls_in,
    has_waiting_key,
    last_cancelled,
    waiting_calls,
)
from durable_core.history._cancellation import GIVE_UP, HoldUp, open_hold_up
from durable_core.history._context import CONTEXT, context_of, with_context
from durable_core.history._later_waits import ended_waits, signal_of
from durable_core.history._records import unnoted_losses
from durable_core.history.signals import _LateSignal as LateSignal  # pyright: ignore[reportPrivateUsage]
from durable_core.history.signals import _untaken_signals as untaken_signals  # pyright: ignore[reportPrivateUsage]

if TYPE_CHECKING:  # a client must not load the worker
    from asyncio import AbstractEventLoop
    from collections.abc import Sequence
    from contextvars import ContextVar
    from types import TracebackType

    from durable_core._engine.functions.step_contexts import Factory
    from durable_core.contract import E
    from durable_core.run import Run
    from durable_core.worker import Worker
    from durable_core.worker._left_threads import LeftThreads

__all__ = [
    "CONTEXT",
    "FOR_ENGINE",
    "GIVE_UP",
    "JOINED",
    "SCALARS",
    "WAITING_PREFIX",
    "Attempting",
    "HoldUp",
    "LateSignal",
    "attempting",
    "bare_traceback",
    "calls_in",
    "check_factory",
    "context_for",
    "context_of",
    "current_capture",
    "end_of_call",
    "ended_waits",
    "entered",
    "has_waiting_key",
    "keep_bound",
    "kept_for",
    "last_cancelled",
    "left_threads_of",
    "noted_lists",
    "open_hold_up",
    "open_holds",
    "prefers",
    "runs_own_code",
    "scope_of_turn",
    "signal_of",
    "starts_carry",
    "step_factories",
    "store_of_step",
    "unnoted_losses",
    "unparsed",
    "untaken_signals",
    "verified",
    "waiting_calls",
    "with_context",
    "with_metadata",
]


# These import the engine at their first call: the CLI starts faster without it.


def check_factory(given: object) -> "Factory":
    """Returns a function that can be a step context. Raises: `Misconfigured`."""
    from durable_core._engine.functions import step_contexts

    return step_contexts.check_factory(given)


def step_factories() -> "ContextVar[tuple[Factory, ...]]":
    """Returns the variable that has the step contexts for the steps that begin from here on."""
    from durable_core._engine.functions import step_contexts

    return step_contexts._factories  # pyright: ignore[reportPrivateUsage]


def entered(factories: "tuple[Factory, ...]") -> AbstractContextManager[None]:
    """Returns a block inside step contexts, which cannot suppress the block's exception."""
    from durable_core._engine.functions import step_contexts

    return step_contexts.entered(factories)


def keep_bound(run: "Run[E]", error: BaseException) -> None:
    """In a step that has caught an error: the worker will log it with what the step has bound."""
    from durable_core._engine.functions import step_contexts

    if (on_raised := run._records.on_raised) is not None:  # pyright: ignore[reportPrivateUsage]
        on_raised(error, step_contexts.bound_at(error))


def bare_traceback(stack: "Sequence[tuple[str, int, str, str]]") -> "TracebackType | None":
    """Returns a traceback without variables, of each line's file, number, function and module."""
    from durable_core._introspection import stacks

    return stacks.bare_traceback(stack)


def scope_of_turn(workflow: str) -> AbstractContextManager[None]:
    """Returns a block whose events for Sentry name a workflow."""
    from durable_core._engine.functions import sentry

    return sentry.scope_of_turn(workflow)


def store_of_step(call: str) -> "tuple[object, AbstractEventLoop] | None":
    """Returns the store, if any, and the event loop of the calling step; `None` outside a workflow.

    Raises: `Misconfigured` in a workflow function, with the name of the `call`.
    """
    from durable_core.run._progress import _running_step  # pyright: ignore[reportPrivateUsage]

    if (found := _running_step(call)) is None:
        return None
    active, _ = found
    return active.records.claim.store, active.steps.loop


def left_threads_of(worker: "Worker[E]") -> "LeftThreads":
    """Returns the threads that the steps of a worker's latest run have left behind."""
    return worker._left_threads  # pyright: ignore[reportPrivateUsage]
