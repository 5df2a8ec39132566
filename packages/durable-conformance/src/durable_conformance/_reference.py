"""The contract as a pure machine: from a workflow's state and the time to its next state.

Each transition also returns the store's answer.

Each function is a method of a protocol and has its name; where protocols share one, the scheduler's
is `renew_delivery` and the pair's `renew_turn`. Values are encodings, compared as encodings. What
the store chooses (a token, a receipt, the number of an entry) is an argument, so that the machine
can also follow the choices of a store that it is compared with. Nothing here awaits, reads a clock
or changes its argument. Arguments are taken to be valid, see `durable_core.keys`.

A wakeup is due by time alone. Where the claim of its workflow is live, `begin` leaves it as it is:
so it comes back with its counts unchanged when the claim is released or expires. [DUR-BEGIN]

A case of the suite takes each branch here and in the memory store, unless a comment that begins
with "No case" says why not. `test_branches.py` checks that.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from typing import Final, get_args

from durable_conformance._instants import earlier, later
from durable_conformance._reference_records import Record, Records
from durable_core.contract import (
    Delivery,
    Entry,
    Failed,
    Failure,
    Finished,
    Listed,
    Minute,
    Pass,
    Published,
    Recorded,
    Torn,
    Turn,
    Wait,
    WorkerSeen,
)
from durable_core.contract import State as ListedState
from durable_core.keys import (
    ENTITY_TURN,
    INBOX,
    INPUT,
    MAX_INBOX,
    OUTCOME,
    inbox_key,
    is_for_engine,
    stays,
)

STATES: Final[tuple[ListedState, ...]] = get_args(ListedState)
_ZERO = timedelta(0)
_LATELY = timedelta(minutes=5)
# How long a message's id is remembered after a restart has removed the message. [DUR-RESTART-ONCE]
_REMEMBERED, _REMEMBERED_BY_ENTITY = timedelta(days=7), timedelta(days=1)


class Refusal(Enum):
    """Why a write was refused."""

    FENCED = "fenced"
    UNREAD = "unread"


FENCED: Final = Refusal.FENCED
UNREAD: Final = Refusal.UNREAD
type Answer = Recorded | Torn | Refusal
"""The result of a write: the stored value, or else why nothing changed.

