"""The kinds of fault, and how `skip=` and `only=` name them."""

import re
from collections.abc import Collection, Iterable
from enum import Enum, Flag, auto
from typing import cast

from durable_core.errors import Misconfigured


class Fault(Flag):
    """What strikes one attempt, wait or message."""

    LOST_REPLY = auto()
    CRASH = auto()
    OUTAGE = auto()
    NO_WORKER = auto()
    CANCEL = auto()

    def __str__(self) -> str:
        return " + ".join(str(one.name).lower().replace("_", " ") for one in self)


class Point(Enum):
    """Where a fault can strike: around a step, at a call in it, or at an unread message.

    The value is part of the name by which `only=` selects the fault.
    """

    AROUND = ""
    CALL = "the service"
    STOPPABLE_CALL = "the awaited service"
    BEFORE_CALL = "the request to"
    MESSAGE = "the message"
    CANCELLATION = "the cancellation"
    UNREAD = "the unread message"


type Plan = dict[str, Fault]
"""The faults of one trial, by the names of their places."""

NO_FAULT = Fault(0)
CANCEL_AFTER_CRASH = Fault.CRASH | Fault.CANCEL  # so that an undo meets a step that is half done
CANCEL_IN_OUTAGE = Fault.OUTAGE | Fault.CANCEL  # so that an undo runs although its step did nothing
# So that a worker finds both a signal and a cancellation waiting.
CANCEL_WHILE_UNREAD = Fault.NO_WORKER | Fault.CANCEL

SENTENCES = {
    Fault.CRASH: "the worker dies after {place} has had its effect, and before that is recorded",
    Fault.LOST_REPLY: "{place} has its effect, but the reply is lost",
    Fault.OUTAGE: "the service behind {place} is down for ten minutes",
    Fault.CANCEL: "{root} is cancelled during {place}",
    Fault.LOST_REPLY | Fault.OUTAGE: "{place} has its effect, but no reply comes for ten minutes",
    Fault.LOST_REPLY | Fault.CANCEL: (
        "{place} has its effect, the reply is lost, and {root} is cancelled"
    ),
    CANCEL_IN_OUTAGE: "{root} is cancelled while {place} cannot reach its service",
    CANCEL_AFTER_CRASH: "the worker dies just after {place}, and {root} is cancelled",
    Fault.NO_WORKER: "{place} waits while no worker runs, until the next timer has passed",
    CANCEL_WHILE_UNREAD: "{place} waits while no worker runs, and {root} is cancelled",
}
_OF_STEPS = {fault for fault in SENTENCES if Fault.NO_WORKER not in fault}
FIRST_FAULTS = tuple(
    fault for fault in SENTENCES if fault not in (CANCEL_IN_OUTAGE, Fault.NO_WORKER)
)
FAULTS_AT = {
    Point.AROUND: _OF_STEPS - {CANCEL_AFTER_CRASH},
    # A plain cancel at a call that cannot be interrupted equals the one around its step.
    Point.CALL: _OF_STEPS - {Fault.CANCEL},
    Point.STOPPABLE_CALL: _OF_STEPS,
    Point.BEFORE_CALL: {Fault.CRASH},
    Point.MESSAGE: {Fault.NO_WORKER},
    Point.CANCELLATION: {Fault.NO_WORKER},
    Point.UNREAD: {CANCEL_WHILE_UNREAD},
}

_BY_NAME = {str(fault): fault for fault in SENTENCES}
_THEN = ", then "


def sentence_for(fault: Fault, point: Point) -> str:
    """Returns the description of a fault, as a format string with `place` and `root`."""
    if point is Point.BEFORE_CALL:
        return "the worker dies just before {place}"
    if point is not Point.AROUND and fault == Fault.CRASH:
        return "the worker dies just after {place}"
    return SENTENCES[fault]


def name_of(plan: Plan) -> str:
    """Returns the name of a plan, in the form that `only=` takes."""
    return _THEN.join(f"{fault} at {place}" for place, fault in plan.items())


def parse_only(only: object) -> Plan:
    """Parses `only=` into a plan: the inverse of `name_of`. Raises: `Misconfigured`."""
    names = "|".join(map(re.escape, _BY_NAME))
    before, *parts = re.split(rf"(?:^|{_THEN})({names}) at ", str(only or ""))
    if before:
        raise Misconfigured(
            "only= of simulate() takes a fault as a failure names it, such as "
            f"'crash at order/1 charge', and not {only!r}"
        )
    return {place: _BY_NAME[name] for name, place in zip(parts[::2], parts[1::2], strict=True)}


def parse_skip(skip: Collection[str]) -> Fault:
    """Reads the names of faults, or a single one. Raises: `Misconfigured`."""
    known = [str(fault) for fault in Fault]
    is_several = isinstance(cast("object", skip), Iterable) and not isinstance(skip, str)
    skipped = NO_FAULT
    for name in skip if is_several else [str(skip)]:
        if name not in known:
            raise Misconfigured(
                f"skip= of simulate() takes the faults {known}, and not {name!r}. No step can be "
                "spared: allow in your assertion for what may happen to it"
            )
        skipped |= _BY_NAME[name]
    if Fault.OUTAGE in skipped:  # `no worker` is an outage too, of the workers
        skipped |= Fault.NO_WORKER
    return skipped
