"""How an entity is stored. `roles` has the note of a start, and the ending of a request.

`account/7` is the line of a key, and `account/7/evt_1` is one of its requests. A line's input is
the `Memory` that its earlier iterations have left. For each request it then records a `Turn`, and
gets a `Report`. So the records alone say what the state is: see `Line`.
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
"""The key of the wait of a line that has no open request."""

TURN = keys.ENTITY_TURN
"""In a line, followed by the key of a message, or by the ticket of a timer: a `Turn`."""
CALLS_MADE = "life:entity:calls:"
"""In a line, followed by a ticket and a number: so many calls of `then` have been made."""
PUT_OFF = "life:entity:put-off:"
"""In a line, followed by the ticket of a skipped timer: the `Saved` with the timer's next time."""
ARRIVALS = "life:entity:arrivals:"
"""In a line, followed by the key of a message: when it and the next messages have arrived."""
DUE = "life:entity:due:"
"""In a line, followed by a token and a number or a ticket: a write that a read has to follow."""

FIRST_STATE = "life:entity:state"
"""In a request: the state to begin with, if the defaults of its class vary."""
REPLY_READ = "life:entity:read:"
"""In a request, followed by its ticket: true if its `ask` had the reply before any erasure."""
BEFORE_WORK = "life:entity:before-work:"
"""In a request, followed by a number: whether the last pass has failed before any step."""
HAS_STEPS = "life:entity:has-steps:"
"""In a request, followed by a number: whether the code has steps from here on, after a deploy."""


class Message(TypedDict):
    """A message, and the name of its class if it has fields."""

    value: object
    kind: NotRequired[str]
    by_hand: NotRequired[bool]  # from `durable send`, so no code has checked it
    asker: NotRequired[list[str]]  # the workflow of a `run.ask`, and the key for its answer
    awaited: NotRequired[float]  # the timeout of an `ask` in seconds, if the entity has timers


class Timer(TypedDict):
    """One pair that `timers=` has listed."""

    id: str  # new each time that the pair enters the list
    at: str
    message: Message
    context: NotRequired[Mapping[str, object]]  # of the request that first listed it
    has_fired: NotRequired[bool]
    depth: NotRequired[int]  # timers in a row before it, of which none was earlier
    listed_at: NotRequired[str]  # when it entered the list
    put_off_to: NotRequired[str]  # after its request was skipped, or ran on code that lacks it
    skipped: NotRequired[str]  # the ticket of that request


class Saved(TypedDict):
    """A state, and the timers that it calls for."""

    state: object
    timers: list[Timer]


class Memory(TypedDict):
    """The input of a line. It is `None` until a request has run."""

    saved: Saved | None
    at: str  # of the last request
    arrivals: NotRequired[str]
    alone: NotRequired[int]  # after a crash: so many more requests run as workflows


class Turn(TypedDict):
    """A line's decision to run a request, for the message `entry` or for the timer `timer`."""

    request: str
    ticket: str  # differs for each message and each firing of a timer
    at: str  # is `arrived_at`
    since: str  # when the line took the decision
    entry: NotRequired[str]
    timer: NotRequired[str]


class RequestInput(TypedDict):
    """The input of a request, which has either a message or the id of one of the timers."""

    ticket: str
    at: str
    saved: Saved | None
    message: NotRequired[Message]
    timer: NotRequired[str]
    steps: NotRequired[Literal[False]]  # as the line's code was declared
    follows_loss: NotRequired[bool]  # of the line's worker, which this request may have blocked


class Call(TypedDict):
    """One call of `then`. The last call may be the answer to a `run.ask`, or an erasure."""

    kind: Literal["enqueue", "start", "send", "answer", "erase"]
    id: str  # of the job, the workflow or the line
    value: object
    options: dict[str, object]  # of the start
    job: NotRequired[list[object]]  # the rest of a job's call
    is_to_itself: NotRequired[bool]
    may_move: NotRequired[bool]  # the queue in `options` is a default, and not the entity's own
    enqueued_by: NotRequired[str]  # the line, if the id of a job does not name it
    context: NotRequired[Mapping[str, object]]  # from `carrying`, in place of the request's


class Report(TypedDict, total=False):
    """How a request has ended. Without `saved` nothing changes, and `None` ends the entity."""

    saved: Saved | None
    then: list[Call]
    context: Mapping[str, object]  # for those calls
    refused: str
    skipped: str


class Ending(TypedDict):
    """The value of a request's `ENDING`. The outcome of a request that returns is its reply."""

    outcome: object
    report: Report


class Line:
    """What the records of a line say.

    Attributes:
        turn_count: How many turns this iteration has had.
        turn: The last of them, if any.
        report: Its report, or `None` while its request is open.
        handled: The key of the last message that has had its turn, or an empty text.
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
        """Returns what the earlier iterations have left."""
        return cast("Memory | None", self._records[keys.INPUT])

    def saved(self) -> Saved | None:
        """Returns the state and the timers after the last request that has ended."""
        if self.report is not None and "saved" in self.report:  # as usual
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
        """Returns the report of each turn of this iteration."""
        return [self._report_of(self._turn_at(key)) for key in self._turns]

    def calls_made(self) -> int:
        """Returns how many of the last request's calls of `then` are known to have been made."""
        if self.turn is None or self.report is None:
            return 0
        ticket = self.turn["ticket"]
        counts = range(len(self.report.get("then", ())), 0, -1)
        return next((count for count in counts if calls_key(ticket, count) in self._records), 0)


def open_letter(sent: object) -> tuple[str | None, Message]:
    """Returns the `once` and the message of what a line has got.

    `durable send` and `durable_flow.runtime.send` know nothing of entities, and send a bare
    message.
    """
    members = cast("Mapping[str, object]", sent)  # if the next line agrees
    if not isinstance(sent, dict) or ONCE not in members:
        return None, {"value": sent}
    return str(members[ONCE]), cast("Message", members["message"])  # from `Letter.post`


def erases(report: Report) -> bool:
    """Returns whether a request has called `end_entity(erase=True)`."""
    return any(call["kind"] == "erase" for call in report.get("then", ()))


def turn_key(turn: Turn) -> str:
    """Returns the key under which a line records a turn."""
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
    """Returns the key of the last record of each pass that has failed before any step."""
    return [key for key in request if key.startswith(BEFORE_WORK) and request[key] is True]


def line_id(name: str, key: str) -> str:
    """Returns the id of a line, in which no slash follows that of the name."""
    return f"{name}/{key.replace('%', '%25').replace('/', '%2F')}"


def line_of(request: str) -> str:
    """Returns the id of a request's line."""
    return "/".join(request.split("/")[:2])


def prefix_of_cleanups(line: str) -> str:
    """Returns how the ids begin of the workflows that erase a request of a line later."""
    return f"{line}/durable:cleanup@"


def is_cleanup(workflow: str) -> bool:
    """Returns whether an id is that of such a workflow."""
    return workflow.startswith(prefix_of_cleanups(line_of(workflow)))


def key_in(workflow: str) -> str:
    """Returns the key in the id of a line or a request."""
    return unquote(workflow.split("/")[1])


def once_in(request: str) -> str:
    """Returns the `once` in the id of a message's request."""
    return request.split("/", 2)[2]
