"""What a limit needs besides the gate hook, whose protocols can be imported from here too.

`durable_flow.limit.Limit` is such a limit.
"""

from durable_flow.runtime._claim import Claim
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._holds.ended import free_abandoned
from durable_flow.runtime._holds.records import Held
from durable_flow.runtime.execution._guarded import GuardedPass
from durable_flow.runtime.hooks.gate import Entrance, Guard, Limiting

__all__ = [
    "Call",
    "Claim",
    "Entrance",
    "Guard",
    "GuardedPass",
    "Held",
    "Limiting",
    "free_abandoned",
]
