"""Which part of a history a fork at a call copies. `_forks` has the rules for single records."""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from durable_core import keys
from durable_core.contract import Torn, Written
from durable_core.errors import EffectTorn, NotParsed
from durable_flow.runtime.history._forks import (
    PATH_MARKERS,
    answer_keys,
    answer_markers,
    fork_mark,
    is_copied_by_fork,
    preceding_wait,
    start_without_options,
    steps_with_reserved_names,
)
from durable_flow.runtime.history._order import truncate_order
from durable_flow.runtime.history._results import has_result, progress_keys, result_keys
from durable_flow.runtime.history.reader._fork_signals import keep_pending_signals


class LayerMarkers(NamedTuple):
    """The prefixes of the records that features add to a history, such as those of a saga's blocks.

    Attributes:
        block_end: Copied if it precedes the fork point.
        step_begun: Followed by the name of a step, and copied only with that step's result.
        uncopied: Never copied, although they look like steps of data format 1.
        requests: Sent to the workflow from outside, and never copied.
    """

    block_end: str
    step_begun: str
    uncopied: tuple[str, ...]
    requests: tuple[str, ...]


def records_of_fork(
    source: str, history: Mapping[str, Written], before: str, layer: LayerMarkers
) -> dict[str, object]:
    """Returns the records that a fork before a call begins with, in order.

    Raises: `ValueError` if the history has no such call, and `EffectTorn`.
    """
    records = {key: written.value for key, written in history.items()}
    copied = copied_before(source, records, before, layer, preceding_wait(history, before))
    copied |= answer_markers(history, copied, before)
    copied |= start_without_options(source, records)
    return copied | fork_mark(history, copied)


def steps_of_unknown_side(history: Mapping[str, Written], wait: str) -> list[str]:
    """Returns the steps that were stored after a wait's signal, and may yet precede the wait.

    Which came first is unknown until a pass has recorded where it reached the wait.
    """
    if wait not in answer_keys(history) or wait not in history:
        return []
    if keys.ASKED + wait in history or keys.OUTCOME in history:
        return []
    names = list(history)
    later = names[names.index(wait) :]
    known = preceding_wait(history, wait)
    return [key for key in later if history[key].took is not None and key not in known]


def copied_before(
    source: str,
    records: Mapping[str, object],
    before: str,
    layer: LayerMarkers,
    preceding: Collection[str] = (),
) -> dict[str, object]:
    """Returns the records that a fork copies, in order.

    `preceding` are the keys that were stored after an early signal, but before the workflow reached
    the signal's wait.
    """
    cut = _fork_point(source, records, before)
    taken = {
        key: records[key] for key in _candidate_keys(records, cut, frozenset(preceding), layer)
    }
    possible_steps = [key for key in taken if not key.startswith(layer.uncopied)]
    old_steps = steps_with_reserved_names(records, possible_steps)
    copied = {
        key: value
        for key, value in taken.items()
        if key in old_steps or _is_copied(key, taken, layer)
    }
    for key, value in copied.items():
        if isinstance(value, Torn):
            raise EffectTorn(source, key, value.reason)
    keep_pending_signals(taken, copied, before)
    copied |= _end_of_order(source, records, copied)
    if keys.FORMAT in records:
        # If the migration's marker follows the fork point, all copied records are of data format 1.
        copied.setdefault(keys.FORMAT, records[keys.FORMAT])
    return copied


def _end_of_order(
    source: str, records: Mapping[str, object], copied: Mapping[str, object]
) -> dict[str, object]:
    """Returns the record that ends the copied order at the fork point, if any. [RUN-FORK-ORDER]"""

    def runs_again(call: str) -> bool:
        return has_result(records, call) and not has_result(copied, call)

    try:
        return truncate_order(source, copied, runs_again)
    except NotParsed as refused:
        raise ValueError(
            "the recorded order of parallel calls has a form that this version of "
            "durable-flow cannot fork"
        ) from refused


def _fork_point(source: str, records: Mapping[str, object], before: str) -> int:
    """Returns the position of a call's result or, without a result, of the call's first record."""
    for wanted in result_keys(records, before), progress_keys(before):
        for position, key in enumerate(records):
            if key in wanted:
                return position
    raise ValueError(f"workflow {source!r} has no record {before[:80]!r} to fork before")


def _candidate_keys(
    records: Mapping[str, object], cut: int, preceding: frozenset[str], layer: LayerMarkers
) -> list[str]:
    """Returns the keys before index `cut`, plus `preceding` and the messages and markers there."""
    names = list(records)
    taken = names[:cut]
    if not preceding:
        return taken
    remaining = set(preceding)
    for key in names[cut + 1 :]:
        if key in remaining:
            taken.append(key)
            remaining.remove(key)
        elif key.startswith(layer.block_end):
            # The saga block that ends here may contain the wait at the fork point.
            continue
        elif key.startswith((keys.INBOX, keys.LIFE)):
            # Messages and markers belong to the whole workflow, and not to one call.
            if remaining or key.startswith(PATH_MARKERS):
                taken.append(key)
        elif not remaining:
            break
    return taken


def _is_copied(key: str, taken: Mapping[str, object], layer: LayerMarkers) -> bool:
    """Returns whether a key before the fork point is copied. [CKP-KEY-RESERVED]"""
    if key.startswith(layer.requests):
        return False
    if key.startswith(layer.step_begun):
        # With this marker and no result, the fork would run the step even after a cancellation.
        return has_result(taken, key.removeprefix(layer.step_begun))
    return key.startswith(layer.block_end) or is_copied_by_fork(key, taken)
