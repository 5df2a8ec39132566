"""How sagas are stored.

Once a block has an undo, `life:saga-entered:<number>` lists the first one before the workflow's
next step, child or pause. It has the form of `life:saga-open:` below, and only serves
operators and `Failed.saga`. A later one lists that undo alone if the block has completed, but a
retry may go another way.

A block that completes leaves one marker, unless the workflow returns without a further call.
The undone blocks of a workflow are numbered from 1. Each leaves these records, in this order:

| name | meaning |
| --- | --- |
| `durable:undoing 1` | the `Decision`: no call of the block goes on |
| `durable:stopping 1` | the block's children have ended; left out if it has none |
| `undo: refund` | one undo has succeeded, unless the value has the field `LEFT_OUT` |
| `durable:undone 1` | each undo has succeeded, or was left out or given up |

A pass that fails inside a block writes `life:saga-open:<number>`, which only informs operators. It
lists what has changed since the last such marker: each undo with its `OpenBlock`, or alone if it is
no longer owed. The block's end voids these. If a deploy has changed its first undo by then, the
block also writes `life:saga-closed:<that undo>`.

A stored history may have `life:saga-waits:<first undo>` in place of `life:saga-entered:`.

A stored history may have `life:saga-abandoned:<number>`, with the first undo of each block whose
bug the workflow had caught before it failed, or ended as cancelled without that undo.

The runtime reads these markers too, for `Failed.saga`.

A fork copies the calls of a saga like any others, and of its markers only that of a completion.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import MISSING, dataclass, fields, replace
from datetime import datetime
from itertools import dropwhile
from typing import Literal, NamedTuple, cast

from durable_core import keys
from durable_core.contract import Written
from durable_flow._saga.finish_records import AWAITS, BEGUN, SHUT, finishes_in
from durable_flow.runtime.history import History, last_attempt, next_attempt_key
from durable_flow.runtime.history._cancellation import STOPPING as STOPPING
from durable_flow.runtime.history._cancellation import UNDOING as UNDOING
from durable_flow.runtime.history._cancellation import given_up, has_ended_as_cancelled
from durable_flow.runtime.history._sagas import ABANDONED as ABANDONED
from durable_flow.runtime.history._sagas import AT_FINISH, LEFT_OPEN, abandoned_in, left_open
from durable_flow.runtime.history._sagas import CLOSED as CLOSED
from durable_flow.runtime.history._sagas import COMPLETED as COMPLETED
from durable_flow.runtime.history._sagas import ENTERED as ENTERED
from durable_flow.runtime.history._sagas import UNDONE as UNDONE
from durable_flow.runtime.history._sagas import ends_with_decision as ends_with_decision

WAITED = "life:saga-waits:"
UNDO = "undo: "
# The result of an optional undo that has failed has this field, with the last attempt.
LEFT_OUT = "left_out"
UNDONE_MESSAGE = "undone: "  # followed by the reason of the decision
FIRST_DECISION = f"{UNDOING}1"
FIRST_LEFT_OPEN = f"{LEFT_OPEN}1"
_DONE_ONCE = "life:saga-look:"
UNCOPIED_MARKERS = (
    ENTERED,
    LEFT_OPEN,
    CLOSED,
    WAITED,
    ABANDONED,
    AWAITS,
    SHUT,
    AT_FINISH,
    _DONE_ONCE,
)

CANCEL_UNDOES = (
    "Cancelling runs these undos, but a step without an undo stays done, so check first whether "
    "one took effect. If a shielded step is next, it may run even if it has not begun, and "
    "complete the saga. Use `durable cancel ID --give-up STEP` only if no step of its shield took "
    "effect"
)
BEFORE_FINISH = "Its saga has not reached its point of no return, so a cancellation undoes it"
NO_FORK_IN_SAGA = (
    "Do not fork a run inside a saga: the fork has other idempotency keys, so it cannot undo the "
    "steps that it has copied. Cancel the original, which runs its undos, and start a new run"
)

_HAS_FINISH = "finish"
_MOST_NAMED = 10


@dataclass(frozen=True)
class Decision:
    """The record that a block is undone, and all that a replay needs to undo it in the same way.

    Attributes:
        place: The block's position: its branch and its number within that branch, and the same
            for each block around it.
        depth: The number of blocks around it.
        calls: The first calls inside, each with the depth of its innermost block. A replay knows
            the block by any of these, or by any undo.
        undos: The names of the undos' steps, in the order of their declaration.
        adopted: Those of `undos` that inner blocks have declared, before a bug ended them.
        stopped: The calls that have raised `Stopped`.
        cancelled: The calls that have raised `Cancelled`.
        children: The calls that have started a child, or may have.
        follows_cancelled: Whether the workflow had got `Cancelled` before the decision.
        at: The time of the decision, in ISO format.
        kind: As `Undone.kind`. A stored decision may lack it, and the fields below.
        key: As `Undone.key`.
        is_at_end: Whether a bug had left the block, and the workflow function had ended since.
    """

    number: int
    reason: str
    place: str
    depth: int
    calls: dict[str, int]
    undos: list[str]
    adopted: list[str]
    stopped: list[str]
    cancelled: list[str]
    children: list[str]
    follows_cancelled: bool
    at: str
    kind: str = ""
    key: str = ""
    is_at_end: bool = False

    @property
    def stopping_key(self) -> str:
        """The name of the call that waits for the block's children."""
        return f"{STOPPING}{self.number}"

    @property
    def undone_key(self) -> str:
        """The name of the call that follows the last undo."""
        return f"{UNDONE}{self.number}"

    @property
    def decided_at(self) -> datetime:
        """When the decision was made."""
        return datetime.fromisoformat(self.at)

    @property
    def own_undos(self) -> set[str]:
        """The undos that the block itself has declared."""
        return set(self.undos).difference(self.adopted)

    @property
    def is_empty(self) -> bool:
        """Whether the block has failed before any call or undo of its own."""
        return not (self.calls or self.undos or self.stopped or self.cancelled or self.children)

    @property
    def message(self) -> str:
        """The reason of the block's `Undone`."""
        return UNDONE_MESSAGE + self.reason

    def open_call(self, records: History) -> str:
        """Returns the undo or the wait for children that is in progress, or `""` for none."""
        owed = self.owed(records)
        stopping = self.stopping_key
        if owed and self.children and stopping not in records and stopping not in given_up(records):
            return stopping
        failing = (undo for undo in owed if last_attempt(records, undo))
        return next(failing, owed[0] if owed else "")

    def describe(self, records: History) -> str:
        """Returns a sentence for `durable show` and the console."""
        left_out = self.left_out(records)
        if self.has_ended(records) or keys.OUTCOME in records:
            skipped = [undo for undo in self.undos if undo not in records]
            return f"Its saga was undone{_without([*skipped, *left_out])}: {self.reason}"
        said = f"Its saga is being undone ({self.reason}){_without(left_out)}"
        call = self.open_call(records)
        awaited = "the end of its children" if call.startswith(STOPPING) else repr(call)
        return f"{said}, and waits for {awaited}" if call else said

    def left_out(self, records: History) -> list[str]:
        """Returns the optional undos that have used up their attempts."""
        return [undo for undo in self.undos if undo in records and _last_attempt_in(records[undo])]

    def has_ended(self, records: History) -> bool:
        """Returns whether nothing is left to do for the block."""
        return self.undone_key in records

    def owed(self, records: History) -> list[str]:
        """Returns the undos that have neither ended nor been given up, the next one first."""
        if self.has_ended(records):
            return []
        waived = set(given_up(records))
        return [undo for undo in reversed(self.undos) if undo not in records and undo not in waived]


