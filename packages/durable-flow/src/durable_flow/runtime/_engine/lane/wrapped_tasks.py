"""Special case: a task factory or a monitoring tool wraps a branch. [RUN-LOOP-WRAPPED]

    sentry_sdk.init(integrations=[AsyncioIntegration()])
    ...
    reminder = asyncio.create_task(run.sleep("reminder", DAY))
    reminder.cancel()

The task now runs the tool's coroutine, which awaits the application's. The engine has to look
through that wrapper. Otherwise the names of timers would change when the tool is switched on, and
the cancelled sleep would count as never awaited. Tests: `test_wrapped_tasks.py`.
"""

from collections.abc import Coroutine
from typing import cast

from durable_core.engines.failures import may_be_bug
from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._introspection.cleanup_blocks import site_that_called_engine
from durable_flow.runtime._introspection.owners import is_of_tool, register_wrapping_coroutine
from durable_flow.runtime._introspection.references import containers_in
from durable_flow.runtime._introspection.tasks import Task, outermost_coroutine

type AnyCoroutine = Coroutine[object, object, object]


def layers_of(coroutine: AnyCoroutine) -> list[AnyCoroutine]:
    """Returns an unstarted coroutine and, if it is a tool's wrapper, those that it wraps.

    The application's is the last.
    """
    layers = [coroutine]
    while is_of_tool(layers[-1]):
        referents = containers_in(layers[-1])
        # `isinstance` cannot check the type arguments, hence the cast.
        inner = [cast("AnyCoroutine", one) for one in referents if isinstance(one, Coroutine)]
        if len(inner) != 1:
            break
        layers += inner
    return layers


def place_of(layers: list[AnyCoroutine], handled: BaseException | None) -> Branch:
    """Returns the `Branch` for the task that the calling branch is about to create.

    `handled` is the exception that the creator is handling, if any.
    """
    creator = branch.get()
    if len(layers) > 1:
        creator.keep_former()
    place = creator.child(getattr(layers[-1], "__name__", ""))
    creator.living_creator()  # called for its side effect: it drops the ancestors that have ended
    place.creator = creator
    place.follows_bug = creator.follows_bug or may_be_bug(handled)
    place.site = site_that_called_engine() or creator.site
    if creator.former is not None:
        place.former = creator.former.child(getattr(layers[0], "__name__", ""))
    return place


def register_wrappers(task: Task, layers: list[AnyCoroutine]) -> None:
    """Registers the wrappers that a new task has around the original coroutine."""
    outermost = outermost_coroutine(task)
    if outermost is None or outermost is layers[-1]:
        return
    if outermost is not layers[0]:
        register_wrapping_coroutine(outermost)
    task.add_done_callback(_Closer(layers))


class _Closer:
    """Closes the coroutines of a cancelled task. [RUN-AWAIT]

    A wrapper that is cancelled before beginning does not close the inner coroutine. The pass would
    then fail, as if the workflow had forgotten to await the call.
    Test: `test_a_call_whose_task_is_cancelled_before_it_begins_was_not_forgotten`.
    """

    def __init__(self, layers: list[AnyCoroutine]) -> None:
        self._layers = layers

    def __call__(self, task: Task) -> None:
        if task.cancelled():
            for coroutine in self._layers:
                coroutine.close()
