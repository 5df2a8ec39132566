"""What has become of a workflow's sagas, which every client reports as `Failed.saga`.

Sagas write these records, except `AT_FINISH`, and `durable_flow._saga.records` describes them.
"""

from collections.abc import Collection, Iterator, Mapping
from itertools import takewhile
from typing import Literal, cast

from durable_core import keys
from durable_core.engines.records import History, count_numbered, read_failure
from durable_core.engines.values import is_dict
from durable_core.errors import TooLarge
from durable_flow.runtime.history._cancellation import BEGUN, UNDOING, given_up

UNDONE = "durable:undone "
"""Name prefix, followed by the number of a decision to undo: the block has no undo left to run."""
BLOCKED = "undo: (blocked)"
"""A step that always fails, so that no undo runs while a saga's `finish` may have taken effect."""
COMPLETED = "life:saga:"
"""Key prefix that marks a saga's block as complete, followed by the name of its first undo."""
AWAITS = "life:saga-signal:"
"""Key prefix, followed by the wait of a `finish_on`. The value identifies the saga's block."""
SHUT = "life:saga-shut:"
"""Key prefix, followed by the wait of a `finish_on` whose block fails. Later answers are late."""
AT_FINISH = "life:saga-child:"
"""Key prefix, followed by the call of a child. The value identifies the child's saga block.

It is written if that block has called `finish` while the child was running.
"""
TIMED_OUT = {"timed out:": True}
"""The record of the wait of a `finish_on` that has timed out."""
ENTERED = "life:saga-entered:"
"""Key prefix, followed by a number. Lists the first undo of each saga block that has begun.

The value has the same form as that of `LEFT_OPEN`.
"""
LEFT_OPEN = "life:saga-open:"
"""Key prefix, followed by a number. A failing pass lists here the undos that have yet to run.

Each record has only the changes since the one before it.
"""
CLOSED = "life:saga-closed:"
"""Key prefix, followed by a block's first undo as `ENTERED` or `LEFT_OPEN` has listed it.

It says that the block has ended, after a deploy changed which undo is its first.
"""
ABANDONED = "life:saga-abandoned:"
"""Key prefix, followed by a number: the first undos of blocks whose bugs the workflow had caught.

It is only read, from stored histories. Sagas list such blocks under `LEFT_OPEN`.
"""

FIRST_DECISION = f"{UNDOING}1"
SIGNS = (f"{ENTERED}1", FIRST_DECISION, f"{LEFT_OPEN}1", f"{ABANDONED}1")
"""Without any of these keys, `Failed.saga` is `None`."""


def ending_of_sagas(records: History) -> Literal["undone", "abandoned"] | None:
    """Returns `Failed.saga` for a workflow that has failed or was cancelled. [RUN-SAGA-RESULT]"""
    if not any(sign in records for sign in SIGNS):
        return None
    is_open = left_open(records) or left_open(records, ENTERED)
    if is_open or _has_unrun_undo(records) or abandoned_in(records):
        return "abandoned"
    return "undone" if ends_with_decision(records) and not _past_no_return(records) else None


def owed_undos(records: History) -> list[str]:
    """Returns the undos of open blocks, and those of undone blocks that have yet to run."""
    decided = _decided_undos(records).difference(records, given_up(records))
    undos = [*left_open(records, ENTERED), *left_open(records), *abandoned_in(records)]
    return [*dict.fromkeys(undos), *sorted(decided)]


def _has_unrun_undo(records: History) -> bool:
    return any(undo not in records for undo in _decided_undos(records))


def _decided_undos(records: History) -> set[str]:
    decisions = (records[key] for key in records if key.startswith(UNDOING))
    return {undo for decision in decisions for undo in _as_names(_field(decision, "undos"))}


def undone_calls(records: History) -> list[str]:
    """Returns the calls by which the decisions to undo identify their saga blocks.

    The input is left out, because a workflow may read it anywhere.
    """
    named = (_field(records[key], "calls") for key in records if key.startswith(UNDOING))
    # `is_dict` is needed because a step of data format 1 may have the name of a decision.
    return [str(call) for calls in named if is_dict(calls) for call in calls if call != keys.INPUT]


