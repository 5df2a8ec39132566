"""Which of the records before its fork point a fork copies, and what it adds. [RUN-FORK]

A fork copies what has decided the workflow's path, and nothing about how the source was started,
crashed, retried, cancelled or ended. So a marker is left out unless this module lists it.
`durable_flow.fork` decides where the fork point is.
"""

from collections.abc import Collection, Mapping
from datetime import datetime
from itertools import takewhile
from typing import cast

from durable_core import keys
from durable_core.contract import Written
from durable_core.engines.records import IN_HANDLER, History, exhausted_key
from durable_core.engines.values import is_list
from durable_core.history.sealing import CODEC_NOTE
from durable_flow.runtime.history._by_hand import BY_HAND, MISTYPED
from durable_flow.runtime.history._cancellation import DISMISSED, GIVE_UP
from durable_flow.runtime.history._children import LINK, child_of, end_key
from durable_flow.runtime.history._context import CONTEXT, context_of, with_context
from durable_flow.runtime.history._reads import noted_before_wait
from durable_flow.runtime.history._records import format_1_keys
from durable_flow.runtime.history._results import RESULT_PREFIXES, progress_keys, result_keys
from durable_flow.runtime.history._revivals import REVIVED
from durable_flow.runtime.history._snoozes import END_SNOOZE
from durable_flow.runtime.history.bad_ends import _BAD_END  # pyright: ignore[reportPrivateUsage]
from durable_flow.runtime.history.signals import signals_in
from durable_flow.runtime.history.starts import StartNote

PATH_MARKERS = (keys.ORDER, keys.PATCH)
"""The markers that a replay needs to take the same path."""

_COPIED_MARKERS = (*PATH_MARKERS, keys.FORMAT, CODEC_NOTE)
# Each of these prefixes is followed by another record's key, and is copied with that record.
_COPIED_WITH_RECORD = (keys.TAGGED, keys.ANSWERED, keys.REFUSED, MISTYPED)
_COPIED_WITH_END = (keys.START, keys.UNTIL, keys.AGAIN)  # copied only if their call has ended
_NEVER_COPIED = (
    keys.OUTCOME,
    keys.BEGAN,
    keys.PARENT,
    keys.CANCEL,
    keys.CANCELLED,
    GIVE_UP,
    DISMISSED,
    REVIVED,
    END_SNOOZE,
)
# Prefixes that data format 1 did not reserve, so that a step's name may begin with one.
_RESERVED_LATER = (keys.CANCEL, keys.CANCELLED, keys.PARENT, keys.CHILD, keys.AGAIN, keys.LIFE)


def is_copied_by_fork(key: str, taken: History) -> bool:
    """Returns whether one of the records that are `taken` up to the fork point is copied."""
    call = keys.call_of(key)
    if key.startswith(keys.CHILD):
        return end_key(child_of(taken, call)) in taken
    if key.startswith(_COPIED_WITH_END):
        # `has_result` would be wrong here. It also counts a child's `ended:` record, which has only
        # the child's first end, and the call's attempts came after that.
        has_ended = any(prefix + call in taken for prefix in RESULT_PREFIXES)
        return has_ended or exhausted_key(taken, call) is not None
    if key.startswith(IN_HANDLER):
        # `True` exempts a call, such as one inside a step, from being reached by a replay. Without
        # the marker, the fork would have to reach that call.
        return taken[key] is True
    for prefix in _COPIED_WITH_RECORD:
        if key.startswith(prefix):
            return key.removeprefix(prefix) in taken
    if key.startswith(keys.LIFE):
        return key.startswith(_COPIED_MARKERS)
    return not key.startswith(_NEVER_COPIED)


def steps_with_reserved_names(records: Mapping[str, object], taken: Collection[str]) -> set[str]:
    """Returns the steps of a workflow of data format 1 whose names look like engine records."""
    if keys.FORMAT not in records:
        return set()
    migrated = format_1_keys(records)
    # After the migration, keys with these prefixes count as the engine's, although a step may have
    # such a name.
    of_engine = (keys.CHILD, _BAD_END)
    later = {key for key in taken if keys.is_former_name(key) and not key.startswith(of_engine)}
    return {key for key in migrated | later if key.startswith(_RESERVED_LATER)}


# The options of the start [RUN-FORK-OPTIONS]