`Torn` marks a key whose transactional step failed halfway, on a store that cannot roll back.
"""


@dataclass(frozen=True, slots=True)
class Unasked:
    """The refusal of a signal or message that the workflow is not waiting for.

    It has the workflow's state (`None` for an unknown one), and the keys that it does wait for.
    """

    state: ListedState | None
    waiting: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Claim:
    """A pass's claim on a workflow. It expires at the earlier of `seen + alive` and `until`.

    Clauses: [CKP-CLAIM-LAPSE]

    `seen` is the last heartbeat, and `alive` the lease duration. `moved` is when the claim was
    granted or, once it is released, when that happened.
    """

    token: int
    held: bool
    until: datetime
    alive: timedelta
    seen: datetime
    worker: str = ""
    moved: datetime | None = None

    @property
    def lapses_at(self) -> datetime:
        """When the claim expires unless another heartbeat comes."""
        return min(later(self.seen, self.alive), self.until)


@dataclass(frozen=True, slots=True)
class Said:
    """What the last pass reported when it ended: what it waits for, and its failure.

    Clauses: [DUR-PAUSE-SAID] [DUR-FAIL-SAID]
    """

    waiting: tuple[Wait, ...] = ()
    failure: Failure | None = None


@dataclass(frozen=True, slots=True)
class Ledger:
    """What the checkpointer stores of one workflow.

    `issued` is the last fencing token, which survives even a deletion. `sent` has the messages that
    restarts have removed, each dated by its restart, and `gone` is the highest inbox number at a
    restart. `stream` is what the workflow published, and `queue` is where it paused last. `ahead`
    and `tags` are as in `Start`.
    """

    records: Records = Records()  # noqa: RUF009 - a value
    claim: Claim | None = None
    issued: int = 0
    said: Said = Said()
    sent: tuple[Record, ...] = ()
    stream: tuple[Published[object], ...] = ()
    gone: int = 0
    queue: str | None = None
    ahead: timedelta = _ZERO
    tags: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class Place:
    """A slot that a step took: until an instant, or as long as its pass holds the workflow."""

    workflow: str
    token: int
    step: str
    until: datetime | None = None


@dataclass(frozen=True, slots=True)
class Wakeup:
    """What the scheduler stores of one workflow: that it may run from `due` on.

    With a `receipt`, a worker has taken it, and it is due again at `due` unless acknowledged.

    `newer` says that something made the workflow due after it was taken or failed. `reason` is set
    when it has failed permanently.
    """

    due: datetime
    attempt: int = 1
    lapses: int = 0
    receipt: str | None = None
    newer: bool = False
    reason: str | None = None


@dataclass(frozen=True, slots=True)
class State:
    """Everything there is to know about one workflow in one queue."""

    workflow: str
    ledger: Ledger = Ledger()
    wakeup: Wakeup | None = None


# ------------------------------------------------------------------------------------- Checkpointer


def ask(state: State, holder: Pass, key: str) -> Answer | None:
    """Returns how a write by the holder would be refused or lose, or `None` when the key is free.

    Clauses: [CKP-RECORD-FENCED]
    """
    if _claim_of(state, holder) is None:
        return FENCED
    return _held(state, key, None)


def record(
    state: State,
    now: datetime,
    holder: Pass,
    key: str,
    encoded: object,
    took: timedelta | None = None,
) -> tuple[State, Answer]:
    """Writes a record for the pass that holds the claim.

    Clauses: [CKP-RECORD-ONCE] [CKP-RECORD-FENCED] [CKP-RECORD-LAPSED] [CKP-RECORD-LIVE]
    """
    claim = _claim_of(state, holder)
    if claim is None:
        return state, FENCED
    answer = _held(state, key, encoded)
    if isinstance(answer, Torn):
        return state, answer
    if claim.held:
        state = _with_claim(state, replace(claim, seen=now))
    if answer is not None:
        return state, answer
    return _with_record(state, _made(claim, key, encoded, now, took)), Recorded(encoded, True)


def recall(state: State, now: datetime, holder: Pass, key: str) -> tuple[State, Answer | None]:
    """Returns what `transact` returns without running its effect, or `None` if that must run.

    Clauses: [CKP-TRANSACT-RECORDED] [CKP-TRANSACT-LIVE]
    """
    answer = ask(state, holder, key)
    return (
        record(state, now, holder, key, answer.value)
        if isinstance(answer, Recorded)
        else (state, answer)
    )


def transact(
    state: State,
    now: datetime,
    holder: Pass,
    key: str,
    encoded: object,
    took: timedelta | None = None,
) -> tuple[State, Answer]:
    """Records the result of an effect. If the reply's `first` is false, the effect must be undone.

    Clauses: [CKP-TRANSACT-ATOMIC]
    """
    free = key not in state.ledger.records
    state, answer = record(state, now, holder, key, encoded, took)
    return state, Recorded(answer.value, free) if isinstance(answer, Recorded) else answer


def tear(state: State, now: datetime, holder: Pass, key: str, reason: str) -> tuple[State, Answer]:
    """Marks a key whose effect failed after it had written, on a store that does not undo.

    Clauses: [CKP-TRANSACT-TORN]
    """
    claim, answer = _claim_of(state, holder), ask(state, holder, key)
    # No case: a store that cannot roll back runs no other call during an effect.
    if claim is None or answer is not None:
        return state, answer or FENCED
    torn = Torn(reason)
    return _with_record(state, _made(claim, key, torn, now, None)), torn


def mend(state: State, key: str, encoded: object) -> tuple[State, bool]:
    """Replaces the mark of a half-applied effect with its real result. [CKP-TRANSACT-TORN]"""
    records = state.ledger.records
    if not isinstance(records.get(key), Torn):
        return state, False
    return replace(
        state, ledger=replace(state.ledger, records=records.with_value(key, encoded))
    ), True


def supply(state: State, now: datetime, key: str, encoded: object) -> tuple[State, Recorded | Torn]:
    """Writes from outside any pass. [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE]"""
    answer = _held(state, key, encoded)
    if answer is not None:
        return state, answer
    return _with_record(state, Record(key, encoded, now)), Recorded(encoded, True)


def append(
    state: State, now: datetime, encoded: object, once: str | None = None, number: int | None = None
) -> tuple[State, Entry[object]]:
    """Adds a message under a number above all earlier ones. A store may choose the `number`.

    Clauses: [CKP-APPEND-ABOVE] [CKP-APPEND-ONCE]

    Raises: `ValueError` when there is no number left, or the store chose one that is too low.
    """
    records = state.ledger.records
    sent = None if once is None else records.sent(once)
    if sent is not None:
        return state, Entry(sent.key, sent.value)
    gone = next((one for one in state.ledger.sent if one.once == once), None)
    if gone is not None:
        return state, Entry(gone.key, encoded)  # [DUR-RESTART-ONCE]
    last = max(records.inbox, state.ledger.gone)
    # No case: `number` is given only when another store is compared with this machine.
    number = last + 1 if number is None else number
    # No case: no workflow gets 2^53 messages.
    if not last < number < MAX_INBOX:
        raise ValueError(
            f"no entry {number} of workflow {state.workflow!r}: an entry's number is above {last} "
            f"and below {MAX_INBOX}"
        )
    key = inbox_key(number)
    return _with_record(state, Record(key, encoded, now, once)), Entry(key, encoded)


def claim(
    state: State,
    now: datetime,
    budget: timedelta,
    alive: timedelta,
    token: int | None = None,
    worker: str = "",
) -> tuple[State, Pass | None]:
    """Grants a pass unless one is live; `token` is the store's choice.

    Clauses: [CKP-CLAIM-ONE] [CKP-CLAIM-RISING] [CKP-CLAIM-BACK]

    Raises: `ValueError` when the store chose a token that does not rise.
    """
    held = state.ledger.claim
    if held is not None and held_until(state, now) is not None:
        # If the clock was set back, the lease is counted from this moment.
        return (_with_claim(state, replace(held, seen=now)) if held.seen > now else state), None
    issued = state.ledger.issued
    # No case: `token` is given only when another store is compared with this machine.
    token = issued + 1 if token is None else token
    # No case: only a token that another store has chosen can be too low.
    if token <= issued:
        raise ValueError(
            f"token {token} of workflow {state.workflow!r} does not rise above {issued}"
        )
    granted = Claim(token, True, later(now, budget), alive, now, worker, now)
    state = replace(state, ledger=replace(state.ledger, claim=granted, issued=token))
    return state, Pass(state.workflow, token, now, worker)


def extend(
    state: State, now: datetime, holder: Pass, budget: timedelta, alive: timedelta
) -> tuple[State, bool]:
    """Grants more budget. [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]"""
    claim = _claim_of(state, holder)
    if claim is None or not claim.held:
        return state, False
    until = max(claim.until, later(now, budget))
    return _with_claim(state, replace(claim, until=until, alive=alive, seen=now)), True


def renew(state: State, now: datetime, holder: Pass, alive: timedelta) -> tuple[State, bool]:
    """Takes a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET] [CKP-HOLD-LOST]"""
    claim = _claim_of(state, holder)
    if claim is None or not claim.held or now >= claim.until:
        return state, False
    return _with_claim(state, replace(claim, alive=alive, seen=now)), True


def release(state: State, now: datetime, holder: Pass) -> State:
    """Releases the claim. Older passes stay fenced. [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]"""
    claim = _claim_of(state, holder)
    if claim is None or not claim.held:
        return state
    return _with_claim(state, replace(claim, held=False, moved=now))


def restart(
    state: State, now: datetime, holder: Pass, first: Mapping[str, object], after: str = ""
) -> tuple[State, Refusal | None]:
    """Replaces the history with `first`, keeps the unread messages, and releases the claim.

    Clauses: [CKP-RESTART] [DUR-RESTART-FENCED] [DUR-RESTART-ONCE]
    """
    claim, records = _claim_of(state, holder), state.ledger.records
    if claim is None or not claim.held or OUTCOME in records:
        landed = INPUT in records and records.record(INPUT).token == holder.token
        return state, None if landed else FENCED
    unread, sent = Records(), remembered(state.ledger, now)
    for one in records.since(0):
        if (one.key.startswith(INBOX) and one.key > after) or stays(one.key, records):
            unread = unread.with_record(one)
        elif one.once is not None:
            sent.append(Record(one.key, None, now, one.once))
    records = unread
    for key, encoded in first.items():
        records = records.with_record(_made(claim, key, encoded, now, None))
    gone = max(state.ledger.gone, state.ledger.records.inbox)
    ledger = replace(state.ledger, records=records, said=Said(), sent=tuple(sent), gone=gone)
    return release(replace(state, ledger=ledger), now, holder), None


def remembered(ledger: Ledger, now: datetime, *, is_entity: bool = False) -> list[Record]:
    """Returns the earlier runs' messages whose ids a restart keeps. [DUR-RESTART-ONCE]

    Pass `is_entity` for an entity whose records may not show that it is one.
    """
    is_entity = is_entity or any(key.startswith(ENTITY_TURN) for key in ledger.records)
    oldest = earlier(now, _REMEMBERED_BY_ENTITY if is_entity else _REMEMBERED)
    return [one for one in ledger.sent if one.at > oldest]


def discard(state: State) -> tuple[State, int]:
    """Deletes the records, and fences whoever holds the claim.

    Clauses: [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE]
    """
    return State(state.workflow, Ledger(issued=state.ledger.issued), state.wakeup), len(
        state.ledger.records
    )


def held_until(state: State, now: datetime) -> datetime | None:
    """Returns when the live claim expires, or `None` without one. [CKP-CLAIM-LAPSE]"""
    claim = state.ledger.claim
    if claim is None or not claim.held:
        return None
    lapses_at = claim.lapses_at
    return lapses_at if now < lapses_at else None


# ------------------------------------------------------------------------------- Streams and Places


def publish(
    state: State,
    now: datetime,
    holder: Pass,
    step: str,
    encoded: Sequence[object],
    keep: int,
    first: int,
) -> tuple[State, int | Refusal]:
    """Adds entries to the stream, numbered from `first`, which the store chooses.

    Clauses: [STR-PUBLISH-FENCED] [STR-PUBLISH-KEEP]
    """
    if _claim_of(state, holder) is None:
        return state, FENCED
    new = [
        Published(number, now, step, holder.token, value)
        for number, value in enumerate(encoded, first)
    ]
    stream = (*state.ledger.stream, *new)[-keep:]
    return replace(state, ledger=replace(state.ledger, stream=stream)), stream[-1].number


def published(state: State, after: int, limit: int) -> Sequence[Published[object]]:
    """Returns the entries after a number. [STR-READ]"""
    return [one for one in state.ledger.stream if one.number > after][:limit]


def enter(
    places: Sequence[Place],
    now: datetime,
    place: Place,
    most: int,
    lapses_at: Callable[[Place], datetime | None],
) -> tuple[Sequence[Place], timedelta | None]:
    """Takes a slot of one limit. If all are taken, returns how long until one expires.

    Clauses: [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]

    `lapses_at` says until when the pass of a slot holds its workflow, or `None` when it does not.
    """
    ends = {one: lapses_at(one) if one.until is None else one.until for one in places}
    # No case: `Slots` removes expired slots before it calls this function.
    taken = {one: end for one, end in ends.items() if end is not None and end > now}
    if any(
        (one.workflow, one.token, one.step) == (place.workflow, place.token, place.step)
        for one in taken
    ):
        return tuple(taken), None
    if len(taken) >= most:
        return tuple(taken), min(taken.values()) - now
    return (*taken, place), None


def leave(places: Sequence[Place], holder: Pass, step: str) -> Sequence[Place]:
    """Releases a slot, unless it was taken for a time. [PLC-END]"""
    mine = Place(holder.workflow, holder.token, step)
    return tuple(one for one in places if one != mine)


# ---------------------------------------------------------------------------------------- Scheduler


def make_due(state: State, now: datetime, revive: bool = False) -> State:
    """Lets the workflow run. [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE]"""
    wakeup = state.wakeup
    if wakeup is None or (wakeup.reason is not None and revive):
        return _with_wakeup(state, Wakeup(now))
    if wakeup.reason is None and wakeup.receipt is None:
        return (
            state
            if wakeup.due <= now
            else _with_wakeup(state, Wakeup(now, wakeup.attempt, wakeup.lapses))
        )
    newer = Wakeup(wakeup.due, wakeup.attempt, wakeup.lapses, wakeup.receipt, True, wakeup.reason)
    return state if wakeup.newer else _with_wakeup(state, newer)


def due_at(state: State) -> datetime | None:
    """Returns when the workflow may next be delivered; `None` if time alone never does it."""
    wakeup = state.wakeup
    return None if wakeup is None or wakeup.reason is not None else wakeup.due


def next_delivery(
    state: State, now: datetime, lease: timedelta, receipt: str
) -> tuple[State, Delivery | None]:
    """Takes the wakeup if it is due; `receipt` is the store's choice.

    Clauses: [SCH-NEXT-ONE] [SCH-NEXT-LAPSED]
    """
    wakeup = state.wakeup
    # No case: `Queue` offers only what is due.
    if wakeup is None or wakeup.reason is not None or now < wakeup.due:
        return state, None
    lapsed = 0 if wakeup.receipt is None else 1
    attempt, lapses = wakeup.attempt + lapsed, wakeup.lapses + lapsed
    taken = Wakeup(later(now, lease), attempt, lapses, receipt)
    return _with_wakeup(state, taken), Delivery(
        state.workflow, receipt, attempt, lapses, wakeup.due
    )


def renew_delivery(
    state: State, now: datetime, delivery: Delivery, lease: timedelta
) -> tuple[State, Delivery]:
    """Extends a delivery's lease. [SCH-RENEW-NAME] [SCH-RENEW-SILENT]"""
    wakeup = _taken(state, delivery)
    if wakeup is None:
        return state, delivery
    due = max(wakeup.due, later(now, lease))
    kept = Wakeup(due, wakeup.attempt, wakeup.lapses, wakeup.receipt, wakeup.newer)
    return _with_wakeup(state, kept), delivery


