"""The names and markers of flow, sagas and agents that the test tools have to recognize.

The kit works without flow and ai, so it cannot import them. A released format never changes, which
makes these copies safe. The engine's own records are read by `durable_flow.runtime.history.reader`.
"""

import re
from collections.abc import Container

from durable_core.contract import Listed

SENT_QUESTION = "life:entity:asked:"  # followed by the name of a `run.ask` that has sent
_LATER_WAIT = re.compile(r"(.+) \(durable:wait (\d+)\)", re.DOTALL)
_AFTER_TURN = re.compile(r"/\d+/([^/.]+)")  # the tool in `support/2/refund/call_7`
_FIRST_DECISION = "durable:undoing 1"
_UNDO = "undo: "
_POSTPONED = "no function called"  # begins the stored reason of a worker that lacks the function


def lacks_function(one: Listed) -> bool:
    """Returns whether a worker has put a workflow off, because it has no function of that name."""
    return (one.reason or "").startswith(_POSTPONED)


def earlier_waits(name: str) -> list[str]:
    """Returns the waits for the same signal that precede a wait. The first has the signal's key."""
    later = _LATER_WAIT.fullmatch(name)
    if later is None:
        return []
    key, number = later[1], int(later[2])
    return [key, *(f"{key} (durable:wait {earlier})" for earlier in range(2, number))]


# Sagas and agents


def has_undone_saga(records: Container[str]) -> bool:
    """Returns whether a saga of the workflow is being undone, or was."""
    return _FIRST_DECISION in records


def is_undo(step: str) -> bool:
    """Returns whether a step is named as the undos of a saga are."""
    return step.startswith(_UNDO)


def agent_service(step: str) -> str:
    """Returns the tool that a step of an agent calls, or else the step's name within the agent."""
    tools: list[str] = _AFTER_TURN.findall(step)
    return tools[-1] if tools else step.partition("/")[2]