def decision_key(number: int) -> str:
    """Returns the key of a `Decision`."""
    return f"{UNDOING}{number}"


def read_decision(record: object) -> Decision:
    """Reads a record. It ignores the fields that a later release may add."""
    stored = cast("Mapping[str, object]", record)  # the fields, as the saga wrote them
    return Decision(*(stored.get(field.name, field.default) for field in fields(Decision)))  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]


def decisions_in(records: History) -> list[Decision]:
    """Returns the decisions of a workflow, the oldest first."""
    found = (records[key] for key in records if key.startswith(UNDOING))
    return [read_decision(record) for record in found if _is_decision(record)]


def _is_decision(record: object) -> bool:
    """Returns whether a record has the fields of a `Decision`.

    The key is no proof: a step may have the same name, and a client may lack the codec.
    """
    required = (field.name for field in fields(Decision) if field.default is MISSING)
    return isinstance(record, Mapping) and all(name in record for name in required)


def done_once_key(subject: str) -> str:
    """Returns the key of a marker that an action on a block's children has been done once."""
    import hashlib  # imported here, because code that only reads histories does not need it

    return _DONE_ONCE + hashlib.sha256(subject.encode()).hexdigest()[:32]


def dropped_in(records: History) -> set[str]:
    """Returns the undos that were given up."""
    undos = {undo for one in decisions_in(records) for undo in one.undos if undo not in records}
    return undos.intersection(given_up(records)) if undos else undos


