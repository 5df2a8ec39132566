"""Finds the `Run` of the calling workflow: for libraries that are not given it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Never, cast

from durable_core._engine.branches import running as running
from durable_core._engine.branches import scope

if TYPE_CHECKING:
    from durable_core.run import Run

__all__ = ["current_run"]


def current_run() -> Run[Never] | None:
    """Returns the run of the calling workflow function, also from a task that it created.

    Elsewhere it returns `None`, also inside a step function: code there is part of that step, and
    cannot start steps of its own.
    """
    held = running.get()
    run = None if held is None else cast("Run[Never] | None", held())  # as the pass has set it
    if run is None:
        return None
    calls = run._pass.calls  # pyright: ignore[reportPrivateUsage]
    return run if scope.get() is calls.mark else None
