"""Forks: a new workflow begins with what another one had recorded before one of its steps."""

from collections.abc import Collection, Mapping
from datetime import datetime
from itertools import takewhile
from typing import TypeVar, cast

from durable_core import keys, status
from durable_core.codec import first_by_value
from durable_core.contract import Catalog, Durable, Failed, Listed, Torn, Written
from durable_core.deprecation import current_store
from durable_core.errors import EffectTorn, shortened
from durable_core.sealing import CODEC_NOTE
from durable_core.signalling import carrier, is_signal, unread_signals
from durable_flow._fork_order import closing_note

__all__ = ["fork"]

E = TypeVar("E")

# prefixes of the keys that hold a call's result
_GIVEN = ("", keys.FAILED, keys.SLEEP, keys.CLOCK, keys.READ)
# prefixes of what a call records before its result
_LEFT = (keys.START, keys.UNTIL, keys.CHILD, f"{keys.AGAIN}1:")
# plain names in data format 1
_RESERVED_LATER = (keys.CANCEL, keys.CANCELLED, keys.PARENT, keys.CHILD, keys.AGAIN, keys.LIFE)


async def fork(durable: Durable[E], source: str, new: str, /, *, before: str) -> None:
    """Starts a workflow with the records that another one had before one of its calls.

    The other one stays as it is.

    [RUN-FORK] Entries keep their keys. `start:`, `until:`, `child:` and `again:` are copied only
        with the result of their call, or when it has failed for good. Records that say who started
        the workflow, or how it crashed, began again, was cancelled or ended, are never copied.
        `new` is empty or holds a prefix of what is copied, so that a fork that broke off can be
        repeated.
    [RUN-FORK-WAIT] A fork before a wait keeps the calls that preceded the wait, even if its answer
        was stored before them. It keeps no answer and no signal for that wait.
    [RUN-FORK-ORDER] Up to the fork point the new workflow takes the same path: it has the order of
        parallel calls, what `run.patched` answered, and the mark of data format 1. After that point
        it is free. `life:fork` tells copied results of steps from answers.

    Args:
        durable: The store. The new workflow runs in its queue.
        source: The id of the workflow to copy from.
        new: The id of the new workflow.
        before: The name of a step, a wait or any other call, or any key that `load` shows. This
            call runs again.

    Raises:
        ValueError: `source` has no such key, or no worker has recorded where that wait is, or `new`
            holds something else.
        EffectTorn: A record that would be copied is torn.

    Example:
        await fork(store, "quote/1", "quote/1b", before="price")
    """
    keys.check_workflow(source)
    keys.check_workflow(new)
    durable = current_store(durable)
    checkpointer = durable.checkpointer
    history = await checkpointer.history(source)
    records = {key: written.value for key, written in history.items()}
    await _check_position_is_known(durable, source, history, before)
    copied = copied_before(source, records, before, _preceding(history, before))
    copied |= _fork_mark(history, copied)
    held = list(await checkpointer.load(new))
    if held != list(copied)[: len(held)]:
        raise ValueError(
            f"{new!r} holds records that this fork does not begin with: fork into an id of its own"
        )
    for key, value in copied.items():
        if not first_by_value(
            checkpointer, value, await checkpointer.supply(new, key, value)
        ).first:
            raise ValueError(
                f"{new!r} holds another value under {key!r} than {source!r}: fork into an id of "
                "its own"
            )
    if list(await checkpointer.load(new)) != list(copied):
        raise ValueError(
            f"{new!r} was written by somebody else meanwhile: fork into an id of its own"
        )
    await durable.scheduler.make_due(new)


def copied_before(
    source: str, records: Mapping[str, object], before: str, preceding: Collection[str] = ()
) -> dict[str, object]:
    """Returns what a fork copies, in order.

    `preceding` are records that lie behind an early answer and precede its wait.
    """
    taken = {
        key: records[key]
        for key in _taken(records, _cut(source, records, before), frozenset(preceding))
    }
    of_format_1 = takewhile(keys.FORMAT.__ne__, records) if keys.FORMAT in records else ()
    old_steps = {key for key in of_format_1 if key.startswith(_RESERVED_LATER)}
    if keys.FORMAT in records:  # and those that it has run since
        old_steps |= {
            key for key in taken if key.startswith(_RESERVED_LATER) and _is_later_step(key)
        }
    copied = {
        key: value for key, value in taken.items() if key in old_steps or _is_copied(key, taken)
    }
    for key, value in copied.items():
        if isinstance(value, Torn):
            raise EffectTorn(source, key, value.reason)
    _merge_signals(taken, copied, before)
    copied |= closing_note(
        copied, lambda call: _has_result(call, records) and not _has_result(call, copied)
    )
    if keys.FORMAT in records:  # if it lies behind the cut, all copies are of the old format
        copied.setdefault(keys.FORMAT, records[keys.FORMAT])
    return copied


def _is_later_step(key: str) -> bool:
    """Says whether a key behind the mark of a migration can only be the name of a step, although
    its prefix is reserved.
    """
    return keys.is_former_name(key) and not key.startswith(keys.CHILD)


def _results(call: str, records: Mapping[str, object]) -> set[str]:
    """Returns the keys that may hold the result of a call."""
    return {prefix + call for prefix in _GIVEN} | {f"{keys.ENDED}{records.get(keys.CHILD + call)}"}


def _has_result(call: str, records: Mapping[str, object]) -> bool:
    return any(key in records for key in _results(call, records))


