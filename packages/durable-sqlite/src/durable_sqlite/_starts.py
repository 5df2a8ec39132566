"""Starts with options, inside an open transaction."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from durable_core.backend.microseconds import micros
from durable_core.contract import Start
from durable_core.keys import ENDING, INPUT, LIFE, OUTCOME, STARTED, check_start, first_life
from durable_sqlite import _catalog, _claims, _records, _sql, _tags, _turns, _wakeups
from durable_sqlite._coding import SqliteCoding, Stored
from durable_sqlite._transaction import Tx


class Encoded(NamedTuple):
    """A checked `Start`, as the file stores it. `loaded` is its input, decoded again."""

    workflow: str
    value: Stored
    loaded: object
    start_options: Stored | None
    queue: str
    delay: int
    ahead: int
    tags: Mapping[str, str]

    @property
    def is_plain(self) -> bool:
        """Whether it has no option but the queue."""
        return self.start_options is None and not (self.delay or self.ahead or self.tags)


def encode(start: Start, queue: str, coding: SqliteCoding) -> Encoded:
    """Checks and encodes a start. `queue` is the caller's. Raises: `NotEncodable`."""
    check_start(start)
    workflow = start.workflow
    value, loaded = coding.encode(workflow, INPUT, start.value)
    options = None if start.note is None else coding.encode(workflow, STARTED, start.note)[0]
    return Encoded(
        workflow=workflow,
        value=value,
        loaded=loaded,
        start_options=options,
        queue=start.queue or queue,
        delay=micros(start.delay),
        ahead=micros(start.ahead),
        tags=dict(start.tags),
    )


def start_many(tx: Tx, starts: Sequence[Encoded]) -> list[Stored | None]:
    """Starts workflows. Returns for each its earlier input if that differs, or else `None`.

    Clauses: [STA-ATOMIC] [STA-ONCE]
    """
    others: list[Stored | None] = []
    for start in starts:
        stored = _start_once(tx, start)
        others.append(None if stored == start.value else stored)
        tx.tick()  # each start gets a later time, so they run in this order
    return others


def start_if_new(tx: Tx, start: Encoded) -> bool:
    """Starts a workflow unless it has an input, and returns whether it had none."""
    return _start_once(tx, start) is None


def _start_once(tx: Tx, start: Encoded) -> Stored | None:
    """Returns the input that the workflow had before, if any. [STA-ONCE]"""
    row: tuple[Stored | None, bool] = tx.execute(_sql.BEFORE_START, (start.workflow,)).fetchone()
    stored, was_woken = row
    if stored is None:
        _start(tx, start, was_woken=was_woken)
    elif start.is_plain and _was_only_supplied(tx, start.workflow):
        _turns.arrive(tx, start.queue, start.workflow, INPUT, stored)
    return stored


def _was_only_supplied(tx: Tx, workflow: str) -> bool:
    """Returns whether a workflow's input was stored by `supply`, which does not wake it."""
    idle = tx.execute(_sql.IDLE, (workflow,)).fetchone()
    if idle is None:
        return False
    (paused_in,) = idle
    listed = _catalog.find(tx, workflow)
    if listed is None or listed.state != "waiting":
        return False
    return paused_in is None or any(wait.key == INPUT for wait in listed.waiting)


def deliver_or_start(
    tx: Tx, start: Encoded, message: Stored, once: str | None, coding: SqliteCoding
) -> tuple[str, Stored]:
    """Adds a message, and starts the workflow unless it is running.

    Clauses: [STA-DELIVER] [STA-AGAIN] [STA-REPEAT]
    """
    workflow = start.workflow
    if once is not None and _records.sent(tx, workflow, once):
        return _records.append(tx, workflow, message, once)
    if _records.recorded(tx, workflow, OUTCOME) is not None:
        _begin_anew(tx, start, coding)
    elif _records.recorded(tx, workflow, INPUT) is None:
        _begin_first_run(tx, start, once, coding)
    else:
        _stop_ending_pass(tx, workflow)
        return _turns.deliver(tx, start.queue, workflow, message, once, asked=True)
    return _records.append(tx, workflow, message, once)


def prioritize(tx: Tx, workflow: str, ahead: int) -> None:
    """Replaces the priority of a workflow that has begun and not finished. [STA-PRIORITIZE]"""
    has_input = _records.recorded(tx, workflow, INPUT) is not None
    if not has_input or _records.recorded(tx, workflow, OUTCOME) is not None:
        return
    if ahead:
        tx.execute(_sql.CHANGE_PRIORITY, (workflow, ahead))
    else:
        tx.execute(_sql.REMOVE_PRIORITY, (workflow,))


def _stop_ending_pass(tx: Tx, workflow: str) -> None:
    """Releases the claim of a pass that would finish without reading the inbox. [STA-ENDING]"""
    claim = _claims.find(tx, workflow)
    if claim is None or not claim.held:
        return
    if _records.recorded(tx, workflow, f"{ENDING}{claim.token}") is not None:
        _claims.released(tx, workflow, claim, None)


def _begin_first_run(tx: Tx, start: Encoded, once: str | None, coding: SqliteCoding) -> None:
    life, _ = coding.encode(start.workflow, LIFE, first_life(once))
    has_records = bool(_records.load_last(tx, start.workflow, 1))
    _start(tx, start, was_woken=True)
    if not has_records:
        _records.write(tx, start.workflow, LIFE, life, None)


def _begin_anew(tx: Tx, start: Encoded, coding: SqliteCoding) -> None:
    (token,) = _claims.numbers(tx, 1)
    life, _ = coding.encode(start.workflow, LIFE, token)
    _records.clear(tx, start.workflow)
    # Triggers also delete the workflow's tags and its priority.
    tx.execute(_sql.DISCARD_CLAIM, (start.workflow,))
    _records.write(tx, start.workflow, LIFE, life, None)
    _start(tx, start, was_woken=True)


def _start(tx: Tx, start: Encoded, *, was_woken: bool) -> None:
    """Starts a workflow that has no input. [STA-QUEUE] [STA-DELAY] [STA-AHEAD]

    `was_woken` says that it may have a wakeup or a queue already, from a message that came first.
    """
    workflow = start.workflow
    if was_woken:
        _wakeups.cancel_everywhere(tx, workflow)
        tx.execute(_sql.MOVE_TO_QUEUE, (start.queue, workflow))
    if start.start_options is not None:
        _records.write(tx, workflow, STARTED, start.start_options, None)
    _records.write(tx, workflow, INPUT, start.value, None)
    _tags.write(tx, workflow, start.tags)
    if start.ahead:
        tx.execute(_sql.PRIORITY, (workflow, start.ahead))
    _wakeups.add(tx, workflow, start.queue, tx.now + start.delay, start.ahead)
