"""The messages between a worker process and the supervisor: JSON lines, in a pipe each way."""

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import get_args

from durable_flow.runtime.worker._health.pulse import Phase


@dataclass(frozen=True, slots=True)
class Report:
    """To the supervisor: the worker is running or, with an error, cannot run."""

    error: str | None = None


@dataclass(frozen=True, slots=True)
class WantsReplacement:
    """To the supervisor: the worker has reached a limit, and waits for `Retire`."""

    reason: str


@dataclass(frozen=True, slots=True)
class Retire:
    """To a worker: take no more work. From a worker: the worker has decided to retire."""


@dataclass(frozen=True, slots=True)
class StandsBy:
    """To the supervisor: the standby has imported the application, and waits for `Begin`."""


@dataclass(frozen=True, slots=True)
class Begin:
    """To the standby: become the worker process with this number."""

    number: int


@dataclass(frozen=True, slots=True)
class Uptime:
    """To a replacement: for how long the earlier processes have run without a crash."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Stopped:
    """To the supervisor: the retired worker has ended, and only the process is left."""


@dataclass(frozen=True, slots=True)
class Idle:
    """To the supervisor, with `--burst`: whether the worker has nothing to do now."""

    is_idle: bool


@dataclass(frozen=True, slots=True)
class Finish:
    """To a worker, with `--burst`: end when there is nothing to do."""


@dataclass(frozen=True, slots=True)
class Deadline:
    """To the supervisor: when `--kill-after` ends this process, by `time.monotonic`, if ever.

    A `Deadline` voids the earlier `Overdue` messages.
    """

    at: float


@dataclass(frozen=True, slots=True)
class Overdue:
    """To the supervisor: a step that is the cause of the `Deadline`.

    To a worker: that step was killed, and the failure may not be recorded.
    """

    workflow: str
    key: str
    token: int
    lapses: int
    at: float  # when the step reaches the limit of `--kill-after`
    label: str = ""  # the `label` of the step's policy, for the log


@dataclass(frozen=True, slots=True)
class Resumed:
    """To the supervisor, which forwards it to all workers: a process has resumed this workflow.

    The workflow's `Overdue` messages no longer apply.
    """

    workflow: str


@dataclass(frozen=True, slots=True)
class Held:
    """To the supervisor: a turn of this process. To a worker: end this turn of a dead process."""

    workflow: str
    token: int
    receipt: str
    attempt: int
    due: str
    lease: float  # seconds


@dataclass(frozen=True, slots=True)
class Released:
    """To the supervisor: the turn of a `Held` has ended."""

    workflow: str
    token: int


@dataclass(frozen=True, slots=True)
class Beat:
    """To the supervisor, with `--health`: the event loop was responsive at this monotonic time."""

    phase: Phase
    at: float


Message = (
    Report
    | WantsReplacement
    | Retire
    | StandsBy
    | Begin
    | Uptime
    | Stopped
    | Idle
    | Finish
    | Deadline
    | Overdue
    | Resumed
    | Held
    | Released
    | Beat
)

_KINDS = {kind.__name__: kind for kind in get_args(Message)}


def send(pipe: int, *messages: Message) -> None:
    """Writes messages, or drops them if the other side is gone, or has long stopped reading."""
    unsent = "".join(map(_encode, messages)).encode()
    with suppress(BrokenPipeError, BlockingIOError):
        while unsent:
            unsent = unsent[os.write(pipe, unsent) :]


def _encode(message: Message) -> str:
    return json.dumps(asdict(message) | {"kind": type(message).__name__}) + "\n"


def wait_for_begin(pipe: int) -> Begin | None:
    """Skips the messages before `Begin`, and leaves the later messages in the pipe.

    Returns `None` if the supervisor is gone.
    """
    with open(pipe, "rb", buffering=0, closefd=False) as lines:
        return next((one for one in map(_decode, lines) if isinstance(one, Begin)), None)


class Inbox:
    """The reading end of a pipe."""

    def __init__(self, pipe: int) -> None:
        os.set_blocking(pipe, False)
        self.pipe = pipe
        self.is_open = True
        self._unread = b""

    def read(self) -> list[Message]:
        """Returns the messages that have arrived."""
        with suppress(BlockingIOError):
            while chunk := os.read(self.pipe, 65536):
                self._unread += chunk
            self.is_open = False
        *lines, self._unread = self._unread.split(b"\n")
        return [_decode(line) for line in lines]


def _decode(line: bytes) -> Message:
    fields = json.loads(line)
    kind = fields.pop("kind")
    message: Message = _KINDS[kind](**fields)
    return message


class Channel:
    """A worker process's ends of both pipes."""

    def __init__(self, reports: int, orders: int) -> None:
        self._reports = reports
        self.orders = Inbox(orders)

    def send(self, *messages: Message) -> None:
        """Sends messages to the supervisor."""
        send(self._reports, *messages)
