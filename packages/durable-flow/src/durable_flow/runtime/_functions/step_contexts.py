"""Runs each attempt of a step inside the application's context managers.

[RUN-STEP-CONTEXT] Inside `step_context`, each attempt of a step has a separate context manager. The
    manager is entered and left in the thread or task where the step function runs.
[RUN-STEP-INTERNAL] No step context surrounds a step of the library's own, which runs no function of
    the application. Examples are the steps of `tell`, `tag`, `reply` and `hold`.
[RUN-STEP-FLASK] A step that would inherit an application context of Flask gets a new context of the
    same application, because sessions and connections belong to a context. Likewise, once Sentry is
    set up, each attempt has a separate isolation scope.
"""

import inspect
import sys
from collections.abc import Awaitable, Callable, Collection, Generator
from contextlib import AbstractContextManager, ExitStack
from contextvars import Context, ContextVar, copy_context
from typing import cast

from durable_core.errors import Misconfigured, shortened
from durable_core.frozen import Transparent, contextmanager
from durable_core.parsing import signature_of
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._functions.sentry import sentry_scope
from durable_flow.runtime._operations.carrying import attempting

type Factory = Callable[[], AbstractContextManager[object]]

step_factories: ContextVar[tuple[Factory, ...]] = ContextVar("durable_step_contexts", default=())
innermost_factories: list[Callable[[tuple[Factory, ...]], AbstractContextManager[object]]] = []
"""Context managers that flow enters inside an attempt's step contexts, given their factories."""
start_checks: list[Callable[[Collection[object]], None]] = []
"""Checks that run when a worker starts, and refuse workflow functions that lack a step context."""
# the key of the step whose context managers are open, so that its `in_thread` calls share them
_entered_for: ContextVar[object] = ContextVar("durable_step_contexts_entered", default=None)
_INTERNAL = "__durable_internal__"  # the attribute that `internal_step` sets on a function


@contextmanager
def step_context(factory: Factory, /) -> Generator[None]:
    """Runs each step of the workers and passes that begin in the block in a context manager.

    Each attempt gets a new context manager, which sees the attempt's exception and cannot suppress
    the exception. The manager is entered in the thread of a plain function, and in the task of an
    async function. Blocks may nest.

    Args:
        factory: A function without arguments that returns a context manager.

    Raises:
        Misconfigured: The factory cannot be called without arguments, or is itself a context
            manager.

    Example:
        ```python
        with step_context(app.app_context):
            await Worker(store).run({"order": order})
        ```
    """
    check_factory(factory)
    token = step_factories.set((*step_factories.get(), factory))
    try:
        yield
    finally:
        step_factories.reset(token)


def check_factory(given: object) -> Factory:
    """Returns a function that can be a step context. Raises: `Misconfigured`."""
    if not _is_factory(given):
        raise Misconfigured(
            "a step context is a function without arguments that returns a context manager, such "
            f"as app.app_context without parentheses, and not {shortened(given)}"
        )
    is_async = inspect.isasyncgenfunction(getattr(given, "__wrapped__", given))
    if is_async or inspect.iscoroutinefunction(given) or inspect.isgeneratorfunction(given):
        raise Misconfigured(
            f"the step context {shortened(given)} returns nothing that `with` can enter: write a "
            "plain def under @contextmanager, also for async steps"
        )
    return cast("Factory", given)  # checked above, as far as a signature allows


def _is_factory(given: object) -> bool:
    if not callable(given) or isinstance(given, AbstractContextManager):
        return False
    try:
        signature_of(given).bind()
    except TypeError:
        return False
    except ValueError:
        pass  # a built-in may have no signature
    return True


def internal_step[F: Callable[..., Awaitable[object]]](function: F) -> F:
    """Marks an async step function that runs no code of the application. [RUN-STEP-INTERNAL]

    No `step_context` surrounds such a step, and `simulate` injects no fault into it. A context
    would be entered in the event loop, where Django refuses the context's queries.
    """
    setattr(function, _INTERNAL, True)
    return function