def wake_at(
    state: State,
    now: datetime,
    delivery: Delivery,
    when: datetime,
    attempt: int = 1,
    lapses: int = 0,
) -> State:
    """Acknowledges, with a next wakeup. [SCH-WAKE-ANSWERS] [SCH-WAKE-NEWER] [SCH-WAKE-STALE]"""
    wakeup = _taken(state, delivery)
    if wakeup is None:
        return state
    return _with_wakeup(state, Wakeup(min(when, now) if wakeup.newer else when, attempt, lapses))


def done(state: State, now: datetime, delivery: Delivery) -> State:
    """Acknowledges a delivery. [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE]"""
    wakeup = _taken(state, delivery)
    if wakeup is None:
        return state
    return _with_wakeup(state, Wakeup(now) if wakeup.newer else None)


def give_up(state: State, delivery: Delivery, reason: str) -> State:
    """Acknowledges, and fails the workflow permanently. [SCH-BURY-KEEPS] [SCH-BURY-STALE]"""
    wakeup = _taken(state, delivery)
    if wakeup is None:
        return state
    return _with_wakeup(
        state, Wakeup(wakeup.due, wakeup.attempt, wakeup.lapses, None, wakeup.newer, reason)
    )


def given_up(state: State) -> str | None:
    """Returns the reason why the workflow has failed."""
    return None if state.wakeup is None else state.wakeup.reason


