"""How an entity is stored. `roles` has the note of a start, and the ending of a request.

`account/7` is the workflow of a key, called its *line*, and `account/7/evt_1` is one of its
requests. A line's input is the `Memory` from before its last restart. For each request it then
records a `Turn`, whose unique id is its *ticket*, and gets a `Report`. So the records alone say
what the state is: see `Line`.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Literal, NotRequired, TypedDict, cast
from urllib.parse import unquote

from durable_core import keys
from durable_flow.entities._records.roles import CALLED, REPORT
from durable_flow.entities._records.roles import WHOLE_REQUEST as WHOLE_REQUEST
from durable_flow.runtime.history import History
lazy from durable_flow.runtime._interface.histories import Inspection

ONCE = "durable:once"
"""Marks a message from `Entity.send`, which is `{ONCE: id, "message": Message}`."""
IDLE = "durable:entity"
"""The name of the wait of a key's workflow that has no open request."""

TURN = keys.ENTITY_TURN
"""Prefix of the record of a `Turn`, followed by a message's inbox key or a timer's ticket."""
CALLS_MADE = "life:entity:calls:"
"""Prefix of a marker that says how many `then` calls of a request are made. See `calls_key`."""
PUT_OFF = "life:entity:put-off:"
"""Prefix of the record of a `Saved` that postpones a skipped timer, followed by its ticket."""
ARRIVALS = "life:entity:arrivals:"
"""Prefix of a record of arrival times, followed by the inbox key of the first message in it."""
DUE = "life:entity:due:"
"""Prefix of a marker that a key's workflow writes only so that its next read is up to date."""

FIRST_STATE = "life:entity:state"
"""A request's record of its initial state, if its class has defaults that vary, like `uuid4`."""
REPLY_READ = "life:entity:read:"
"""Prefix of a request's record that is true if `ask` had the reply before any erasure.

The request's ticket follows the prefix.
"""
BEFORE_WORK = "life:entity:before-work:"
"""Prefix of a request's numbered records of whether its last pass failed before any step."""
HAS_STEPS = "life:entity:has-steps:"
"""Prefix of a request's numbered records of the entity's `steps=`, after a deploy changed it."""


class Message(TypedDict):
    """A message, and the name of its class if it has fields."""

    value: object
    kind: NotRequired[str]
    by_hand: NotRequired[bool]  # from `durable send`, so no code has checked it
    asker: NotRequired[list[str]]  # the workflow of a `run.ask`, and the key for its answer
    awaited: NotRequired[float]  # the timeout of an `ask` in seconds, if the entity has timers


class Timer(TypedDict):
    """One pair that `timers=` has listed."""

    id: str  # new each time that `timers=` begins to list the pair
    at: str
    message: Message
    context: NotRequired[Mapping[str, object]]  # of the request that first listed the timer
    has_fired: NotRequired[bool]
    # How many timers in a row have each listed a new one that was due no later. This detects a
    # loop.
    depth: NotRequired[int]
    listed_at: NotRequired[str]  # when `timers=` first listed the timer
    # The new due time, after the timer's request was skipped or ran on code that does not list it.
    put_off_to: NotRequired[str]
    skipped: NotRequired[str]  # the ticket of the request that set `put_off_to`


class Saved(TypedDict):
    """The stored state of a key, and its timers."""

    state: object
    timers: list[Timer]
    outline: NotRequired[Mapping[str, object]]  # the keys of its nested `TypedDict` classes


class Memory(TypedDict):
    """What a key's workflow carries over a restart, as its input. The first input is `None`."""

    saved: Saved | None
    at: str  # the `arrived_at` of the last request
    arrivals: NotRequired[str]
    alone: NotRequired[int]  # after a crash: how many more requests may not join a batch


class Turn(TypedDict):
    """A key's decision to run a request, for the message `entry` or for the timer `timer`."""

    request: str
    ticket: str  # a unique id, which differs for each message and each firing of a timer
    at: str  # the request's `arrived_at`
    since: str  # when the decision was taken
    entry: NotRequired[str]
    timer: NotRequired[str]


