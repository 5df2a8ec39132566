"""How a workflow and its children are linked, and how the end of a child is stored. [RUN-CHILD]

A parent notes the call under `life:child:<id>`, starts the child with a `parent:` record, and then
records the id under `child:<call>`. The child reports to `ended:<id>`. A fork copies the last two,
if the child has ended. The `parent:` record is the child's *link*. The child's `life:start` record
may have a copy of it. [RUN-CHILD-LINK]

If the store has lost a child, an operator asks to start it again with `life:lost:<n>:<call>`. A
pass acknowledges that with `life:lost:started:<n>:<call>`. [RUN-CHILD-LOST]
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import cast

from durable_core import keys
from durable_core.contract import Failed, Finished
from durable_core.engines.failures import details_of
from durable_core.engines.records import (
    History,
    RecordedFailure,
    as_field,
    count_numbered,
    read_outcome,
)
from durable_core.engines.values import is_dict, is_list
from durable_core.errors import NotParsed
from durable_flow.runtime.history._records import format_1_keys

# The key begins with `ended:`, because every store accepts that from clients. [DUR-ARRIVE-ENGINE]
NOTICE = f"{keys.ENDED}{keys.WAITER}/"
"""Key prefix, followed by an id, of a notice to a workflow that waits for another one's end.

Unlike the other `ended:` keys, it names no child.
"""

LINK = "link"
"""The field of `life:start` that maps a child's id to a copy of its `parent:` record."""

RESULT_NOT_STORED = "durable:not stored"
"""The only key of the dict that replaces a job's unstorable result. Its value is the reason."""

_START_REQUEST = "life:lost:"
_START_REPEATED = "life:lost:started:"


def children(records: History) -> dict[str, object]:
    """Returns the ids of the child workflows, by the names of the starting calls."""
    steps = format_1_keys(records)  # format 1 had no children, and did not reserve the prefix
    started = [key for key in records if key.startswith(keys.CHILD) and key not in steps]
    return {key.removeprefix(keys.CHILD): records[key] for key in started}


def why_not_stored(result: object) -> str | None:
    """Returns why a job's return value was not stored, if `result` is the placeholder for it."""
    is_missing = is_dict(result) and RESULT_NOT_STORED in result
    return str(cast("dict[str, object]", result)[RESULT_NOT_STORED]) if is_missing else None


def child_calls(records: History) -> list[str]:
    """Returns the names under `child:`. Unlike `children`, this decodes no record."""
    return [key.removeprefix(keys.CHILD) for key in records if key.startswith(keys.CHILD)]


def child_of(records: History, call: str) -> str:
    """Returns the id of the child that a call has started."""
    return str(records[keys.CHILD + call])


def noted_children(recorded: Iterable[str]) -> list[str]:
    """Returns the ids of the children that a pass was about to start, whether or not it has."""
    return [key.removeprefix(keys.STARTING) for key in recorded if key.startswith(keys.STARTING)]


def starting_call(records: History, child: str) -> str:
    """Returns the name of the call of one of the `noted_children`."""
    return str(records[keys.STARTING + child])


def started_by(records: History) -> dict[str, str]:
    """Returns the ids of the children by their calls, also if a crash has interrupted the start."""
    starting = {starting_call(records, child): child for child in noted_children(records)}
    return starting | {call: str(child) for call, child in children(records).items()}


def start_request_key(records: History, call: str) -> str:
    """Returns the key of the pending or next request to start a call's lost child again."""
    return f"{_START_REQUEST}{_next_repeat(records, call)}:{call}"


def repeated_start_key(records: History, call: str) -> str:
    """Returns the key whose record marks the request under `start_request_key` as handled."""
    return f"{_START_REPEATED}{_next_repeat(records, call)}:{call}"


def is_start_requested(records: History, call: str) -> bool:
    """Returns whether a request to start a call's lost child again has yet to be handled."""
    # Most calls never have a request, so one lookup spares each replay the counting.
    was_ever_asked = f"{_START_REQUEST}1:{call}" in records
    return was_ever_asked and start_request_key(records, call) in records


def _next_repeat(records: History, call: str) -> int:
    return count_numbered(records, _START_REPEATED, f":{call}") + 1


def end_key(child: str) -> str:
    """Returns the key under which a child reports its first end."""
    return keys.ENDED + child


def child_end_key(records: History, call: str) -> str | None:
    """Returns the key for the end of a call's child, or `None` if the call has started none.

    The key contains the child's id, not the name of the call: after `Again` the workflow may use
    that name for another child, while the end of the old child is reported once more.
    """
    if keys.CHILD + call not in records:
        return None
    return f"{keys.ENDED}{records[keys.CHILD + call]}"


def child_end_record(ended: Finished[object] | Failed) -> dict[str, object]:
    """Returns the value of the `ended:` record that a child sends to the parent."""
    if isinstance(ended, Finished):
        ended = read_outcome(ended.value)
    if isinstance(ended, Finished):
        return {"value": ended.value}
    kind = "Cancelled" if ended.cancelled else "Failed"
    return RecordedFailure(kind, ended.reason).as_record() | as_field(details_of(ended))


def read_child_result(record: object) -> Finished[object] | None:
    """Reads the result in an `ended:` record; `None` if the child has not finished."""
    match record:
        case {"value": object() as result}:
            return Finished(result)
        case _:
            return None


def child_failure_kind(record: object) -> str:
    """Returns "Failed", "Cancelled" or "Deleted" for an `ended:` record; "" for a result."""
    if not isinstance(record, Mapping):
        return ""
    fields = cast("Mapping[str, object]", record)  # the engine writes text keys only
    return str(fields.get("kind", ""))


def parent_record(workflow: str, call: str, life: object = None) -> list[object]:
    """Returns the value of a child's `parent:` record. `life` is the parent's `life:` record."""
    return [workflow, call] if life is None else [workflow, call, life]


def starting_link(workflow: str, records: History) -> object:
    """Returns the `parent:` value of the call that has started a workflow, or `None` if none has.

    A call that is refused because the id is taken also writes `parent:`, but not as the first
    record.
    """
    if next(iter(records), None) == keys.PARENT:
        return records[keys.PARENT]
    with suppress(NotParsed):  # an unreadable record must not keep a workflow from ending
        note = records[keys.STARTED] if keys.STARTED in records else None
        if is_dict(note) and is_dict(links := note.get(LINK)):
            # The lookup is by id, because a stored fork may have the `life:start` of its source.
            return links.get(workflow)
    return None


def parent_life(records: History) -> object:
    """Returns the parent's run id (its `life:` value) in a child's `parent:` record, if any."""
    match records[keys.PARENT]:
        case [str(), str(), object() as life]:
            return life
        case _:
            return None


def parent_of(records: History) -> str | None:
    """Returns the id of the workflow that waits for this workflow, or `None`."""
    if keys.PARENT not in records:
        return None
    match records[keys.PARENT]:
        case [str(parent), str()] | [str(parent), str(), object()]:
            return parent
        case _:
            return None


def has_left_child(parent: History, child: History) -> bool:
    """Returns whether the run that started a child has finished, or has continued as new."""
    if keys.OUTCOME in parent:
        return True
    life = parent[keys.LIFE] if keys.LIFE in parent else None
    link = child[keys.PARENT]
    return life is not None and is_list(link) and list(link[2:]) != [life]