def cancel(state: State) -> State:
    """Deletes the wakeup. [SCH-CANCEL-ALL]"""
    return _with_wakeup(state, None)


# ------------------------------------------------------------------------------------------ Durable


def unasked(
    state: State, now: datetime, key: str | None, once: str | None = None
) -> Unasked | None:
    """Returns why the workflow refuses a signal, or a message if `key` is `None`, if it does.

    [DUR-ARRIVE-ASKED] [DUR-ARRIVE-ENGINE] [DUR-DELIVER-ASKED]
    """
    one, records = listed(state, now), state.ledger.records
    if one is None:
        return Unasked(None)
    waiting = tuple(wait.key for wait in one.waiting if wait.kind == "value")
    sent = once is not None and (
        records.sent(once) or any(one.once == once for one in state.ledger.sent)
    )
    if key in records or sent:
        return None
    asked = one.state not in ("finished", "failed") and (key is None or key in waiting)
    asked = asked or (key is not None and is_for_engine(key) and one.state != "finished")
    return None if asked else Unasked(one.state, waiting)


def arrive(
    state: State, now: datetime, key: str, encoded: object, ahead: timedelta = _ZERO
) -> tuple[State, Recorded | Torn]:
    """`supply`, then `make_due`, unless the key is torn. [DUR-ARRIVE] [DUR-ARRIVE-AHEAD]"""
    state, answer = supply(state, now, key, encoded)
    return (state if isinstance(answer, Torn) else make_due(state, earlier(now, ahead))), answer