class RequestInput(TypedDict):
    """The input of a request, which has either a message or the id of one of the timers."""

    ticket: str
    at: str
    saved: Saved | None
    message: NotRequired[Message]
    timer: NotRequired[str]
    steps: NotRequired[Literal[False]]  # present if the entity had `steps=False` at the start
    # The key's worker was lost shortly before, perhaps because this request hung.
    follows_loss: NotRequired[bool]


class Call(TypedDict):
    """One call of `then`. The last call may be the answer to a `run.ask`, or an erasure."""

    kind: Literal["enqueue", "start", "send", "answer", "erase"]
    id: str  # of the job, the workflow or the entity's key that is called
    value: object
    options: dict[str, object]  # the `StartOptions`, with times as numbers or text
    job: NotRequired[list[object]]  # the other parts of a job's call: see `_describe_job`
    is_to_itself: NotRequired[bool]
    may_move: NotRequired[bool]  # the queue in `options` is a default, and not the entity's own
    enqueued_by: NotRequired[str]  # the id of the calling key, unless the job's id contains it
    context: NotRequired[Mapping[str, object]]  # from `carrying`, in place of the request's


class Report(TypedDict, total=False):
    """What an ended request tells its key's workflow.

    Without `saved` the state stays as it is, and `saved=None` drops it.
    """

    saved: Saved | None
    then: list[Call]
    context: Mapping[str, object]  # the context for the calls in `then`
    refused: str
    skipped: str


class Ending(TypedDict):
    """The value of a request's `ENDING`. The outcome of a request that returns is its reply."""

    outcome: object
    report: Report


class Line:
    """Reads the records of a key's workflow.

    Attributes:
        turn_count: How many turns, or decisions to run a request, it has recorded since its
            restart.
        turn: The last of them, if any.
        report: The report of that turn's request, or `None` while the request is open.
        handled: The inbox key of the last message that has had its turn, or "".
    """

    def __init__(self, records: History, own_keys: Iterable[str] | None = None) -> None:
        """`own_keys` are the keys of the records in order, and may leave out messages."""
        self._records = records
        searched = records if own_keys is None else own_keys
        self._turns = [key for key in searched if key.startswith(TURN)]
        self.turn_count: int = len(self._turns)
        self.turn: Turn | None = self._turn_at(self._turns[-1]) if self._turns else None
        self.report: Report | None = None if self.turn is None else self._report_of(self.turn)
        of_messages = [key for key in self._turns if key.startswith(TURN + keys.INBOX)]
        self.handled: str = of_messages[-1].removeprefix(TURN) if of_messages else ""

    def _turn_at(self, key: str) -> Turn:
        return cast("Turn", self._records[key])

    def _report_of(self, turn: Turn) -> Report | None:
        key = REPORT + turn["ticket"]
        return cast("Report", self._records[key]) if key in self._records else None

    def memory(self) -> Memory | None:
        """Returns what the key's workflow has carried over its last restart."""
        return cast("Memory | None", self._records[keys.INPUT])

    def saved(self) -> Saved | None:
        """Returns the state and the timers after the last request that has ended."""
        if self.report is not None and "saved" in self.report:  # a shortcut for the usual case
            return self.report["saved"]
        for key in reversed(self._turns):
            turn = self._turn_at(key)
            if PUT_OFF + turn["ticket"] in self._records:
                return cast("Saved", self._records[PUT_OFF + turn["ticket"]])
            if (report := self._report_of(turn)) is not None and "saved" in report:
                return report["saved"]
        memory = self.memory()
        return None if memory is None else memory["saved"]

    def reports(self) -> list[Report | None]:
        """Returns the report of each request since the last restart."""
        return [self._report_of(self._turn_at(key)) for key in self._turns]

    def calls_made(self) -> int:
        """Returns how many of the last request's calls of `then` are known to have been made."""
        if self.turn is None or self.report is None:
            return 0
        ticket = self.turn["ticket"]
        counts = range(len(self.report.get("then", ())), 0, -1)
        return next((count for count in counts if calls_key(ticket, count) in self._records), 0)


