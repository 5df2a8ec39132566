"""Decodes a workflow's entry in a listing, and encodes and decodes the report of a pass.

`lua/include/listed.lua` says what a script returns for each.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Literal, cast

from durable_core.backend.microseconds import micros_at
from durable_core.contract import Listed, State, Wait
from durable_core.errors import NotAsked
from durable_core.keys import storable
from durable_redis._coding import moment, moment_of_score, number, parts, text
from durable_redis._connection import Reply

APART = 4_000_000_000_000_000
type Kind = Literal["value", "message", "time", "child"]


def listed(now: datetime, one: Sequence[Reply]) -> Listed | None:
    """Decodes a workflow's entry, or returns `None` if the workflow does not exist."""
    (
        workflow,
        records,
        finished,
        first,
        last,
        lapses,
        worker,
        left,
        raw,
        time,
        again,
        moved,
        queue,
    ) = one
    held = moment(lapses) if lapses is not None and moment(lapses) > now else None
    if not records and held is None and raw is None and time is None:
        return None
    due = moment_of_score(time)
    failed, reason, waiting = decode_report(left)
    receipt, attempt, lost = "", None if due is None else 1, 0
    if raw is not None:
        receipt, tried, counted, _, since, given_up = text(raw).split("|", 5)
        attempt, lost = int(tried), int(counted)
        if receipt and due is not None and due <= now:  # its lease has expired [QUE-LAPSES]
            lost += 1
        if receipt == "!":
            reason, failed = given_up, failed or moment(int(since))
    next_try = moment_of_score(again)
    is_retry = next_try is not None and next_try > now
    return Listed(
        workflow=text(workflow),
        state=_state(now, finished == 1, held, receipt, due, is_retry=is_retry),
        records=number(records),
        first=None if first is None else moment(first),
        last=None if last is None else moment(last),
        due=due,
        held_until=held,
        attempt=attempt,
        reason=reason,
        failed_at=None if reason is None else failed,
        waiting=waiting,
        worker="" if held is None else text(worker),
        moved=_moved(moved),
        other_queue=text(queue),
        lapses=lost,
    )


def _moved(score: Reply) -> datetime | None:
    """Returns the time in a score, without the offset `APART` of `lua/include/clock.lua`."""
    at = 0 if score is None else int(float(text(score))) % APART
    return moment(at) if at else None


def _state(
    now: datetime,
    finished: bool,
    held: datetime | None,
    receipt: str,
    due: datetime | None,
    *,
    is_retry: bool,
) -> State:
    """Returns the first state that applies.

    A workflow whose delivery is taken counts as running.
    """
    if finished:
        return "finished"
    if receipt == "!":
        return "failed"
    if held is not None or (receipt and due is not None and now < due):
        return "running"
    if due is None:
        return "waiting"
    if due <= now:
        return "due"
    return "retrying" if is_retry else "sleeping"


def encode_report(reason: str | None, waiting: Sequence[Wait]) -> str:
    """Encodes a pass's failure and its waits as one text: see `lua/include/claims.lua`."""
    waits = [
        (
            f"{wait.kind} {'' if wait.due is None else micros_at(wait.due)} {wait.type} "
            f"{storable(wait.key)}"
        )
        for wait in waiting
    ]
    return (
        "\0".join(["-" if reason is None else "f" + storable(reason), *waits])
        if waits or reason is not None
        else ""
    )


def decode_report(left: Reply) -> tuple[datetime | None, str | None, tuple[Wait, ...]]:
    """Returns when the last pass ended, its failure, and what it waits for."""
    if not left:
        return None, None, ()
    at, failure, *waits = text(left).split("\0")
    waiting = [wait.split(" ", 3) for wait in waits]
    return (
        moment(int(at)),
        failure[1:] if failure[:1] == "f" else None,
        tuple(
            Wait(cast("Kind", kind), key, moment(int(due)) if due else None, type_)
            for kind, due, type_, key in waiting
        ),
    )


def check_asked(workflow: str, key: str | None, reply: Reply) -> None:
    """Raises `NotAsked` when a script has refused what it was to write.

    Clauses: [DUR-ARRIVE-ASKED] [DUR-DELIVER-ASKED]
    """
    if isinstance(reply, list) and reply[0] == -1:
        _, now, one = parts(reply)
        found = listed(moment(now), parts(one))
        waiting = (
            [] if found is None else [wait.key for wait in found.waiting if wait.kind == "value"]
        )
        raise NotAsked(workflow, key, None if found is None else found.state, tuple(waiting))