def deliver(
    state: State, now: datetime, encoded: object, once: str | None = None, number: int | None = None
) -> tuple[State, Entry[object]]:
    """`append`, then `make_due`. [DUR-DELIVER]"""
    state, entry = append(state, now, encoded, once, number)
    return make_due(state, now), entry


def delete(state: State) -> tuple[State, int]:
    """`cancel`, then `discard`. [DUR-DELETE]"""
    return discard(cancel(state))


def begin(
    state: State,
    now: datetime,
    lease: timedelta,
    budget: timedelta,
    receipt: str,
    token: int | None = None,
    worker: str = "",
) -> tuple[State, Turn | None]:
    """Takes the wakeup if it is due, claims, loads; a finished workflow is acknowledged.

    Clauses: [DUR-BEGIN] [DUR-BEGIN-FRESH]
    """
    due = due_at(state)
    # No case: `Queue` offers only what is due.
    if due is None or now < due:
        return state, None
    if OUTCOME in state.ledger.records:
        return cancel(state), None
    state, holder = claim(state, now, budget, lease, token, worker)
    if holder is None:
        return state, None
    state, delivery = next_delivery(state, now, lease, receipt)
    assert delivery is not None
    return state, Turn(holder, delivery, state.ledger.records)


def renew_turn(
    state: State, now: datetime, turn: Turn, lease: timedelta, waiting: Sequence[Wait] | None = None
) -> tuple[State, Turn | None]:
    """Renews the claim, then the delivery, and keeps what the turn waits for.

    Clauses: [DUR-KEEP] [DUR-KEEP-SAID]
    """
    state, held = renew(state, now, turn.holder, lease)
    if not held:
        return state, None
    if waiting is not None:
        state = replace(
            state,
            ledger=replace(state.ledger, said=replace(state.ledger.said, waiting=tuple(waiting))),
        )
    state, delivery = renew_delivery(state, now, turn.delivery, lease)
    return state, Turn(turn.holder, delivery, turn.records)


