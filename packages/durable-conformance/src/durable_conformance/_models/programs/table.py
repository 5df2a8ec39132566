"""The table of a store's methods, with arguments to call them with.

Random programs draw a row's arguments from its pools, which are small and shared so that calls
collide. The tests of lost replies, races, cancellations and outages make a row's `example` calls.
The tests that interrupt a call at each `await` also make its `variant` calls, and race it in the
states named by `contest`: those in which a store may take another branch.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta

from durable_conformance._models.programs.calls import DRAWN_IDS, Draw, FromNow, Pool, Ref, Row
from durable_conformance._models.programs.examples import AT_ONCE, Own, Scene
from durable_conformance._reference import STATES
from durable_conformance._support.marking import REFUSED, UNREADABLE, UNUSUAL
from durable_core.contract import Slot, Start, Wait
from durable_core.errors import Fenced

# A duration is either over before the next call, or lasts until the program moves the clock. So no
# result depends on the speed of the machine.
ZERO = timedelta(0)
BRIEF = timedelta(milliseconds=2)
SOON = timedelta(minutes=20)
LATE = timedelta(hours=1)
LEASE = timedelta(hours=3)
DAY = timedelta(days=1)

NAME = ("k", "k", "k.l")  # shared by steps, keys, messages, tags, limits and workers
KEPT_STEP = ("l", "l.k")  # steps that take a slot with `keep`; no step takes both kinds
KEY = (*NAME, "input", "cancel:")
# Keys that survive a restart. Only clients write them, since a restart need not keep the writer.
KEPT_KEY = (*NAME, "parent:", "cancel:")
PLAIN = (None, 0, False, 1, "k", ["k.l"], {"l": 1, "k": 2})
QUEUE = ("home", "away")
AHEAD = (ZERO, ZERO, SOON, LATE)
TAGS: tuple[dict[str, str], ...] = (
    {},
    {"k": "k"},
    {"k": ""},
    {"k.l": "k"},
    {"k": "l", "k.l": "k"},
    {"k": "k", "l": "l"},
)
UNTAG = ({"k": None}, {"k": "l", "k.l": None})
WAIT = (Wait("value", "k", None, "int"), Wait("value", "k.l", None), Wait("child", "k.l", None))
WAIT_LISTS = {"m": (1, None), "m.n": (2, None), "n": (2, LATE)}  # name: (`most`, `keep`)
PAST = tuple(Ref("instant", back=back) for back in (0, 0, 0, 1, 2, 4, 99))
DUE = (FromNow(0), FromNow(20))
BUDGET = (LEASE, 3 * LEASE)
WINDOW = (BRIEF, LEASE, *BUDGET)
PREFIX = ("a/", "a/1", "a/A.", "a/a", "b")
FEW = (1, 2, 3)
YES = (True,)
_MOSTLY_LATEST = (0, 0, 0, 1)
_WITH_A_WAKEUP: tuple[Scene, ...] = ("running", "due", "backing off", "failed")


def _id(draw: Draw) -> str:
    return draw.workflow


def _turn(draw: Draw) -> Ref:
    return Ref("turn", draw.workflow, draw(_MOSTLY_LATEST))


def _holder(draw: Draw) -> Ref:
    return Ref("holder", draw.workflow, draw(_MOSTLY_LATEST))


def _delivery(draw: Draw) -> Ref:
    return Ref("delivery", draw.workflow, draw(_MOSTLY_LATEST))


def _ending(draw: Draw) -> Ref:
    return Ref("ending", draw.workflow, draw(_MOSTLY_LATEST))


def _kept_slot(draw: Draw) -> Ref:
    return Ref("slot", draw.workflow, draw(_MOSTLY_LATEST))


def _message(draw: Draw) -> Ref:
    return Ref("message", draw.workflow, draw((0, 0, 1, 9)))


def _value(draw: Draw) -> object:
    return draw((*PLAIN, UNUSUAL, UNUSUAL) * 3 + (REFUSED,) if draw.is_marked else PLAIN)


def _start(draw: Draw, workflow: str = "") -> Start:
    return Start(
        workflow or draw.workflow,
        draw(_value),
        queue=draw(("", "", *QUEUE)) if draw.has_queues else "",
        delay=draw((ZERO, ZERO, BRIEF, SOON)),
        ahead=draw(AHEAD),
        tags=draw(TAGS),
        note=draw((None, draw(_value))),
    )


def _slots(draw: Draw) -> list[Slot]:
    name = draw(("m", "m", "m", *WAIT_LISTS))
    return [Slot(name, draw(NAME), *WAIT_LISTS[name])]


def _own_records(draw: Draw) -> dict[str, object]:
    return {draw(NAME): draw(_value) for _ in range(draw((1, 1, 2)))}


def _finished(draw: Draw) -> dict[str, object]:
    others = tuple(one for one in DRAWN_IDS if one != draw.workflow)
    return {
        draw(others): {"input": draw(_value), "outcome:": draw(_value)}
        for _ in range(draw((0, 1, 1, 2)))
    }


def _some(pool: Pool) -> Pool:
    """Returns a pool of lists, which may have an item twice."""
    return lambda draw: [draw(pool) for _ in range(draw(FEW))]


GRANTED = (_turn, _holder, _delivery)
"""The pools that have no value until a worker has taken the workflow."""

# ------------------------------------------------------------------------------------------- writes

ADVANCE = Row(3, "ANY-CLOCK", "advance", (SOON / 10, SOON * 1.1, *[LEASE * 0.6] * 2, LEASE + LATE))
LOSE = Row(4, "CKP-FOOTING", "lose", _id)  # the server loses the last record
BEGIN = (
    Row(9, "DUR-BEGIN", "begin", (ZERO,), BUDGET, limit=FEW)
    .always(worker=("", "k", *NAME))
    .example(ZERO, LATE, on=("due",))
    .variant(ZERO, LATE, limit=3, on=("due amid others",))
    .contest("expired", "due while held", "due after its end")
)
START = Row(2, "DUR-ARRIVE", "arrive", _id, ("input",), _value, ahead=AHEAD)
SLEEP = Row(1, "DUR-PAUSE", "pause", _turn, (FromNow(300),))
DELETE = (
    Row(2, "DUR-DELETE", "delete", _id)
    .example(Own.ID, on=("filled",))
    .contest("due", "finished", "deleted")
)
ENTER = (
    Row(5, "PLC-MOST", "checkpointer.enter", _holder, NAME, NAME)
    .always(most=FEW)
    .example(Own.HOLDER, Own.ID, "step", most=1, on=("running", "at a full limit"))
)
LEAVE = Row(3, "PLC-END", "checkpointer.leave", _holder, NAME, NAME + KEPT_STEP).example(
    Own.HOLDER, Own.ID, "step", on=("in a slot",)
)
ACQUIRE = (
    Row(6, "LIM-ORDER", "acquire", _holder, _slots, (DAY,))
    .example(Own.HOLDER, Own.SLOTS, LATE)
    .variant(Own.HOLDER, Own.SLOTS, LATE, on=("behind another step",))
    .variant(Own.HOLDER, Own.SEVERAL_SLOTS, LATE, on=("running",))
)
DELIVER_OR_START = (
    Row(4, "STA-DELIVER", "deliver_or_start", _start, _value, once=NAME)
    .example(Own.START, Own.VALUE, once="once", on=("deleted", "finished"))
    .example(Own.START, Own.VALUE, on=("waiting", "deleted"))
)
_MAKE_DUE = (
    Row(2, "SCH-READY-EVENTUALLY", "scheduler.make_due", _id, revive=YES, ahead=AHEAD)
    .example(Own.ID, on=("waiting",))
    .example(Own.ID, revive=True, on=("failed",))
    .contest("waiting", "woken", "expired", *_WITH_A_WAKEUP)
)

_RECORDS = (
    Row(
        3, "CKP-RECORD-ONCE", "checkpointer.record", _holder, NAME, _value, took=(ZERO, SOON)
    ).example(Own.HOLDER, "k", Own.VALUE, on=("running", "filled", "taken over")),
    Row(1, "CKP-RECORD-ONCE", "checkpointer.record", _holder, ("cancelled:",), YES),
    Row(1, "CKP-SUPPLY-ONCE", "checkpointer.supply", _id, KEPT_KEY, _value)
    .example(Own.ID, "k", Own.VALUE)
    .contest("deleted"),
    Row(1, "CKP-APPEND-ONCE", "checkpointer.append", _id, _value, once=NAME)
    .example(Own.ID, Own.VALUE)
    .example(Own.ID, Own.VALUE, once="once")
    .contest("filled", "deleted"),
    ADVANCE,
    LOSE,
)
_CLAIMS = (
    Row(4, "CKP-CLAIM-ONE", "checkpointer.claim", _id, WINDOW, WINDOW, worker=NAME)
    .example(Own.ID, LATE, LATE, on=("released",))
    .contest("running", "expired", "deleted"),
    Row(2, "CKP-RENEW-LIVE", "checkpointer.renew", _holder, WINDOW).example(
        Own.HOLDER, LATE, on=("running", "released")
    ),
    Row(2, "CKP-EXTEND-GRANT", "checkpointer.extend", _holder, WINDOW, WINDOW).example(
        Own.HOLDER, LATE, LATE, on=("running", "released")
    ),
    Row(2, "CKP-RELEASE-FREE", "checkpointer.release", _holder).example(Own.HOLDER),
    Row(1, "CKP-RESTART", "checkpointer.restart", _holder, _value, after=_message).example(
        Own.HOLDER, Own.VALUE, on=("filled",)
    ),
    Row(1, "CKP-DISCARD-ALL", "checkpointer.discard", _id).example(Own.ID, on=("filled",)),
)
_WAKEUPS = (
    Row(4, "SCH-NEXT-ONE", "scheduler.next_delivery", (ZERO,))
    .example(ZERO, on=("due",))
    .contest("expired"),
    _MAKE_DUE,
    Row(2, "SCH-RENEW-NAME", "scheduler.renew", _delivery).example(Own.DELIVERY).contest("woken"),
    Row(2, "SCH-WAKE-COUNT", "scheduler.wake_at", _delivery, DUE, attempt=(3, 4), lapses=(1, 2))
    .example(Own.DELIVERY, Own.DUE, attempt=5)
    .variant(Own.DELIVERY, Own.LATER, attempt=5, on=("running", "woken")),
    Row(1, "SCH-DONE-ANSWERS", "scheduler.done", _delivery).example(
        Own.DELIVERY, on=("running", "woken")
    ),
    Row(1, "SCH-BURY-KEEPS", "scheduler.give_up", _delivery, NAME)
    .example(Own.DELIVERY, "reason")
    .contest("woken"),
    Row(1, "SCH-CANCEL-ALL", "scheduler.cancel", _id)
    .example(Own.ID)
    .contest("waiting", *_WITH_A_WAKEUP),
    ADVANCE,
)
_TURNS = (
    BEGIN,
    START,
    Row(3, "DUR-ARRIVE", "arrive", _id, KEY, _value, asked=YES, ahead=AHEAD)
    .example(Own.ID, "k", Own.VALUE, on=("waiting",))
    .variant(Own.ID, "k", Own.VALUE, asked=True, on=("asking",))
    .variant(Own.ID, "input", Own.VALUE, on=("deleted",))
    .contest(*_WITH_A_WAKEUP),
    Row(3, "DUR-DELIVER", "deliver", _id, _value, once=NAME, asked=YES)
    .example(Own.ID, Own.VALUE, once="once", on=("waiting",))
    .example(Own.ID, Own.VALUE, on=("waiting",))
    .variant(Own.ID, Own.VALUE, asked=True, on=("running",))
    .contest(*_WITH_A_WAKEUP),
    DELETE,
    Row(3, "DUR-KEEP", "renew", _turn, waiting=_some(WAIT))
    .example(Own.TURN)
    .variant(Own.TURN, waiting=WAIT[:1], on=("running",)),
    Row(1, "CKP-EXTEND-GRANT", "checkpointer.extend", _holder, BUDGET, (LEASE,)),
    Row(4, "DUR-FINISH", "finish", _turn, _value, seen=_message)
    .example(Own.TURN, Own.VALUE)
    .variant(Own.TURN, Own.VALUE, seen="", on=("running",))
    .contest("woken"),
    Row(3, "DUR-RESTART", "restart", _turn, _value, after=_message)
    .example(Own.TURN, Own.VALUE, on=("filled",))
    .variant(Own.TURN, 2, on=("long",))
    .contest("woken"),
    Row(3, "DUR-PAUSE", "pause", _turn, (None, None, *DUE), waiting=_some(WAIT))
    .example(Own.TURN, Own.CLAIMED_AT)
    .variant(Own.TURN, None, waiting=WAIT[:1], on=("running", "woken"))
    .variant(Own.TURN, Own.LATER, on=("running",)),
    Row(1, "DUR-PAUSE-SAID", "pause", _turn, DUE, waiting=_some(WAIT), reason=NAME, trace=NAME),
    Row(3, "DUR-FAIL", "fail", _turn, NAME, (None, None, BRIEF, SOON), trace=NAME, attempt=(1, 5))
    .example(Own.TURN, "reason", AT_ONCE)
    .example(Own.TURN, "reason", None)
    .variant(Own.TURN, "reason", LATE, on=("running", "woken")),
    Row(1, "DUR-HAND-BACK", "hand_back", _turn, (ZERO, SOON))
    .example(Own.TURN, ZERO)
    .variant(Own.TURN, LATE, on=("running",)),
    SLEEP,
    _MAKE_DUE,
    *_RECORDS,
)
_OPTIONAL = (
    Row(1, "CKP-LOAD-ISOLATED", "checkpointer.supply", _id, (UNREADABLE,), (UNREADABLE,)),
    Row(4, "STA-ATOMIC", "start_many", _some(lambda draw: _start(draw, draw(DRAWN_IDS))))
    .example(Own.STARTS, on=("deleted",))
    .variant(Own.BATCH, on=("deleted",)),
    Row(1, "STA-NEW", "start_if_new", _start).example(Own.START, on=("deleted",)),
    DELIVER_OR_START,
    Row(1, "STA-ENDING", "checkpointer.record", _holder, _ending, YES),
    Row(1, "STA-PRIORITIZE", "prioritize", _id, AHEAD).example(Own.ID, LATE),
    Row(2, "DUR-REVIVE", "revive", _id).example(Own.ID, on=("failed",)),
    Row(2, "CAT-SWEEP", "sweep", PAST).variant(Own.LATER, on=("finished",)),
    Row(3, "TAG-SET", "tag", _holder, TAGS + UNTAG).example(
        Own.HOLDER, {"a": "1", "b": None}, on=("tagged",)
    ),
    Row(
        3, "STR-PUBLISH-RISING", "checkpointer.publish", _holder, NAME, _some(_value), keep=FEW
    ).example(Own.HOLDER, "step", Own.VALUES),
    ENTER,
    Row(3, "PLC-END", "checkpointer.enter", _holder, NAME, KEPT_STEP).always(
        most=FEW, keep=(BRIEF, SOON, LATE)
    ),
    LEAVE,
    Row(2, "PLC-DROP", "drop", NAME, _kept_slot).example(
        Own.ID, Own.KEPT_SLOT, on=("in a kept slot",)
    ),
    ACQUIRE,
    Row(4, "LIM-WAKE", "vacate", _holder, _slots, (DAY,)).example(
        Own.HOLDER, Own.SLOTS, LATE, on=("admitted",)
    ),
    Row(1, "LIM-WITHDRAW", "withdraw", _id, ("m", *WAIT_LISTS)).example(
        Own.ID, Own.ID, on=("in a wait list",)
    ),
    Row(2, "FIL-ATOMIC", "file", _holder, _own_records, _finished).example(
        Own.HOLDER, Own.RECORDS, Own.FINISHED, on=("running", "taken over")
    ),
    Row(
        2,
        "FIL-RESTART",
        "file_and_restart",
        *(_turn, _value, _own_records, _finished, (None, None, *DUE)),
        after=_message,
        waiting=_some(WAIT),
    ).example(Own.TURN, Own.VALUE, {"a": 1}, Own.FINISHED, None, on=("filled",)),
    Row(2, "QUE-PUT-BACK", "put_back", _turn).example(Own.TURN),
    Row(1, "QUE-PAUSE", "pause_queue", QUEUE).example(Own.ID),
    Row(2, "QUE-RESUME", "resume_queue", QUEUE).example(Own.ID, on=("paused",)),
    Row(1, "CAT-ANNOUNCE", "announce", NAME, FEW, (None, (), ("a", "ba")), (ZERO, SOON)).example(
        Own.ID, 2, ["name"], LATE, on=("announced",)
    ),
)
# No random program calls `transact`: only the harness can make an effect, and the model cannot.
_TRANSACT = Row(0, "CKP-TRANSACT-ONCE", "checkpointer.transact").example(
    Own.HOLDER, "k", Own.EFFECT
)
WRITE_ROWS = tuple(dict.fromkeys((*_RECORDS, *_CLAIMS, *_WAKEUPS, *_TURNS, *_OPTIONAL, _TRANSACT)))
FILINGS = ("file", "file_and_restart")
WRITES = frozenset(row.method for row in WRITE_ROWS)

AFTER_A_LOSS: Mapping[str, object] = {
    **dict.fromkeys(
        ("checkpointer.record", "checkpointer.transact", "checkpointer.restart"), Fenced
    ),
    **dict.fromkeys(("finish", "restart", "pause", "fail", *FILINGS), Fenced),
    **dict.fromkeys(("checkpointer.renew", "checkpointer.extend"), False),
    "renew": None,
}
"""What each method returns or raises once the server has lost a record of the pass (CKP-FOOTING).
"""
RELEASES = ("checkpointer.release", "hand_back", "put_back")
"""These still work after the server has lost a record of the pass. Other calls are unspecified."""

# -------------------------------------------------------------------------------------------- reads

_HISTORY = (
    Row(1, "CKP-LOAD-ORDER", "checkpointer.load", _id, skip=FEW).variant(
        Own.ID, on=("furnished", "long")
    ),
    Row(3, "CKP-HISTORY-SAME", "checkpointer.history", _id).variant(
        Own.ID, on=("furnished", "long")
    ),
)
_GIVEN_UP = Row(5, "SCH-BURY-KEEPS", "scheduler.given_up", _id).variant(Own.ID, on=("failed",))
_RESULT = Row(2, "DUR-RESULT", "result", _id).variant(
    Own.ID, on=("furnished", "finished", "failed")
)
_DETAILS = (
    Row(1, "CKP-EXCERPT", "checkpointer.excerpt", _id, _some(KEY), last=FEW)
    .variant(Own.ID, ("input", "k", "a", "b", "c", "outcome:"), last=2)
    .variant(Own.ID, ("a", "b", "c")),
    Row(3, "STR-READ", "checkpointer.published", _id, limit=FEW)
    .after("checkpointer.publish")
    .variant(Own.ID),
    Row(2, "STR-END", "checkpointer.last_number", _id)
    .after("checkpointer.publish")
    .variant(Own.ID),
    Row(2, "DUR-FAIL-SAID", "failure", _id).after("fail", "pause").variant(Own.ID, on=("failed",)),
    Row(2, "TAG-KEPT", "tags_of", _id).variant(Own.ID),
    Row(1, "CAT-QUEUE", "locate", _id).variant(Own.ID),
    Row(1, "CAT-LOOKUP", "look_up", _id).variant(Own.ID),
    Row(1, "CAT-LIST", "is_listed", _id).variant(Own.ID),
)
_LISTS = (
    Row(4, "CAT-LIST", "workflows").variant(prefix=Own.ID),
    Row(1, "CAT-LIST", "workflows", prefix=PREFIX, state=STATES, limit=FEW),
    Row(1, "TAG-FIND", "workflows", prefix=PREFIX, state=STATES, limit=FEW)
    .always(tags=TAGS)
    .variant(tags={"a": "0"}),
    Row(1, "TAG-CONTAINS", "workflows", limit=FEW, tags=TAGS, contains=("1", ".")),
    Row(1, "QUE-WORKFLOWS", "queue_workflows", prefix=PREFIX, limit=FEW).variant(prefix=Own.ID),
    Row(1, "CAT-NAMED", "workflows_by_name", name=("a", "ba"), queue=QUEUE, limit=FEW).variant(),
    Row(1, "CAT-TAKEN", "taken_workflows").variant(),
    Row(1, "CAT-RECENT", "recent", limit=FEW).variant(),
    Row(1, "CAT-DUE", "due", DUE).variant(Own.LATER, on=("due",)),
    Row(1, "CAT-NEWEST", "newest", ("a/", "a/1"), TAGS, (None,), FEW).variant(Own.ID, {}, None, 10),
    Row(1, "CAT-ENDED", "ended", PAST)
    .after("finish", "fail", "restart")
    .variant(Own.CLAIMED_AT, on=("finished",)),
    Row(1, "CAT-COUNTS", "counts").variant(),
    Row(1, "CAT-NAMES", "counts_by_name").variant(),
    Row(1, "CAT-WORKERS", "workers").variant(),
    Row(1, "CAT-ROSTER", "roster").after("announce").variant(on=("announced",)),
    Row(1, "QUE-LIST", "queues").variant(),
    Row(2, "PLC-KEPT", "kept", NAME, ("", "", "", *DRAWN_IDS))
    .after("checkpointer.enter")
    .variant(Own.ID, on=("in a kept slot",)),
    Row(3, "LIM-LIST", "limits").after("acquire").variant(on=("in a wait list",)),
    Row(
        1, "CKP-HAVING", "checkpointer.having", (*KEY, "outcome:"), (DRAWN_IDS, DRAWN_IDS[1:])
    ).variant("input", Own.IDS),
    Row(
        1, "CKP-MENTIONING", "checkpointer.mentioning", (*KEY, "outcome:"), NAME, (DRAWN_IDS,)
    ).variant("text", "text", Own.IDS),
)
READ_ROWS = (*_HISTORY, _GIVEN_UP, _RESULT, *_DETAILS, *_LISTS)


@dataclass(frozen=True)
class Mix:
    """The rows from which the random programs of one case are drawn.

    Attributes:
        writes: The first takes a workflow. No program omits the first two.
        reads: The reads of one workflow.
        lists: The reads across all workflows.
    """

    writes: Sequence[Row]
    reads: Sequence[Row]
    lists: Sequence[Row] = ()


EVERYTHING = Mix((*_TURNS, *_OPTIONAL), (*_HISTORY, _RESULT, *_DETAILS), _LISTS)
MIXES = {
    "Ledgers": Mix((*_CLAIMS, *_RECORDS), _HISTORY),
    "Wakeups": Mix(_WAKEUPS, [_GIVEN_UP]),
    "Turns": Mix(_TURNS, (*_HISTORY, _RESULT)),
    "Everything": EVERYTHING,
}
