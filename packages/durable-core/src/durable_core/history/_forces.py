"""Which records still guard a workflow after a forced retry. Both engines ask here.

    charge, FORCED, log, note [log, charge, packed]  # a later rename of `charge` is held

[RUN-HISTORY-FORCED] A forced retry excuses the records before it. As a turn ends, a worker notes
    the calls that the workflow has made since, and their records count again, in the order of the
    note. A call that a noted pass has skipped stays excused, also if a rollback makes it again.
    Unless the workflow pauses, a call is noted only if it, or a later one, has begun new work.

Reason for RUN-HISTORY-FORCED: The operator has accepted one change of the code, and not each later
one. After a step has raised, the function may make calls that the next pass will not get to.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.history._formats import BACKOFF, FORCED, IN_HANDLER, History

# Every release skips this prefix, and none takes it for progress or for a lost worker.
REACHED = f"{BACKOFF}reached:"
"""Followed by a fencing token: the list of the calls that were made after a forced retry."""


def guarding_keys(records: History, in_order: Sequence[str]) -> Iterator[str]:
    """Yields the keys that no forced retry excuses, newest first. `in_order` has all keys."""
    noted: set[str] = set()
    for position in reversed(range(len(in_order))):
        key = in_order[position]
        if key.startswith(FORCED):
            return
        if key.startswith(REACHED):
            calls = [call for call in _read_note(records, key) if call not in noted]
            noted.update(calls)
            yield from reversed(_keys_of(calls, in_order[:position]))
        elif not noted or _call_of(key) not in noted:
            yield key


def since_force(records: History) -> list[str]:
    """Returns the keys after the last forced retry, newest first. Without one, that is all keys."""
    return list(takewhile(lambda key: not key.startswith(FORCED), reversed(list(records))))


def noted_calls(records: History, recent: Collection[str]) -> set[str]:
    """Returns the calls that the notes among the `recent` keys name."""
    return {call for key in recent if key.startswith(REACHED) for call in _read_note(records, key)}


def calls_to_note(
    records: History, made: Sequence[str], tried: Collection[str], *, is_paused: bool
) -> list[str]:
    """Returns the next note of a forced workflow, or an empty list if that would change nothing.

    `made` are the calls of the pass, and `tried` the steps that have begun and have no result.
    """
    recent = since_force(records)
    if not is_paused:
        made = made[: _count_upto_last(made, {*map(_call_of, recent), *tried})]
    if not (noted := noted_calls(records, recent)):
        return list(made)
    further = made[_count_upto_last(made, noted) :]
    excused = {_call_of(key) for key in set(records).difference(recent)}
    return [] if excused.isdisjoint(further) else list(further)


def _count_upto_last(calls: Sequence[str], wanted: Collection[str]) -> int:
    return max((count for count, call in enumerate(calls, 1) if call in wanted), default=0)


def _keys_of(calls: Sequence[str], in_order: Sequence[str]) -> list[str]:
    by_call: defaultdict[str, list[str]] = defaultdict(list)
    for key in in_order:
        by_call[_call_of(key)].append(key)
    return [key for call in calls for key in by_call[call]]


def _call_of(key: str) -> str:
    return keys.call_of(key).removeprefix(keys.ANSWERED).removeprefix(IN_HANDLER)


def _read_note(records: History, key: str) -> list[str]:
    return cast("list[str]", records[key])  # the cast holds because only the engines write it