def finish(
    state: State, now: datetime, turn: Turn, encoded: object, seen: str | None = None
) -> tuple[State, Answer]:
    """Records the outcome, releases the claim, and removes the wakeup, even a newer one.

    Clauses: [DUR-FINISH] [DUR-TURN-FENCED]

    [DUR-FINISH-UNREAD] `seen` is the last inbox key that the pass knows. If there is a later
        one, the call is refused.
    """
    claim, records = _claim_of(state, turn.holder), state.ledger.records
    if claim is None or not (claim.held or OUTCOME in records):
        return state, FENCED
    if (
        seen is not None
        and OUTCOME not in records
        and records.inbox
        and inbox_key(records.inbox) > seen
    ):
        return state, UNREAD
    written, answer = record(state, now, turn.holder, OUTCOME, encoded)
    # No case: no step has the key of the outcome, so that is never torn.
    if not isinstance(answer, Recorded):
        return state, answer
    released = _ended(written, now, turn, Said())
    return (released if _taken(released, turn.delivery) is None else cancel(released)), answer


@dataclass(frozen=True, slots=True)
class LastStep:
    """The record that `finish_with` adds before the outcome."""

    key: str
    encoded: object
    took: timedelta


def finish_with(
    state: State, now: datetime, turn: Turn, step: LastStep, outcome: object
) -> tuple[State, bool]:
    """`record` and `finish` together, or neither.

    Clauses: [DUR-WITH] [DUR-WITH-DECLINED] [DUR-WITH-REPEAT]
    """
    claim, records = _claim_of(state, turn.holder), state.ledger.records
    if found := [records.record(key) for key in (step.key, OUTCOME) if key in records]:
        return state, [one.token for one in found] == [turn.holder.token] * 2
    if claim is None or not claim.held or records.inbox:
        return state, False
    state, _ = record(state, now, turn.holder, step.key, step.encoded, step.took)
    state, _ = finish(state, now, turn, outcome)
    return state, True


def restart_turn(
    state: State, now: datetime, turn: Turn, first: Mapping[str, object], after: str = ""
) -> tuple[State, Refusal | None]:
    """`restart`, then acknowledge: due immediately, with attempt one. [DUR-RESTART]"""
    state, refusal = restart(state, now, turn.holder, first, after)
    return (state if refusal is not None else wake_at(state, now, turn.delivery, now)), refusal


def pause(
    state: State,
    now: datetime,
    turn: Turn,
    due: datetime | None,
    waiting: Sequence[Wait] = (),
    reason: str | None = None,
    trace: str = "",
    queue: str | None = None,
) -> State:
    """Releases the claim and acknowledges the delivery. With `due`, it sets the next wakeup.

    Clauses: [DUR-PAUSE] [DUR-PAUSE-SAID] [DUR-ARRIVE-QUEUE]
    """
    failure = None if reason is None else Failure(reason, now, trace)
    before, state = state, _ended(state, now, turn, Said(tuple(waiting), failure))
    if state is not before and reason is None:
        state = replace(state, ledger=replace(state.ledger, queue=queue))
    return (
        done(state, now, turn.delivery) if due is None else wake_at(state, now, turn.delivery, due)
    )


def fail(
    state: State,
    now: datetime,
    turn: Turn,
    reason: str,
    again_in: timedelta | None,
    trace: str = "",
    attempt: int | None = None,
) -> State:
    """Releases the claim, and schedules a retry or, without `again_in`, fails permanently.

    Clauses: [DUR-FAIL] [DUR-FAIL-SAID]
    """
    state = _ended(state, now, turn, Said(state.ledger.said.waiting, Failure(reason, now, trace)))
    if again_in is None:
        return give_up(state, turn.delivery, reason)
    return wake_at(
        state, now, turn.delivery, later(now, again_in), attempt or turn.delivery.attempt + 1
    )


