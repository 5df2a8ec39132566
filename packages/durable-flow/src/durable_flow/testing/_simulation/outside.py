"""Finds the I/O of workflow functions and entities, for `simulate(..., fail_on_io=True)`.

Every trial is watched, since a fault may lead to other code. Steps really run here, so the engine
is asked whose code makes a call. An import or a cache does its I/O only once, so only what a
repeat of the trial does again is reported.
"""

import inspect
from collections.abc import Generator

from durable_core.frozen import contextmanager
from durable_flow.logs._repeats import inline_request
from durable_flow.runtime.run.current import current_run
from durable_flow.testing._io import hook
from durable_flow.testing._io.excuses import is_excused
from durable_flow.testing._io.origins import Watch
from durable_flow.testing._io.search import cannot_watch, describe_io
from durable_flow.testing._simulation.trial import Trial
from durable_flow.testing._skipping import Functions, each_of


@contextmanager
def watching_io(trial: Trial, functions: Functions) -> Generator[None]:
    """Notes in `trial.io` what the block's workers do. Raises: `Misconfigured` under a profiler."""
    if hook.is_taken():
        raise cannot_watch("the scenario")
    trial.io = Watch(_packages_of(functions), (), find_workflow=_calling_workflow)
    with hook.watching(trial.io):
        yield
    if not trial.io.is_complete:
        raise cannot_watch("the scenario")


def has_done_io(trial: Trial) -> bool:
    """Returns whether a trial has done I/O that the source does not allow."""
    return bool(repeated_io(trial, trial))


def repeated_io(trial: Trial, repeat: Trial) -> list[str]:
    """Returns a message for each line at which both trials did I/O outside a step."""
    if trial.io is None or repeat.io is None:
        return []
    return [
        describe_io(found.workflow, found.kind, lines)
        for lines, found in trial.io.found.copy().items()  # a thread may still add to it
        if lines in repeat.io.found and not any(map(is_excused, lines))
    ]


def _calling_workflow() -> str | None:
    """Returns the id of the workflow or request whose function is the caller, outside a step."""
    if (run := current_run()) is not None:
        return run.workflow
    return inline_request.get()  # with `steps=False` a request has no run


def _packages_of(functions: Functions) -> set[str]:
    """Returns the top-level packages that define the functions."""
    modules = (str(inspect.unwrap(one).__module__) for one in each_of(functions) if callable(one))
    return {module.partition(".")[0] for module in modules}