def _cut(source: str, records: Mapping[str, object], before: str) -> int:
    """Returns the position of a call's result or, where it has none, of the first record that it
    left.
    """
    left = {prefix + before for prefix in _LEFT}
    found = [
        position
        for known in (_results(before, records), left)
        for position, key in enumerate(records)
        if key in known
    ]
    if not found:
        raise ValueError(f"workflow {source!r} has no record {before[:80]!r} to fork before")
    return found[0]


def _taken(records: Mapping[str, object], cut: int, preceding: frozenset[str]) -> list[str]:
    """Returns the keys before the cut, those in `preceding`, and what belongs to the whole workflow
    and lies among these.
    """
    names = list(records)
    taken, left = names[:cut], set(preceding)
    for key in names[cut + 1 :] if preceding else ():
        is_shared = key.startswith((keys.INBOX, keys.LIFE))
        if key in left or (is_shared and (left or key.startswith((keys.ORDER, keys.PATCH)))):
            taken.append(key)
            left.discard(key)
        elif not left and not is_shared:
            break
    return taken


def _is_copied(key: str, taken: Mapping[str, object]) -> bool:
    """Says whether a key before the cut is copied. [CKP-KEY-RESERVED]"""
    call = key.partition(":")[2]
    if key.startswith(keys.CHILD):
        return f"{keys.ENDED}{taken[key]}" in taken
    if key.startswith(keys.AGAIN):
        call = call.partition(":")[2]
    if key.startswith((keys.START, keys.UNTIL, keys.AGAIN)):
        return any(given + call in taken for given in _GIVEN) or _has_failed_for_good(call, taken)
    if key.startswith(keys.LIFE):
        return key.startswith((keys.ORDER, keys.PATCH, keys.FORMAT, CODEC_NOTE))
    return not key.startswith((keys.OUTCOME, keys.BEGAN, keys.CANCEL, keys.CANCELLED, keys.PARENT))


def _has_failed_for_good(call: str, taken: Mapping[str, object]) -> bool:
    """Says whether the last record of a step's attempts says that no further attempt is due.

    Clauses: [RUN-STEP-RETRY]
    """
    last = 0
    while f"{keys.AGAIN}{last + 1}:{call}" in taken:
        last += 1
    match taken.get(f"{keys.AGAIN}{last}:{call}"):
        case {"due": None}:
            return True
        case _:
            return False


def _merge_signals(taken: Mapping[str, object], copied: dict[str, object], before: str) -> None:
    """Replaces the signals among the copies with one entry that holds the unread ones, except those
    for the fork point.
    """
    entries = [
        key for key, value in copied.items() if key.startswith(keys.INBOX) and is_signal(value)
    ]
    unread = [signal for signal in unread_signals(taken, read=taken) if signal.key != before]
    if unread:
        copied[entries.pop()] = carrier(unread)
    for entry in entries:
        del copied[entry]


def _answers(history: Mapping[str, Written]) -> set[str]:
    """Returns the keys that a client wrote.

    In a fork no copy has a token, and its mark says which ones those were.
    """
    answers: set[str] = set()
    for key, written in history.items():
        if key == keys.FORK:
            answers = set(cast("list[str]", written.value))  # as `_fork_mark` wrote it
        elif written.token is None:
            answers.add(key)
    return answers


def _fork_mark(history: Mapping[str, Written], copied: Mapping[str, object]) -> dict[str, object]:
    """Returns the record that tells copied results from answers; nothing if no result of a step is
    copied.
    """
    answers = _answers(history)
    plain = [key for key in copied if key != keys.INPUT and not keys.is_reserved(key)]
    return (
        {} if answers.issuperset(plain) else {keys.FORK: [key for key in plain if key in answers]}
    )


def _preceding(history: Mapping[str, Written], before: str) -> list[str]:
    """Returns the records that lie behind the answer to a wait, and yet precede that wait."""
    if before not in history or before == keys.INPUT or keys.is_reserved(before):
        return []
    names = list(history)
    later = names[names.index(before) + 1 :]
    if keys.ASKED + before in history:
        found = cast("list[str]", history[keys.ASKED + before].value)  # as the worker wrote it
    elif keys.UNTIL + before in later:
        # a worker of version 0.1 records no position, but the deadline marks it
        found = later[: later.index(keys.UNTIL + before)]
    elif history[before].token is None:
        # and so do the steps that were running when the answer came
        found = [key for key in later if _began_before(history[key], history[before].at)]
    else:
        found = []
    wanted = {keys.INPUT, *found}
    return [key for key in later if key in wanted]


def _began_before(step: Written, moment: datetime) -> bool:
    return step.took is not None and step.at - step.took < moment


async def _check_position_is_known(
    durable: Durable[E], source: str, history: Mapping[str, Written], before: str
) -> None:
    """Refuses to run steps again that may precede an answer which a worker of version 0.1 could not
    parse.
    """
    if (
        before not in history
        or keys.ASKED + before in history
        or keys.OUTCOME in history
        or before not in _answers(history)
    ):
        return
    names = list(history)
    known = _preceding(history, before)
    steps = [
        key
        for key in names[names.index(before) :]
        if history[key].took is not None and key not in known
    ]
    if not steps:
        return
    ended = (
        await status(durable, source)
        if isinstance(durable, Catalog)
        else await durable.result(source)
    )
    reason = ended.reason if isinstance(ended, Failed | Listed) else None
    # That version leaves only this text, which is frozen with it.
    if reason is not None and f"NotParsed: {before!r} of workflow {source!r}" in reason:
        raise ValueError(
            f"a fork of {source!r} before {before!r} would run {shortened(steps)} again, which "
            "may precede that wait: revive or wake the workflow first, so that a worker records "
            "where the wait is"
        )
