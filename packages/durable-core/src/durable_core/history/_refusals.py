"""Why a retry of a failed workflow repeats nothing, and the request that overrides this.

| Key | Written by | Value |
| --- | --- | --- |
| `life:followed:<n>` | a failing pass | a `Refusal` |
| `life:followed:<n>` | a later pass | `None`: the refusal before it no longer holds |
| `ended:durable:revive/force/<id>` | `revive(force=True)` | `None` |

A fork copies none of these records. An earlier release ignores a refusal, and takes the request for
that of a plain retry. `durable_core._engine.failures.followers` has the rule.
"""

import os
from dataclasses import dataclass
from typing import cast

from durable_core.history._records import History, count_numbered
from durable_core.history._revivals import REVIVED

REFUSED = "life:followed:"
FORCED = f"{REVIVED}force/"


@dataclass(frozen=True, slots=True)
class Refusal:
    """A step or a child has followed a failure, and may have compensated for it.

    Attributes:
        calls: The failed calls that only a forced retry runs again. It is empty if the workflow
            function has raised the exception itself, and then only a forced retry runs the
            function.
        follower: The first step or child that has followed.
        may_force: Whether a forced retry overrides the refusal. It does not reopen an undone saga.
        is_futile: Whether a plain retry is known to fail again. Otherwise the handler of the
            failure has raised another exception, and a plain retry gets past that after a fix.
    """

    calls: tuple[str, ...]
    follower: str
    may_force: bool = True
    is_futile: bool = True

    @property
    def reason(self) -> str:
        """What has happened, as a clause."""
        failure = "an exception of the workflow function"
        if self.calls:
            failure = f"the failure of {self.calls[0]!r}"
        return f"{self.follower!r} has run since {failure}, and may have compensated for it"

    @property
    def remedy(self) -> str:
        """What an operator can do, as a sentence."""
        if not self.may_force:
            return "Its saga is undone, so start a new run"
        return "If it has undone nothing, use `durable retry --force`. Otherwise start a new run"

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_refusal_key`."""
        flags = {"force": self.may_force, "futile": self.is_futile}
        return {"calls": list(self.calls), "follower": self.follower} | flags


def next_refusal_key(records: History) -> str:
    """Returns the key for the next refusal, or for the `None` that ends the last one."""
    return f"{REFUSED}{count_numbered(records, REFUSED) + 1}"


def last_refusal_key(records: History) -> str:
    """Returns the key before `next_refusal_key`. It has no record if nothing was ever refused."""
    return f"{REFUSED}{count_numbered(records, REFUSED)}"


def standing_refusal(records: History) -> Refusal | None:
    """Returns the refusal that holds for the workflow's last permanent failure, if any."""
    match records.get(last_refusal_key(records)):
        case {"calls": names, "follower": str(follower), "force": may_force, "futile": is_futile}:
            calls = tuple(cast("list[str]", names))  # as the failing pass wrote it
            return Refusal(calls, follower, bool(may_force), bool(is_futile))
        case _:
            return None


def force_request() -> tuple[str, None]:
    """Returns the key and the value of a new request, which also serves as that of `revive`."""
    return FORCED + os.urandom(8).hex(), None


def is_forced(records: History) -> bool:
    """Returns whether a forced retry was requested since the last refusal was recorded or ended."""
    is_requested = False
    for key in records:
        if key.startswith((FORCED, REFUSED)):
            is_requested = key.startswith(FORCED)
    return is_requested