def is_undone_at(records: History, wait: str) -> bool:
    """Returns whether the block that has waited at a `finish_on` is undone, or being undone."""
    place = _field(records[AWAITS + wait], "place") if AWAITS + wait in records else None
    decisions = (records[key] for key in records if key.startswith(UNDOING))
    return place is not None and any(_field(one, "place") == place for one in decisions)


def is_shut_out(records: History, wait: str) -> bool:
    """Returns whether the answer to a `finish_on` was stored only after its block had failed."""
    if wait not in records or SHUT + wait not in records:
        return False
    return wait not in takewhile((SHUT + wait).__ne__, records)


def _field(record: object, name: str) -> object:
    return cast("Mapping[str, object]", record).get(name) if isinstance(record, Mapping) else None


def _as_names(value: object) -> list[str]:
    """Returns a stored list of names, or an empty list for any other value.

    A client may lack the codec, and a step of data format 1 may have the name of a marker.
    """
    return cast("list[str]", value) if isinstance(value, list) else []


def _series(records: History, prefix: str) -> Iterator[object]:
    return (records[f"{prefix}{number + 1}"] for number in range(count_numbered(records, prefix)))


def ends_with_decision(records: History) -> bool:
    """Returns whether the last saga block to end was undone, rather than completed."""
    ends = [key for key in records if key.startswith((COMPLETED, UNDOING))]
    return bool(ends) and ends[-1].startswith(UNDOING)


def has_succeeded(records: History, step: str) -> bool:
    """Returns whether the function of a step has returned, even a result that is too large."""
    if keys.FAILED + step not in records:
        return step in records
    failure = read_failure(records[keys.FAILED + step])
    return failure is not None and failure.kind == TooLarge.__name__


def _past_no_return(records: History) -> set[object]:
    """Returns the first undo of each block whose `finish` has succeeded, or `""` for none."""
    steps = (key.removeprefix(BEGUN) for key in records if key.startswith(BEGUN))
    return {_field(records[BEGUN + step], "undo") for step in steps if has_succeeded(records, step)}


def places_at_no_return(records: History, signals: Collection[str]) -> list[object]:
    """Returns the `place` that identifies each saga block whose `finish` has succeeded or may yet.

    `signals` are waits of `finish_on` that count as succeeded, although no pass has recorded that.
    """
    waived = given_up(records)
    steps = (key.removeprefix(BEGUN) for key in records if key.startswith(BEGUN))
    markers = [AWAITS + wait for wait in signals]
    for step in steps:
        is_pending = keys.FAILED + step not in records and step not in waived
        if is_pending or has_succeeded(records, step):
            markers.append(BEGUN + step)
    return [_field(records[marker], "place") for marker in markers]


def left_open(records: History, series: str = LEFT_OPEN) -> dict[str, list[str]]:
    """Returns the undos that the markers under `series` list, unless their blocks have since ended.

    Each comes with the fields that identify its block, beginning with the block's first undo.
    """
    noted: dict[str, list[str]] = {}
    for changes in _series(records, series):
        for undo, *block in map(_as_names, _as_names(changes)):
            if block:
                noted[undo] = block
            else:
                noted.pop(undo, None)
    if not noted:
        return {}
    decided = {noted[undo][0] for undo in _decided_undos(records) if undo in noted}
    ended = decided | _past_no_return(records)

    def has_ended(first: str) -> bool:
        return first in ended or COMPLETED + first in records or CLOSED + first in records

    return {undo: block for undo, block in noted.items() if not has_ended(block[0])}


def abandoned_in(records: History) -> list[str]:
    """Returns the first undo of each block whose bug was caught, and that has not ended since."""
    noted = [undo for undos in _series(records, ABANDONED) for undo in _as_names(undos)]
    if not noted:
        return []
    ended = _decided_undos(records) | _past_no_return(records)
    return [undo for undo in noted if undo not in ended and COMPLETED + undo not in records]