def hand_back(state: State, now: datetime, turn: Turn, again_in: timedelta) -> State:
    """Releases the claim, and requeues the workflow without counting an attempt. [DUR-HAND-BACK]"""
    state = release(state, now, turn.holder)
    return wake_at(
        state, now, turn.delivery, later(now, again_in), turn.delivery.attempt, turn.delivery.lapses
    )


def result(state: State) -> Finished[object] | Failed | None:
    """Returns how the workflow ended. [DUR-RESULT]"""
    records = state.ledger.records
    if OUTCOME in records:
        return Finished(records[OUTCOME])
    reason = given_up(state)
    return None if reason is None else Failed(reason)


# ------------------------------------------------------------------------------------------ Catalog


def listed(state: State, now: datetime) -> Listed | None:
    """Returns the workflow as an operator sees it, or `None` when there is nothing. [CAT-LIST]"""
    written, claim = state.ledger.records.since(0), state.ledger.claim
    failed = state.ledger.said.failure
    held, wakeup = held_until(state, now), state.wakeup
    if not written and held is None and wakeup is None:
        return None
    return Listed(
        workflow=state.workflow,
        state=_listed_state(state, now, held),
        records=len(written),
        first=written[0].at if written else None,
        last=written[-1].at if written else None,
        due=due_at(state),
        held_until=held,
        attempt=None if wakeup is None else wakeup.attempt,
        reason=given_up(state) or (None if failed is None else failed.reason),
        failed_at=None if failed is None else failed.at,
        waiting=state.ledger.said.waiting,
        worker=claim.worker if claim is not None and held is not None else "",
        moved=None if claim is None else claim.moved,
        lapses=_lapses(wakeup, now),
    )


def failure(state: State) -> Failure | None:
    """Returns the last failure, until another pass ends. [DUR-PAUSE-SAID] [DUR-FAIL-SAID]"""
    return state.ledger.said.failure


def workflows(
    states: Iterable[State],
    now: datetime,
    prefix: str = "",
    state: ListedState | None = None,
    after: str | None = None,
    limit: int = 100,
) -> Sequence[Listed]:
    """Returns a page, in the order of the ids. [CAT-LIST]"""
    wanted = (
        one
        for one in states
        if one.workflow.startswith(prefix) and (after is None or one.workflow > after)
    )
    page: list[Listed] = []
    for one in sorted(wanted, key=lambda one: one.workflow):
        entry = listed(one, now)
        if entry is not None and state in (None, entry.state):
            page.append(entry)
        if len(page) == limit:
            break
    return page


def counts(states: Iterable[State], now: datetime) -> Mapping[ListedState, int]:
    """Returns how many workflows are in each state. [CAT-COUNTS]"""
    found = Counter(
        one.state for one in (listed(state, now) for state in states) if one is not None
    )
    return {state: found[state] for state in STATES}


def recent(
    states: Iterable[State],
    now: datetime,
    before: tuple[datetime, str] | None = None,
    limit: int = 100,
) -> Sequence[Listed]:
    """Returns the workflows whose last pass began or ended latest. [CAT-RECENT]"""
    places = [
        ((one.moved, one.workflow), one)
        for one in (listed(state, now) for state in states)
        if one is not None and one.moved
    ]
    places.sort(key=lambda place: place[0], reverse=True)
    return [one for place, one in places if before is None or place < before][:limit]


def due(
    states: Iterable[State], now: datetime, before: datetime, limit: int = 100
) -> Sequence[Listed]:
    """Returns the workflows that are due and were due at an instant or earlier. [CAT-DUE]"""
    shown = (
        one
        for one in (listed(state, now) for state in states)
        if one is not None and one.state == "due"
    )
    late = list[tuple[datetime, str, Listed]]()
    for one in shown:
        assert one.due is not None
        if one.due <= before:
            late.append((one.due, one.workflow, one))
    return [one for *_, one in sorted(late, key=lambda place: place[:2])][:limit]


def ended(states: Iterable[State], since: datetime) -> Sequence[Minute]:
    """Returns how many workflows ended in each minute. [CAT-ENDED]"""
    finished, given_up_at = Counter[datetime](), Counter[datetime]()
    for state in states:
        records, said = state.ledger.records, state.ledger.said
        if OUTCOME in records:
            finished[records.record(OUTCOME).at] += 1
        elif given_up(state) is not None:
            # No case: `Scheduler.give_up` alone notes no time, so that failure has no minute.
            if said.failure is None:
                continue
            given_up_at[said.failure.at] += 1
    minutes: dict[datetime, Minute] = {}
    for at in sorted(at for at in finished.keys() | given_up_at.keys() if at >= since):
        begins = at.replace(second=0, microsecond=0)
        before = minutes.get(begins, Minute(begins, 0, 0))
        minutes[begins] = Minute(
            begins, before.finished + finished[at], before.failed + given_up_at[at]
        )
    return list(minutes.values())


