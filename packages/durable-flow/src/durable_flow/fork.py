"""Forks: a new workflow begins with what another one had recorded before one of its steps."""

from collections.abc import Mapping
from typing import TypeVar

from durable_core import keys
from durable_core.codec import first_by_value
from durable_core.contract import Durable, Torn
from durable_core.deprecation import current_store
from durable_core.errors import EffectTorn

__all__ = ["fork"]

E = TypeVar("E")

_GIVEN = ("", keys.FAILED, keys.SLEEP, keys.CLOCK, keys.READ)  # prefixes of the keys that hold a call's result
_LEFT = (keys.START, keys.UNTIL, keys.CHILD, f"{keys.AGAIN}1:")  # prefixes of what a call records before its result


async def fork(durable: Durable[E], source: str, new: str, /, *, before: str) -> None:
    """Begins a workflow with the records that another had before one of its steps, and lets it run.

    `before` is the name of a step, a sleep or any other call, or any key that `load` shows.

    [RUN-FORK] Entries keep their keys. `start:`, `until:`, `child:` and `again:` are copied only with the result of their call,
        or when it has failed for good. Records that say who started the workflow, or how it crashed, began again, was cancelled
        or ended, are never copied. `new` is empty or holds a prefix of what is copied, so that a fork that broke off can be
        repeated.

    Raises: `ValueError` when `source` has no such key or `new` holds something else; `EffectTorn` when a copied key is torn.
    """
    keys.check_workflow(source)
    keys.check_workflow(new)
    checkpointer = durable.checkpointer
    copied = copied_before(source, await checkpointer.load(source), before)
    held = list(await checkpointer.load(new))
    if held != list(copied)[: len(held)]:
        raise ValueError(f"{new!r} holds records that this fork does not begin with: fork into an id of its own")
    for key, value in copied.items():
        if not first_by_value(checkpointer, value, await checkpointer.supply(new, key, value)).first:
            raise ValueError(f"{new!r} holds another value under {key!r} than {source!r}: fork into an id of its own")
    if list(await checkpointer.load(new)) != list(copied):
        raise ValueError(f"{new!r} was written by somebody else meanwhile: fork into an id of its own")
    await current_store(durable.scheduler).make_due(new)


def copied_before(source: str, records: Mapping[str, object], before: str) -> dict[str, object]:
    """Returns what a fork copies, in order."""
    names = list(records)[: _cut(source, records, before)]
    taken = {key: records[key] for key in names}
    copied = {key: value for key, value in taken.items() if key == keys.FORMAT or _is_copied(key, taken)}
    if keys.FORMAT in records:  # it ends the records of format 1, also where the cut is among them
        copied.setdefault(keys.FORMAT, 1)
    for key, value in copied.items():
        if isinstance(value, Torn):
            raise EffectTorn(source, key, value.reason)
    return copied


def _cut(source: str, records: Mapping[str, object], before: str) -> int:
    """Returns the position of a call's result or, where it has none, of the first record that it left."""
    given = {prefix + before for prefix in _GIVEN} | {f"{keys.ENDED}{records.get(keys.CHILD + before)}"}
    left = {prefix + before for prefix in _LEFT}
    found = [position for known in (given, left) for position, key in enumerate(records) if key in known]
    if not found:
        raise ValueError(f"workflow {source!r} has no record {before[:80]!r} to fork before")
    return found[0]


def _is_copied(key: str, taken: Mapping[str, object]) -> bool:
    """Says whether a key before the cut is copied. [CKP-KEY-RESERVED]"""
    call = key.partition(":")[2]
    if key.startswith(keys.CHILD):
        return f"{keys.ENDED}{taken[key]}" in taken
    if key.startswith(keys.AGAIN):
        call = call.partition(":")[2]
    if key.startswith((keys.START, keys.UNTIL, keys.AGAIN)):
        return any(given + call in taken for given in _GIVEN) or _has_failed_for_good(call, taken)
    return not key.startswith((keys.OUTCOME, keys.BEGAN, keys.CANCEL, keys.CANCELLED, keys.PARENT, keys.LIFE))


def _has_failed_for_good(call: str, taken: Mapping[str, object]) -> bool:
    """Says whether the last record of a step's attempts says that no further attempt is due. [RUN-STEP-RETRY]"""
    last = 0
    while f"{keys.AGAIN}{last + 1}:{call}" in taken:
        last += 1
    match taken.get(f"{keys.AGAIN}{last}:{call}"):
        case {"due": None}:
            return True
        case _:
            return False
