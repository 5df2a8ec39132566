"""`Kind`: the special rules for a feature's own workflows, such as those that run an entity.

The `life:start` record of such a workflow names the feature. So the rules apply in every process,
and only a process that meets such a workflow imports them.
"""

from collections.abc import Mapping
from functools import cache
from pkgutil import resolve_name
from typing import Never

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.records import History
from durable_core.engines.values import is_dict
from durable_flow._registered import KINDS

IGNORED_CANCEL = "life:ignored-cancel"
"""The key under which a pass sees a `cancel:` that does not apply. It is never stored."""


class Kind:
    """The rules for an ordinary workflow. A feature overrides those that differ for its own.

    Attributes:
        has_passes: Whether its waits are calls of a function, which a replay has to make again.
        screens_cancel: Whether `ignores_cancel` decides before each pass if a `cancel` applies. A
            running pass then does not see a new `cancel`, and a `cancel` drops no messages.
        name_of_whole: A name for `give_up=` that stands for the whole workflow, and not for a call.
        may_skip_cleanup: Whether it may end as cancelled although its `except Cancelled` never ran.
        may_return_early: Whether it may return before it has reached all of its recorded calls.
        why_calls_are_left: The likely reason for such an early return, for the log.
    """

    has_passes: bool = True
    screens_cancel: bool = False
    name_of_whole: str | None = None
    may_skip_cleanup: bool = False
    may_return_early: bool = False
    why_calls_are_left: str | None = None

    def ignores_cancel(self, records: History) -> bool:
        """Returns whether a `cancel` has no effect on the workflow in its current state."""
        return False

    def why_unfit(self, function: object) -> str | None:
        """Returns why a function cannot run a workflow of this kind, or `None` if it can."""
        return None

    def is_over(self, records: History) -> bool:
        """Returns whether the feature has ended the workflow itself, so no function may run it."""
        return False

    def is_result(self, outcome: object) -> bool:
        """Returns whether an outcome is what the function has returned, and no kind of failure."""
        return True

    def delegate(self, records: History) -> str | None:
        """Returns the workflow that is doing this one's work, and that is deleted with it."""
        return None

    async def delete(self, store: Durable[Never], workflow: str, records: History) -> int | None:
        """Runs first when a workflow of this kind is deleted.

        Returns `None` to let the usual deletion follow. To replace that, it deletes the workflow
        itself and returns the number of deleted records.
        """
        return None


_ORDINARY = Kind()


def kind_of(records: History) -> Kind:
    """Returns the rules for the workflow that has these records."""
    if keys.STARTED in records and is_dict(note := records[keys.STARTED]):
        for feature in KINDS:
            if feature in note:
                return _kinds_of(feature).get(str(note[feature]), _ORDINARY)
    return _ORDINARY


def load_kinds() -> None:
    """Imports the rules of all features, so that no pass has to."""
    for feature in KINDS:
        _kinds_of(feature)


@cache
def _kinds_of(feature: str) -> Mapping[str, Kind]:
    kinds: Mapping[str, Kind] = resolve_name(KINDS[feature])
    return kinds


def with_cancel_ignored[T](records: Mapping[str, T]) -> dict[str, T]:
    """Returns the records with `cancel:` renamed, which hides it and keeps all positions."""
    return {IGNORED_CANCEL if key == keys.CANCEL else key: records[key] for key in records}