def left_out_in(records: History) -> list[str]:
    """Returns the optional undos that have used up their attempts."""
    return [undo for one in decisions_in(records) for undo in one.left_out(records)]


def left_out_as_failures(history: Mapping[str, Written], records: History) -> Mapping[str, Written]:
    """Returns the history with each failed optional undo shown as a permanently failed step."""
    left_out = set(left_out_in(records))
    if not left_out:
        return history
    shown: dict[str, Written] = {}
    for key, written in history.items():
        if key in left_out:
            attempt = _last_attempt_in(written.value)
            shown[next_attempt_key(records, key)] = replace(written, value=attempt)
        else:
            shown[key] = written
    return shown


def _last_attempt_in(result: object) -> object:
    if not isinstance(result, Mapping):
        return None
    return cast("Mapping[str, object]", result).get(LEFT_OUT)


def bookkeeping_in(records: History) -> set[str]:
    """Returns the keys of a saga's own records, which the `describe` methods summarize."""
    prefixes = UNDOING, STOPPING, UNDONE
    undoing = {f"{prefix}{one.number}" for one in decisions_in(records) for prefix in prefixes}
    return undoing | {key for key in records if key.startswith(BEGUN)}


# Blocks that are not undone


class OpenBlock(NamedTuple):
    """What identifies a block that has opened, or in which a pass has failed.

    Attributes:
        first_call: May be empty.
        has_finish: Whether the block is known to have a `Saga.finish`, reached or not.
    """

    first_undo: str
    place: str
    first_call: str
    has_finish: bool = False

    def as_fields(self) -> list[str]:
        """Returns the fields that follow an undo's name in a marker."""
        flags = [_HAS_FINISH] if self.has_finish else []
        return [self.first_undo, self.place, self.first_call, *flags]


def open_markers(records: History) -> list[str]:
    """Returns the keys of the markers that passes wrote on failing in a block, the oldest first."""
    markers: list[str] = []
    while (key := f"{LEFT_OPEN}{len(markers) + 1}") in records:
        markers.append(key)
    return markers


def next_open_key(records: History) -> str:
    """Returns the key for the marker of the next failed pass."""
    return f"{LEFT_OPEN}{len(open_markers(records)) + 1}"


def open_changes(
    noted: Mapping[str, OpenBlock], owed: Mapping[str, OpenBlock], declared: Iterable[str]
) -> list[list[str]]:
    """Returns the value of a failed pass's marker: the undos whose state differs from `noted`.

    An undo that is `owed` is listed with its block, and any other by its name alone.
    """
    changed = (undo for undo in declared if owed.get(undo) != noted.get(undo))
    return [[undo, *owed[undo].as_fields()] if undo in owed else [undo] for undo in changed]


def noted_open(records: History, series: str = LEFT_OPEN) -> dict[str, OpenBlock]:
    """Returns the undos that the markers list as outstanding, each with its block.

    Blocks that are known to have ended are left out.
    """
    return {
        undo: OpenBlock(first_undo, place, first_call, _HAS_FINISH in flags)
        for undo, (first_undo, place, first_call, *flags) in left_open(records, series).items()
    }


def open_undos(records: History) -> list[str]:
    """Returns the undos of the open blocks in which a pass has failed, the next one first."""
    return [] if keys.OUTCOME in records else list(reversed(noted_open(records)))


def describe_waiting(records: History) -> str:
    """Returns a sentence on a block that is open, although no pass has failed in it, or `""`.

    A block with a decision or a `finish` has a sentence of its own.
    """
    waited = [key.removeprefix(WAITED) for key in records if key.startswith(WAITED)]
    waited += noted_open(records, ENTERED)
    if not waited or keys.OUTCOME in records:
        return ""
    described = {undo for one in decisions_in(records) for undo in one.undos}
    described |= {one.first_undo for one in finishes_in(records) if one.answer != "refused"}
    for undo in reversed(waited):
        has_ended = COMPLETED + undo in records or CLOSED + undo in records
        if not has_ended and undo not in described:
            return f"It has begun a saga, with undos such as {undo!r}"
    return ""


