"""Which version of its workflow function a run has. `_order` has the form of the record.

A run of a later version has that record before any call. Version 1 has no record, so a run is of
version 1 once it shows that a function has run. `Again` removes the record with all others.
"""

from typing import NamedTuple

from durable_core import keys
from durable_core.contract import Listed, Wait
from durable_core.engines.records import BACKOFF, TRIED, History
from durable_core.history.sealing import CODEC_NOTE
from durable_flow.runtime.history._arrival import AWAITS_PARENT
from durable_flow.runtime.history._interruptions import is_interruptions_key
from durable_flow.runtime.history._numbered import RESERVATION, STARTER
from durable_flow.runtime.history._order import VERSION, order_key, recorded_version
from durable_flow.runtime.history._records import OVERDUE_STEP, RUNNING_STEP
from durable_flow.runtime.history._revivals import NEEDS_REVIVE, REVIVED
from durable_flow.runtime.history._traces import POSTPONED, needs_first_version

VERSION_KEYS = (VERSION, order_key(2))
"""The records that show a version above 1. Of all others, only the key counts here."""

_OF_FAILURES = (keys.BEGAN, BACKOFF, keys.DETAILS, keys.REVIVABLE, NEEDS_REVIVE, REVIVED)
_OF_STARTS = frozenset({keys.INPUT, keys.LIFE, keys.PARENT, RESERVATION, STARTER})
_EXACTLY_BEFORE = _OF_STARTS | {keys.CANCEL, CODEC_NOTE, AWAITS_PARENT}
_BEFORE_FUNCTION = (keys.STARTED, keys.INBOX, keys.ENDED, keys.DELETING, keys.ENDING, *_OF_FAILURES)


class Beginning(NamedTuple):
    """What the store shows of how a run began.

    Attributes:
        version: The run's version, or `None` if nothing shows that it has begun.
        was_tried: Whether a pass has failed or lost its worker. Without a `version`, that pass may
            have been in the first step of version 1, or may not have called any function.
    """

    version: int | None
    was_tried: bool = False


def version_by_records(records: History) -> int | None:
    """Returns the version of a run, or `None` if its records do not show one."""
    if (version := recorded_version(records)) is not None:
        return version
    return 1 if any(map(_shows_function, records)) else None


def _shows_function(key: str) -> bool:
    """Returns whether a key shows that the workflow function has run.

    Any key that is not known to precede the function counts, so that a run never changes its
    version.
    """
    is_before = key in _EXACTLY_BEFORE or key.startswith(_BEFORE_FUNCTION)
    return not is_before or key.startswith(TRIED) or is_interruptions_key(key)


def beginning_of(records: History, listed: Listed | None) -> Beginning:
    """Returns how a run began. A first wait or step without a record shows only in `listed`."""
    if (version := version_by_records(records)) is not None:
        return Beginning(version)
    if listed is not None and _lists_function(listed):
        return Beginning(1)
    was_tried = listed is not None and _shows_failure(listed)
    return Beginning(None, was_tried or any(key.startswith(_OF_FAILURES) for key in records))


def _lists_function(listed: Listed) -> bool:
    """Returns whether the listing shows that version 1 of the workflow function has run.

    A worker that lacks version 1 postpones the run, and its reason replaces that of the earlier
    failure. So that reason counts as evidence too.
    """
    return any(map(_is_of_function, listed.waiting)) or needs_first_version(listed.reason or "")


def _is_of_function(wait: Wait) -> bool:
    """Returns whether a listed wait shows that the workflow function has run.

    A slow step is listed as a wait for a time. Other such waits, like the delay of a start, may
    precede the function.
    """
    if wait.kind == "time":
        return wait.type in (RUNNING_STEP, OVERDUE_STEP)
    return wait.key != keys.INPUT


def _shows_failure(listed: Listed) -> bool:
    """Returns whether a listing shows a failed or lost pass.

    A retry resets the count of attempts but keeps the reason, so this checks both.
    """
    has_failed = listed.reason is not None and not listed.reason.startswith(POSTPONED)
    return has_failed or listed.lapses > 0 or (listed.attempt or 1) > 1
