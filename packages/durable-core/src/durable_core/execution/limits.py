"""The interface between the engine and a step's `limit=`.

`durable_flow.limit.Limit` is such a limit.
"""

from durable_core._engine.introspection import until_done
from durable_core._engine.records import Claim
from durable_core._engine.steps import Entrance, Limiting
from durable_core._engine.suspension import Call

__all__ = ["Call", "Claim", "Entrance", "Limiting", "until_done"]