def is_internal_step(function: object) -> bool:
    """Returns whether `internal_step` has marked a function."""
    return getattr(function, _INTERNAL, False) is True


def due_contexts() -> tuple[Factory, ...]:
    """Returns the step contexts that the current step has yet to enter; none outside a step.

    It adds a new context of Flask, and a new scope of Sentry, if those are in use:

        await run.each("save", save, rows)  # under a worker that began in `app.app_context()`

    Each thread would inherit that context of Flask, and all would use one database session.
    Test: `test_parallel_steps_never_share_a_flask_context`.

        await run.step("export", export)  # calls `sentry_sdk.set_user`

    All steps would share the worker's scope, and report their failures for that user.
    Test: `test_a_failure_has_only_what_its_own_attempt_has_bound`.
    """
    factories = step_factories.get()
    flask = sys.modules.get("flask")
    # While Flask is being imported, it may lack the function.
    if flask is not None and getattr(flask, "has_app_context", bool)():
        inherited: Factory = flask.current_app.app_context
        if inherited not in factories:
            factories = (inherited, *factories)
    if (isolated := sentry_scope()) is not None:
        factories = (isolated, *factories)
    if not factories:
        return ()
    step = scope.get()
    return factories if isinstance(step, str) and step != _entered_for.get() else ()


def call_in_contexts[T](function: Callable[[], T]) -> T:
    """Calls a plain step function, in a copy of the step's context variables."""
    try:
        if not (factories := due_contexts()):
            return function()
        _entered_for.set(scope.get())
        with entered(factories):
            return function()
    except BaseException as error:
        # Save this thread's context variables for the log, since the step's task cannot see them.
        bound_at(error)
        raise


async def await_in_contexts[T](function: Callable[[], Awaitable[T]]) -> T:
    """Awaits an async step function, in the step's own task."""
    if not (factories := due_contexts()):
        return await function()
    _entered_for.set(scope.get())
    with entered(factories):
        return await function()


@contextmanager
def entered(factories: tuple[Factory, ...]) -> Generator[None]:
    """Enters the context managers, none of which may suppress an exception.

        await run.step("charge", charge)  # raises, and a step context is `suppress(Exception)`

    The step would be recorded with a result that the step function never returned.
    Test: `test_a_context_sees_the_error_of_its_attempt_and_cannot_suppress_it`.
    """
    with ExitStack() as stack:
        for factory in factories:
            # Each manager gets its own `Transparent` stack, so that the next manager also sees an
            # exception whose class is frozen.
            own = stack.enter_context(Transparent(ExitStack()))
            own.enter_context(factory())
            stack.push(_before_exit)
        for innermost in innermost_factories:
            stack.enter_context(innermost(factories))
        try:
            yield
        except BaseException as error:
            stack.__exit__(type(error), error, error.__traceback__)
            raise  # even if a manager has suppressed the error, since the step has no result


def _before_exit(_type: object, error: BaseException | None, _traceback: object) -> None:
    if error is not None:
        bound_at(error)


def bound_at(error: BaseException) -> Context:
    """Saves the attempt's context variables at the first call for an error, and returns them.

    The worker logs a failure with these variables, after the step's context managers have reset
    them.
    """
    attempt = attempting.get()
    if attempt is None:
        return copy_context()
    if attempt.raised is None or not _follows_from(error, attempt.raised[0]):
        attempt.raised = error, copy_context()
    return attempt.raised[1]


def bound_for(member: BaseException, group: BaseException) -> None:
    """Makes `bound_at` return an exception group's context variables for one of its members."""
    if (attempt := attempting.get()) is not None:
        attempt.raised = member, bound_at(group)


def _follows_from(error: BaseException, earlier: BaseException) -> bool:
    return any(earlier is one for one in (error, error.__cause__, error.__context__))
