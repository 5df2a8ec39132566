"""Reads from a listing whether a workflow is held, and at which call.

A workflow is *held* if it has stopped without failing, as when its code does not fit its history.

A store lists one field for a failure, its reason. The reason of a `Held` begins with the error's
class, the workflow and the call, and only this module relies on that. So nobody has to load a
history to count held workflows. Test: `test_a_listing_tells_what_holds_a_workflow`.
"""

import ast
import re
from dataclasses import dataclass

from durable_core.contract import Listed
from durable_core.errors import ChildAbandoned, Held, HistoryLeft, LateStep
from durable_flow.runtime.history._quoted import QUOTED

_ERRORS = {error.__name__: error for error in (HistoryLeft, ChildAbandoned, LateStep)}
_HELD = re.compile(rf"({'|'.join(_ERRORS)}): workflow (?:{QUOTED}) is held at ({QUOTED}): ")
_AFTER_ROLLBACK = "that call has run after a rollback"


@dataclass(frozen=True, slots=True)
class HeldAt:
    """Why a workflow is held: the class of the error, and the call that is its `key`."""

    error: type[Held]
    call: str
    is_after_rollback: bool = False  # as in `HistoryLeft`

    @property
    def may_force(self) -> bool:
        """Whether a forced retry resumes the workflow. The other errors need a code change."""
        return self.error is HistoryLeft


def held_at(listed: Listed) -> HeldAt | None:
    """Returns the `Held` error that stopped a workflow's last attempt, with its call, or `None`."""
    found = _HELD.match(listed.reason or "")
    if found is None or listed.state in ("failed", "finished"):
        return None
    is_after_rollback = found.string.startswith(_AFTER_ROLLBACK, found.end())
    return HeldAt(_ERRORS[found[1]], ast.literal_eval(found[2]), is_after_rollback)
