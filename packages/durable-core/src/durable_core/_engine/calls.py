"""Describes the calls that a workflow function makes on `Run`, and keeps their names unique."""

import sys
from collections import Counter
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Literal, override

from durable_core import keys
from durable_core._steps.unawaited import NotAwaited, Unawaited
from durable_core.errors import DuplicateStep
from durable_core.history._later_waits import wait_name

type Method = Literal[
    "input", "step", "transact", "sleep", "now", "awaiting", "receive", "pending", "patched"
]


@dataclass(slots=True)
class Request:
    """A call of the run.

    Attributes:
        method: The method of `Run`.
        key: The name of the call.
        given: What a later call with this name has to be given too, to count as a repetition.
        handled: The exception in whose `except` or `finally` the function makes the call.
    """

    method: Method
    key: str
    given: object = None
    handled: BaseException | None = field(default_factory=sys.exception)

    @property
    def is_step(self) -> bool:
        """Whether the call is `run.step` or `run.transact`, and so has a side effect."""
        return self.method in ("step", "transact")

    @property
    def may_wait(self) -> bool:
        """Whether the call may suspend the workflow until a time, a signal or a message."""
        return self.method in ("sleep", "awaiting", "receive")

    @property
    def is_in_handler(self) -> bool:
        """Whether the workflow makes the call while it handles an exception."""
        return self.handled is not None

    @property
    def needs_own_name(self) -> bool:
        """Whether its name has to be unique. The input and a patch may be read many times."""
        return self.method not in ("input", "patched")


class Call(Unawaited):
    """The coroutine that a method of `Run` returns.

    It exposes its `Request`, by which the pass recognizes the calls in an `asyncio.gather`.
    """

    __slots__ = ("request",)

    def __init__(
        self, not_awaited: NotAwaited, request: Request, work: Coroutine[object, object, object]
    ) -> None:
        super().__init__(not_awaited, request.key, work)
        self.request = request

    @override
    def spell(self) -> str:
        if self.request.method == "input":
            return "run.input(...)"
        return f"run.{self.request.method}({self.request.key!r}, ...)"


class Names:
    """Refuses a name that a pass has used already, because both calls would get one record.

    After a step has raised, a loop may repeat its earlier calls. And after a wait has returned its
    default, the next wait for that signal gets a name of its own.
    """

    def __init__(self, workflow: str) -> None:
        self._workflow = workflow
        self._taken: dict[str, Request] = {}
        # The names used since the last failure. No call may repeat one of them.
        self._recent: set[str] = set()
        # How many waits for each signal have timed out and returned their default.
        self._defaults: Counter[str] = Counter()

    def __contains__(self, key: str) -> bool:
        return key in self._taken

    def take(self, request: Request) -> None:
        """Takes the name of a call. Raises: `DuplicateStep`, `ReservedKey`."""
        key = request.key
        keys.check_own_key(self._workflow, key)
        if key in self._recent or not _may_follow(self._taken.get(key), request):
            raise DuplicateStep(self._workflow, key)
        self._taken[key] = request
        self._recent.add(key)

    def note_failure(self, key: str) -> None:
        """Frees the name of a call that has raised, and lets the function repeat the others."""
        del self._taken[key]
        self._recent.clear()

    def name_wait(self, signal: str, *, skip: int = 0) -> str:
        """Returns the name of the next wait for a signal, or of the wait `skip` places later."""
        return wait_name(signal, self._defaults[signal] + skip + 1)

    def note_default(self, signal: str) -> None:
        """Notes that a wait has returned its default."""
        self._defaults[signal] += 1


def _may_follow(earlier: Request | None, request: Request) -> bool:
    if earlier is None:
        return True
    is_question = request.method in ("awaiting", "receive")
    if is_question and earlier.is_in_handler and request.is_in_handler:
        # Under one name, a single "try again" signal would answer every round of a retry loop.
        return False
    try:
        return earlier.method == request.method and bool(earlier.given == request.given)
    except Exception:  # `==` of a NumPy array has no single truth value
        return False