def start_without_options(source: str, records: Mapping[str, object]) -> dict[str, object]:
    """Returns a fork's `life:start` record: the source's without the start options.

    What remains is, for example, how a job was called.
    """
    # A start writes a dict here, or nothing.
    note = cast("Mapping[str, object]", records.get(keys.STARTED) or {})
    # The context and the `BY_HAND` flag are dropped because they may belong to an earlier run.
    dropped = {CONTEXT, BY_HAND, LINK, *StartNote.__annotations__}
    others = {name: note[name] for name in note if name not in dropped}
    others = with_context(others, context_of(source, records, signals_in(records)))
    return {keys.STARTED: others} if others else {}


# The `life:fork` record, which tells copied step results from copied signals [RUN-FORK-ORDER]


def fork_mark(history: Mapping[str, Written], copied: Mapping[str, object]) -> dict[str, object]:
    """Returns the `life:fork` record, which lists the copied values that a client had written.

    Returns an empty dict if no step result is copied, since there is nothing to tell apart.
    """
    answers = answer_keys(history)
    plain = [key for key in copied if key != keys.INPUT and not keys.is_reserved(key)]
    if answers.issuperset(plain):
        return {}
    return {keys.FORK: [key for key in plain if key in answers]}


def answer_keys(history: Mapping[str, Written]) -> set[str]:
    """Returns the keys that a client wrote, which have no fencing token.

    In a fork no copied record has a token, so `life:fork` lists those that a client wrote. If that
    record is unreadable, each copy counts as a step result.
    """
    answers: set[str] = set()
    for key, written in history.items():
        if key == keys.FORK:
            answers = set(map(str, written.value)) if is_list(written.value) else set[str]()
        elif written.token is None:
            answers.add(key)
    return answers


def copied_from_pass(records: History) -> set[str]:
    """Returns the keys that a fork has copied, and that no client had written.

        await run.patched("audit")  # added, and must be `False`
        await run.step("charge", charge)  # a fork has copied its record

    The copy has no fencing token, and so would look like a signal that no pass has read.
    Test: `test_a_step_that_a_fork_has_copied_counts_as_progress`.
    """
    if keys.FORK not in records or not is_list(answers := records[keys.FORK]):
        return set()
    return set(takewhile(keys.FORK.__ne__, records)) - set(map(str, answers))


# Signals that were stored before the workflow reached their waits [RUN-FORK-WAIT]


def answer_markers(
    history: Mapping[str, Written], copied: Mapping[str, object], before: str
) -> dict[str, object]:
    """Returns markers for the signals that the source read before the fork point. [RUN-PATCHED]

    In the source, the record of a later call proves that a signal was read. The fork may lack that
    record, because the later call may be the one that runs again. A signal counts as read unless
    the source has recorded that the call at the fork point precedes the signal's wait.
    """
    answers = answer_keys(history)
    records = {key: written.value for key, written in history.items()}
    of_fork_point = result_keys(records, before) | progress_keys(before)
    if answers.issuperset(of_fork_point & records.keys()):
        # A client wrote the fork point's record, so its position does not show how far a pass had
        # come.
        return {}
    markers: dict[str, object] = {}
    later_results: set[str] = set()
    for key in reversed(list(copied)):
        if key not in answers and not key.startswith(keys.LIFE):
            later_results.add(key)
        elif key != keys.INPUT and not keys.is_reserved(key):
            preceding = set(noted_before_wait(records, key) or ())
            if of_fork_point.isdisjoint(preceding) and later_results <= preceding:
                markers[keys.ANSWERED + key] = None
    return markers


def preceding_wait(history: Mapping[str, Written], before: str) -> list[str]:
    """Returns the keys that were stored after a wait's signal, but before the wait was reached."""
    if before not in history or before == keys.INPUT or keys.is_reserved(before):
        return []
    names = list(history)
    later = names[names.index(before) + 1 :]
    records = {key: written.value for key, written in history.items()}
    if (noted := noted_before_wait(records, before)) is not None:
        found = noted
    elif keys.UNTIL + before in later:
        # No pass has noted where the wait began, but the record of its timeout was written then.
        found = later[: later.index(keys.UNTIL + before)]
    elif history[before].token is None:
        # The steps that were already running when the signal arrived count as preceding the wait.
        found = [key for key in later if _began_before(history[key], history[before].at)]
    else:
        found = []
    wanted = {keys.INPUT, *found}
    return [key for key in later if key in wanted]


def _began_before(step: Written, moment: datetime) -> bool:
    return step.took is not None and step.at - step.took < moment
