"""The worker: takes and runs due workflows, and acknowledges each pass to the store.

A *turn* is one delivery of a workflow to this worker. `durable_flow.worker` is the command that
reads arguments, imports the application, and calls this package.

| module | job |
| --- | --- |
| `_worker`, `_settings` | `Worker` and `serve`; their configuration, as the other modules see it |
| `_loop` | takes turns, from the start to the shutdown |
| `_turn` | runs one turn |
| `_endings` | decides what follows a pass, and tells the store |
| `_failures` | retries, crash loops, and the log of failures |
| `_cache` | keeps waiting workflows in memory |
| `_features` | what jobs, entities, holds, children and schedules add to a turn |
| `_shutdown` | signals, the grace period, and steps that do not end |
| `_processes` | a supervisor, and what runs in each of its worker processes |
| `_preload` | lets a supervisor fork an application that it has imported |
| `_health` | answers liveness and readiness probes |
| `supervision`, `_controls` | the public and the private interface for those who run a `Worker` |
"""

from durable_core import Retry
from durable_flow.runtime.worker._worker import Worker, serve

__all__ = ["Retry", "Worker", "serve"]
