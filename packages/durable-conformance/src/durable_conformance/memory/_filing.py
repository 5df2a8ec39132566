"""The calls of `Filer`, as pure transitions like those of the reference."""

# pyright: reportPrivateUsage=false

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from durable_conformance import _reference as reference
from durable_conformance._reference import FENCED, Claim, Refusal, Said, State
from durable_core.contract import Pass, Turn, Wait

type Histories = Mapping[str, Mapping[str, object]]
type Filed = tuple[list[State], bool | Refusal]
"""The new states, in the order in which they were given, and the call's result."""

_NO_TOKEN = 0  # a fencing token that no pass has


@dataclass(frozen=True, slots=True)
class Restart:
    """The arguments of a restart. `first` has the encoded records that the next run begins with."""

    first: Mapping[str, object]
    after: str
    due: datetime | None
    waiting: tuple[Wait, ...]
    queue: str


def file(
    states: Sequence[State],
    now: datetime,
    holder: Pass,
    records: Mapping[str, object],
    finished: Histories,
) -> Filed:
    """Adds records and finished workflows. `states` begins with the holder's workflow.

    Clauses: [FIL-ATOMIC] [FIL-TAKEN] [FIL-REPEAT] [FIL-FENCED]
    """
    own, *others = states
    claim, known = reference._claim_of(own, holder), own.ledger.records
    if claim is None or not claim.held:
        return [*states], FENCED
    last = list(records)[-1]
    if last in known and known.record(last).token == holder.token:
        return [*states], True
    if any(key in known for key in records) or any(other.ledger.records for other in others):
        return [*states], False
    own = _with_records(own, now, claim, records)
    return [own, *(_finished(one, now, claim, finished[one.workflow]) for one in others)], True


def file_and_restart(
    states: Sequence[State], now: datetime, turn: Turn, restart: Restart, finished: Histories
) -> Filed:
    """Restarts, files and pauses. [FIL-RESTART] [FIL-RESTART-REPEAT]"""
    before, *others = states
    recent = tuple(reference.remembered(before.ledger, now, is_entity=True))
    before = replace(before, ledger=replace(before.ledger, sent=recent))
    own, refusal = reference.restart(before, now, turn.holder, restart.first, restart.after)
    if own is before:
        return [*states], refusal or True
    if any(other.ledger.records for other in others):
        return [*states], False
    claim = own.ledger.claim
    assert claim is not None
    own = replace(own, ledger=replace(own.ledger, said=Said(restart.waiting), queue=restart.queue))
    if restart.due is None:
        own = reference.done(own, now, turn.delivery)
    else:
        own = reference.wake_at(own, now, turn.delivery, restart.due)
    return [own, *(_finished(one, now, claim, finished[one.workflow]) for one in others)], True


def _finished(state: State, now: datetime, writer: Claim, history: Mapping[str, object]) -> State:
    """Gives a workflow its whole history, and a released claim as if it had run. [FIL-FINISHED]"""
    state = _with_records(state, now, writer, history)
    if state.ledger.claim is not None:
        return state
    ended = Claim(_NO_TOKEN, False, now, timedelta(0), now, writer.worker, now)
    return reference._with_claim(state, ended)


def _with_records(
    state: State, now: datetime, writer: Claim, records: Mapping[str, object]
) -> State:
    for key, encoded in records.items():
        state = reference._with_record(state, reference._made(writer, key, encoded, now, None))
    return state
