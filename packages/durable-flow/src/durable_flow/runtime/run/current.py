"""For libraries that make steps: finds the calling workflow's `Run` and records."""

from typing import Never, cast

from durable_core.engines.steps import refuse_in_small_engine
from durable_flow.runtime._functions.scope import running as running
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks import Hooks
from durable_flow.runtime.run._run import Run, trusted_hooks

__all__ = ["current_run", "history_of", "hooks_of", "is_recorded"]


def current_run() -> Run[Never] | None:
    """Returns the run of the calling workflow function, also from the function's tasks.

    Elsewhere the result is `None`, also inside a step function: code there is part of the step, and
    cannot start further steps.
    """
    held = running.get()
    # The cast holds because a pass only ever puts its `Run` into `running`.
    run = None if held is None else cast("Run[Never] | None", held())
    if run is None:
        refuse_in_small_engine("current_run", in_steps=False)
        return None
    calls = run._pass.calls  # pyright: ignore[reportPrivateUsage]
    return run if scope.get() is calls.mark else None


def hooks_of(run: Run[Never], /) -> Hooks:
    """Returns the hooks through which a library builds on the pass of a run.

    Raises: `TypeError` for what is no `Run`. The `BlockingRun` of a `def` workflow has no hooks.
    """
    # Imported here, since few programs use a library that needs the hooks.
    from durable_flow.runtime.hooks._checked import CheckedHooks

    if not isinstance(run, Run):  # pyright: ignore[reportUnnecessaryIsInstance]
        refuse_in_small_engine("hooks_of")  # type: ignore[unreachable]
        raise TypeError(
            f"hooks_of() takes the Run of an async def workflow, not {type(run).__name__}"
        )
    return CheckedHooks(trusted_hooks(run))


def history_of(run: Run[Never], /) -> History:
    """Returns the records that the run knows so far, for the functions of `runtime.history`.

    The records grow while the workflow function runs, and a replay begins with more records. So a
    workflow's calls must not depend on the records.
    """
    return run._records  # pyright: ignore[reportPrivateUsage]


def is_recorded(run: Run[Never], key: str, /) -> bool:
    """Returns whether the history has a result under a key, without taking that key for a call.

    The answer is not recorded, and changes once the call has run. So use the answer only to repeat
    a decision that the history shows: a step that has a result was allowed to run.

    Args:
        run: The workflow's run.
        key: The name of a step, or of a wait for an answer.
    """
    return key in run._records  # pyright: ignore[reportPrivateUsage]