def workers(
    states: Iterable[State], now: datetime, asked: Mapping[str, datetime]
) -> Sequence[WorkerSeen]:
    """Returns the workers that hold a workflow, and those that `asked` for one lately.

    Clauses: [CAT-WORKERS]
    """
    heard, holds = dict(asked), Counter[str]()
    for state in states:
        claim = state.ledger.claim
        if claim is not None and held_until(state, now) is not None:
            heard[claim.worker] = max(claim.seen, heard.get(claim.worker, claim.seen))
            holds[claim.worker] += 1
    lately = earlier(now, _LATELY)
    return [
        WorkerSeen(one, at, holds[one])
        for one, at in sorted(heard.items())
        if one and (holds[one] or at >= lately)
    ]


def sweep(state: State, now: datetime, finished_before: datetime) -> tuple[State, bool]:
    """Discards a workflow that finished before an instant, and that nobody holds or wakes.

    Clauses: [CAT-SWEEP]
    """
    records = state.ledger.records
    # No case: `Memory.sweep` passes over the workflows that have a wakeup in any queue.
    if state.wakeup is not None:
        return state, False
    if OUTCOME not in records or held_until(state, now) is not None:
        return state, False
    if records.record(OUTCOME).at >= finished_before:
        return state, False
    return discard(state)[0], True


# ------------------------------------------------------------------------------------------ private


def _claim_of(state: State, holder: Pass) -> Claim | None:
    claim = state.ledger.claim
    return claim if claim is not None and claim.token == holder.token else None


def _held(state: State, key: str, encoded: object) -> Recorded | Torn | None:
    records = state.ledger.records
    if key not in records:
        return None
    stored = records[key]
    return stored if isinstance(stored, Torn) else Recorded(stored, stored == encoded)


def _taken(state: State, delivery: Delivery) -> Wakeup | None:
    wakeup = state.wakeup
    return wakeup if wakeup is not None and wakeup.receipt == delivery.receipt else None


def _made(claim: Claim, key: str, value: object, now: datetime, took: timedelta | None) -> Record:
    """Returns a record that names the pass which wrote it. [CKP-HISTORY-MAKER]"""
    return Record(key, value, now, None, took, claim.token, claim.worker)


def _ended(state: State, now: datetime, turn: Turn, said: Said) -> State:
    """Releases the claim, and stores the pass's waits and failure, unless the claim is lost."""
    released = release(state, now, turn.holder)
    return (
        state
        if released is state
        else replace(released, ledger=replace(released.ledger, said=said))
    )


def _with_record(state: State, record: Record) -> State:
    ledger = state.ledger
    records = ledger.records.with_record(record)
    kept = Ledger(
        records,
        ledger.claim,
        ledger.issued,
        ledger.said,
        ledger.sent,
        ledger.stream,
        ledger.gone,
        ledger.queue,
        ledger.ahead,
        ledger.tags,
    )
    return State(state.workflow, kept, state.wakeup)


def _with_claim(state: State, claim: Claim) -> State:
    ledger = state.ledger
    kept = Ledger(
        ledger.records,
        claim,
        ledger.issued,
        ledger.said,
        ledger.sent,
        ledger.stream,
        ledger.gone,
        ledger.queue,
        ledger.ahead,
        ledger.tags,
    )
    return State(state.workflow, kept, state.wakeup)


def _with_wakeup(state: State, wakeup: Wakeup | None) -> State:
    return State(state.workflow, state.ledger, wakeup)


def _lapses(wakeup: Wakeup | None, now: datetime) -> int:
    """Returns how many leases of a wakeup have expired, including the current one. [QUE-LAPSES]"""
    if wakeup is None:
        return 0
    has_lapsed = wakeup.receipt is not None and wakeup.due <= now
    return wakeup.lapses + has_lapsed


def _listed_state(state: State, now: datetime, held: datetime | None) -> ListedState:
    """Returns the state that the catalog shows. An unacknowledged delivery counts as running."""
    if OUTCOME in state.ledger.records:
        return "finished"
    wakeup = state.wakeup
    if wakeup is not None and wakeup.reason is not None:
        return "failed"
    if held is not None or (wakeup is not None and wakeup.receipt is not None and now < wakeup.due):
        return "running"
    if wakeup is None:
        return "waiting"
    if wakeup.due <= now:
        return "due"
    return "sleeping" if state.ledger.said.failure is None else "retrying"