def open_letter(sent: object) -> tuple[str | None, Message]:
    """Returns the `once` and the message of a value in a key's inbox.

    A bare message, as from `durable_flow.runtime.send`, has no `once`.
    """
    members = cast("Mapping[str, object]", sent)  # used only after the `isinstance` below
    if not isinstance(sent, dict) or ONCE not in members:
        return None, {"value": sent}
    return str(members[ONCE]), cast("Message", members["message"])  # from `Letter.post`


def erases(report: Report) -> bool:
    """Returns whether a request has called `end_entity(erase=True)`."""
    return any(call["kind"] == "erase" for call in report.get("then", ()))


def turn_key(turn: Turn) -> str:
    """Returns the record key of a turn."""
    return TURN + turn.get("entry", turn["ticket"])


def calls_key(ticket: str, count: int) -> str:
    """Returns the key which says that so many of a request's calls of `then` have been made."""
    return f"{CALLS_MADE}{ticket}:{count}"


def due_at(timer: Timer) -> datetime:
    """Returns when a timer fires."""
    return datetime.fromisoformat(timer.get("put_off_to", timer["at"]))


def pending_timers(saved: Saved | None) -> list[Timer]:
    """Returns the timers that have yet to fire, in the order in which they will."""
    timers = [] if saved is None else saved["timers"]
    return sorted((timer for timer in timers if not timer.get("has_fired")), key=due_at)


def timer_in(given: RequestInput) -> Timer | None:
    """Returns the timer of a request, or `None` if it has a message."""
    timers = [] if given["saved"] is None else given["saved"]["timers"]
    return next((timer for timer in timers if timer["id"] == given.get("timer")), None)


def has_begun_work(request: History) -> bool:
    """Returns whether the records of a request show a step or a child."""
    return Inspection(request).has_begun_work or any(key.startswith(CALLED) for key in request)


def has_code_with_steps(request: History) -> bool:
    """Returns whether the code that has last started or run a request may have steps."""
    if notes := [key for key in request if key.startswith(HAS_STEPS)]:
        return bool(request[notes[-1]])
    return keys.INPUT not in request or cast("RequestInput", request[keys.INPUT]).get("steps", True)


def has_failed_before_work(request: History) -> bool:
    """Returns whether a request is known to have begun no step, so that `cancel` skips it."""
    notes = [key for key in request if key.startswith(BEFORE_WORK)]
    return bool(notes) and request[notes[-1]] is True


def failures_before_work(request: History) -> list[str]:
    """Returns the keys of the markers of those passes that have failed before any step."""
    return [key for key in request if key.startswith(BEFORE_WORK) and request[key] is True]


def line_id(name: str, key: str) -> str:
    """Returns the id of a key's workflow. It has one slash: any in the key are escaped."""
    return f"{name}/{key.replace('%', '%25').replace('/', '%2F')}"


def line_of(request: str) -> str:
    """Returns the id of a request's key workflow: `account/7` for `account/7/evt_1`."""
    return "/".join(request.split("/")[:2])


def prefix_of_cleanups(line: str) -> str:
    """Returns the id prefix of the workflows that delete a key's erased requests later."""
    return f"{line}/durable:cleanup@"


def is_cleanup(workflow: str) -> bool:
    """Returns whether an id is that of a cleanup workflow, which deletes an erased request."""
    return workflow.startswith(prefix_of_cleanups(line_of(workflow)))


def key_in(workflow: str) -> str:
    """Returns the entity's key in a workflow id: "7" for `account/7` and `account/7/evt_1`."""
    return unquote(workflow.split("/")[1])


def once_in(request: str) -> str:
    """Returns the `once` in the id of a message's request."""
    return request.split("/", 2)[2]