@dataclass(frozen=True, slots=True)
class Pivot:
    """Whether a workflow is before, at or past `Saga.finish`. Before it, `step` is ""."""

    side: Literal["before", "at", "past"]
    step: str
    said: str


def pivot_in(records: History, blocks: Collection[OpenBlock] | None = None) -> Pivot | None:
    """Returns whether the last saga is before, at or past its `finish`.

    The result is `None` if that saga is undone, or has no known `finish`. A failing pass gives its
    open `blocks`, because it has not recorded them yet.
    """
    is_open = keys.OUTCOME not in records
    finishes = finishes_in(records)
    pending = [one for one in finishes if one.answer == "pending"]
    if is_open and pending and not _is_undone_since(records, pending[-1].step):
        return Pivot("at", pending[-1].step, pending[-1].describe())
    blocks = blocks or noted_open(records).values()
    if is_open and blocks:
        is_in_reach = all(block.has_finish for block in blocks)
        return Pivot("before", "", BEFORE_FINISH) if is_in_reach else None
    succeeded = [one for one in finishes if one.answer == "succeeded"]
    if succeeded and not _is_undone_since(records, succeeded[-1].step):
        return Pivot("past", succeeded[-1].step, succeeded[-1].describe())
    return None


def _is_undone_since(records: History, step: str) -> bool:
    since = dropwhile(lambda key: key != BEGUN + step, records)
    return any(key.startswith(UNDOING) for key in since)


def describe_cancel(pivot: Pivot | None) -> str:
    """Returns what a cancellation does to an open saga."""
    return CANCEL_UNDOES if pivot is None else pivot.said


def describe_open(undos: Sequence[str]) -> str:
    """Returns the sentence that names the undos of an open block."""
    return f"Its saga is neither complete nor undone, and owes {_some_of(undos)}"


def describe_kept(records: History, *, is_failing: bool = True) -> list[str]:
    """Returns sentences on the blocks that are not undone, although an operator may think so.

    The marker of a failed pass stays, but a run that has got past the failure has no undo to run.
    """
    is_healthy = not (is_failing or keys.CANCEL in records or keys.OUTCOME in records)
    said = "" if is_healthy else _describe_noted(records)
    sentences = [said] if said else []
    abandoned = abandoned_in(records)
    if abandoned and has_ended_as_cancelled(records):
        sentences.append(
            f"It has caught a bug in a saga, so nothing runs {_some_of(abandoned)} or the block's "
            "other undos: check that by hand"
        )
    elif abandoned and is_failing and not said:
        sentences.append(describe_open(abandoned))
    completed = [key.removeprefix(COMPLETED) for key in records if key.startswith(COMPLETED)]
    if not completed or keys.CANCEL not in records:
        return sentences
    # After a `finish`, the rest of the block may not have run, so do not call it completed.
    if any(one.answer == "succeeded" for one in finishes_in(records)):
        sentences.append(
            f"The cancellation runs neither {_some_of(completed)} nor another undo of a block that "
            "is complete, or past its point of no return"
        )
    else:
        sentences.append(
            f"Its saga had completed, and stays done: the cancellation runs neither "
            f"{_some_of(completed)} nor another undo of a completed block"
        )
    return sentences


def _describe_noted(records: History) -> str:
    undos = list(reversed(noted_open(records)))
    if not undos:
        return ""
    if keys.OUTCOME in records:  # a block that has completed at the return leaves no marker
        if not has_ended_as_cancelled(records):
            return ""
        return f"It has ended without {_some_of(undos)}, which its saga owed: check that by hand"
    since = dropwhile(open_markers(records)[-1].__ne__, records)
    if all(map(keys.is_reserved, since)):
        return describe_open(undos)
    return f"{describe_open(undos)}, and any undo that it has declared since it failed"


def _some_of(undos: Sequence[str]) -> str:
    names = ", ".join(map(repr, undos[:_MOST_NAMED]))
    return f"{names} and {len(undos) - _MOST_NAMED} more" if len(undos) > _MOST_NAMED else names


def _without(undos: Sequence[str]) -> str:
    return f", without {', '.join(map(repr, undos))}" if undos else ""
