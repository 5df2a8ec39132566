"""The hooks of flow's sagas, which implement the engine's `Fence`."""

# pyright: reportPrivateUsage=false

# The package comes before its modules, or two threads that import them can deadlock.
from durable_core import Run
from durable_core._engine import branches, replay
from durable_core._engine.steps import options, transactional
from durable_core._engine.suspension import Stopped
from durable_core._introspection import cleanup_blocks, futures, tasks
from durable_core._operations.family import cancel_if_started

__all__ = [
    "Stopped",
    "branches",
    "cancel_if_started",
    "cleanup_blocks",
    "declare_cleanup",
    "futures",
    "options",
    "replay_of",
    "tasks",
    "transactional",
]


def replay_of(run: Run) -> replay.Replay:
    """Returns the path that the calls of a run take."""
    return run._pass.replay


def declare_cleanup(path: replay.Replay, cleanup: cleanup_blocks.Cleanup | None) -> None:
    """Says whether the running task is in a cleanup from now on, wherever it was created."""
    path.cancellation.cleanups._created_in[path.calls.current_task()] = cleanup
