"""`Run`: the API through which a workflow runs steps, waits and reads the clock.

The class is in `_run`, and hands each call to `durable_flow.runtime._engine`. A workflow calls
these without a `Run`:

| module | job |
| --- | --- |
| `current` | `current_run` and `is_recorded`, for libraries that make steps |
| `caching` | `never_cache`, and the settings of the worker's cache |
| `_progress`, `_uncommitted` | `checkpoint`, `last_checkpoint` and `raise_if_cancelled` in a step |
"""

from durable_core.engines.steps import Again
from durable_flow.runtime._functions.workflow_functions import TypedWorkflow
from durable_flow.runtime._introspection.owners import register_framework
from durable_flow.runtime._step_options import EachOptions, Options
from durable_flow.runtime.run._run import Run

__all__ = ["Again", "EachOptions", "Options", "Run", "TypedWorkflow", "register_framework"]
