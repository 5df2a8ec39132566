"""The former path of `durable_core.run.caching`.

It is here and not in `_compat` so that type checkers see it.
"""

from durable_core._compat.moved import forward
from durable_core.run.caching import WorkflowCache, never_cache

__all__ = ["WorkflowCache", "never_cache"]

forward(__name__, "durable_core.run.caching")
